//! Stores that use kine's table on SQLite and PostgreSQL, with group commit, ordered watches,
//! compaction and TTLs.
//!
//! The PostgreSQL store is in `postgres`. The other modules contain the SQLite store and shared
//! code.
//!
//! On SQLite, one thread owns the write connection. It combines all queued transactions into one
//! SQLite transaction and replies to their callers after a single `COMMIT` with `synchronous=FULL`.
//! Many writers thus share one fsync, and revisions follow commit order. Watchers get committed
//! events from a size-limited ring buffer, or from the table if they fall behind.
//!
//! Several processes can share a file (see `peers`). They take turns writing and notify each other
//! of commits, so no read misses a write that another process has acknowledged. Several hosts
//! cannot share a file, because SQLite's WAL does not support that.
//!
//! Invariants:
//! - A revision is a row id and is never reused. `sqlite_sequence` preserves the highest id across
//!   compaction.
//! - Nothing is acknowledged or published before it is durable.
//! - Nothing is written to a file that has been moved, replaced or deleted.
//! - After a failed sync, nothing is acknowledged until the file is reopened.
//! - The table stays compatible with kine in both directions. Additional data goes into `fp_*`
//!   tables, which kine ignores.
//!
//! Out of scope: the meaning of keys.

mod compact;
mod expiry;
mod file_identity;
mod hub;
mod lock;
mod open;
mod peers;
mod postgres;
mod queue;
mod readers;
mod record;
mod reserve;
mod rows;
mod schema;
mod sqlite;
mod tools;
mod watcher;
mod writer;

use std::time::Duration;

use crate::compact::CompactionPolicy;

pub use open::OpenError;
pub use postgres::{
    Dsn, DsnError, PostgresError, PostgresLoad, PostgresSnapshot, PostgresStore, TlsFiles,
    redact_dsn,
};
pub use schema::TABLE_VERSION;
pub use sqlite::SqliteStore;
pub use tools::{Inconsistency, PrefixUsage, SqliteLoad, SqliteSnapshot, Tally, ToolError, Usage};

/// Resource and compaction settings for both backends.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The number of read connections. On SQLite, each has its own page cache. PostgreSQL uses two
    /// more connections, for writing and listening.
    pub n_readers: usize,
    /// The maximum size of the recent events kept in memory for watchers.
    pub ring_bytes_max: usize,
    /// How often background compaction runs. It keeps at least one interval of history. `None`
    /// disables it.
    pub compact_interval: Option<Duration>,
    /// The minimum number of revisions that background compaction keeps. kine keeps 1000.
    pub compact_keep_revisions: u32,
}

impl Tuning {
    fn compaction_policy(&self) -> CompactionPolicy {
        CompactionPolicy {
            interval: self.compact_interval,
            keep_revisions: self.compact_keep_revisions,
        }
    }
}
