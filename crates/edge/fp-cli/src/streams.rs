//! The standard streams of a command, which tests can replace.

use std::io::Write;

/// A plugin's stdout and stderr.
pub(crate) struct Streams<'a> {
    pub(crate) out: &'a mut dyn Write,
    pub(crate) err: &'a mut dyn Write,
}
