//! The standard streams of a command, which tests can replace.

use std::io::Write;

/// Where a plugin writes.
pub(crate) struct Streams<'a> {
    pub(crate) out: &'a mut dyn Write,
    pub(crate) err: &'a mut dyn Write,
}
