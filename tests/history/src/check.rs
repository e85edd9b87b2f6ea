//! Checks a history for violations. This is a pure function.
//!
//! Every successful write reports its revision, and revisions are totally ordered, so there is no
//! need to search for a linearization. [`log`] rebuilds the order of writes from all responses and
//! events, and each response is then checked against it. A write with an unknown outcome counts as
//! committed if its value or its event was observed.

mod compaction;
mod kv;
mod leases;
mod log;
mod violation;
mod watch;

use self::violation::Violations;
pub use self::violation::{Property, Violation};
use crate::model::History;

/// Returns the violations in `history`, up to [`VIOLATIONS_MAX`].
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Violations(Vec::new());
    let log = log::Log::new(history, &mut violations);
    kv::check(history, &log, &mut violations);
    watch::check(history, &log, &mut violations);
    compaction::check(history, &mut violations);
    leases::check(history, &log, &mut violations);
    violations.0
}

#[cfg(test)]
mod tests;
