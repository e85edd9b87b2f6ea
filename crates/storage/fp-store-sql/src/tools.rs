//! Operations for operator tools that go beyond the `Store` trait: snapshots that do not block
//! writers, bulk loads that preserve revisions, and consistency checks.
//!
//! Invariants:
//! - A snapshot never modifies the store.
//! - A load is one transaction, so the target ends up either empty or complete.
//! - A load never decreases the revision counter.

mod check;
mod load;
mod snapshot;
mod usage;

use crate::open::OpenError;
use crate::postgres::PostgresError;

pub use check::Inconsistency;
pub(crate) use check::{Checker, RawRow};
pub use load::SqliteLoad;
pub use snapshot::SqliteSnapshot;
pub use usage::{PrefixUsage, Tally, Usage};

/// Limits on a page of a snapshot. A page always has room for at least one row.
pub(crate) const PAGE_ROWS: usize = 500;
pub(crate) const PAGE_BYTES: usize = 4 << 20;

/// Selects the lowest unused id, which may be one past the last row.
pub(crate) const FREE_ID: &str = "SELECT CASE WHEN NOT EXISTS (SELECT 1 FROM kine WHERE id = 1) \
     THEN 1 ELSE (SELECT MIN(a.id) + 1 FROM kine AS a \
     WHERE NOT EXISTS (SELECT 1 FROM kine AS b WHERE b.id = a.id + 1)) END";

#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    #[error(transparent)]
    Sqlite(#[from] OpenError),
    #[error(transparent)]
    Postgres(#[from] PostgresError),
    #[error("{store} does not exist or has no kine table")]
    Absent { store: String },
    #[error(
        "{store} is not empty: it holds {n_keys} keys, the first is {first}; specify an empty \
         store"
    )]
    NotEmpty { store: String, n_keys: u64, first: String },
    #[error("{store}: {what}: {reason}")]
    Failed { store: String, what: &'static str, reason: String },
    #[error("the key {0:?} is reserved by the store")]
    ReservedKey(String),
}
