//! What a history must satisfy: a pure function from a history to its violations.
//!
//! Every write that succeeds tells its revision, and revisions are one order, so the order need not
//! be searched for: [`log`] makes it from all that anybody was told, and each answer is compared
//! with it. A write whose outcome is unknown has happened if its value or its event was seen.

mod compaction;
mod kv;
mod leases;
mod log;
mod violation;
mod watch;

use self::violation::Found;
pub use self::violation::{Property, Violation};
use crate::model::History;

/// Every violation that can be shown, at most [`VIOLATIONS_MAX`].
pub fn check(history: &History) -> Vec<Violation> {
    let mut found = Found(Vec::new());
    let log = log::Log::new(history, &mut found);
    kv::check(history, &log, &mut found);
    watch::check(history, &log, &mut found);
    compaction::check(history, &mut found);
    leases::check(history, &log, &mut found);
    found.0
}

#[cfg(test)]
mod tests;
