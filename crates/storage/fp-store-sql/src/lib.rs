//! kine's table on SQLite and PostgreSQL: group commit, ordered watch, compaction, TTL.
//!
//! This file and its siblings are the store on SQLite, and what both share; `postgres` is the
//! other.
//!
//! One thread owns the connection that writes. It takes every transaction that has queued, makes
//! them one SQLite transaction, and answers them all after one `COMMIT` with `synchronous=FULL`:
//! many writers share an fsync, and revision order is commit order. What is committed goes to
//! watchers through a ring that is bounded in bytes; who falls behind it reads the table.
//! Several processes may have one file open (`peers`): they write by turns, tell each other of
//! commits, and none is served what is older than what another has acknowledged.
//!
//! Invariants: revision = row id, never reused (`sqlite_sequence` remembers it past compaction);
//! nothing is answered or published before it is durable, nor written to a file that has left its
//! path; after a failed sync nothing is acknowledged until the file is opened again. kine reads and
//! writes the table before and after us; what the table cannot hold lies in tables named `fp_...`,
//! which kine ignores.
//! Deliberately absent: what a key means; two hosts on one file, which SQLite's WAL cannot serve.

mod compact;
mod expiry;
mod hub;
mod lock;
mod open;
mod peers;
mod place;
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

use crate::compact::Window;

pub use open::OpenError;
pub use postgres::{
    Dsn, DsnError, PostgresError, PostgresLoad, PostgresSnapshot, PostgresStore, TlsFiles,
    shown_dsn,
};
pub use schema::TABLE_VERSION;
pub use sqlite::SqliteStore;
pub use tools::{Fault, PrefixUsage, SqliteLoad, SqliteSnapshot, Tally, ToolError, Usage};

/// How much a store keeps, wherever it is.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// Connections that read. On SQLite each has a page cache of about one MiB; on PostgreSQL two
    /// more write and listen.
    pub n_readers: usize,
    /// The most bytes of recent events that are kept in memory for watchers.
    pub ring_bytes_max: usize,
    /// How often history is looked at for compaction; `None` compacts only when told to.
    pub compact_interval: Option<Duration>,
    /// Background compaction keeps at least this much time of history...
    pub compact_keep: Duration,
    /// ... and at least so many revisions (kine keeps 1000).
    pub compact_keep_revisions: u32,
}

impl Tuning {
    fn window(&self) -> Window {
        let (every, keep) = (self.compact_interval, self.compact_keep);
        Window { every, keep, keep_revisions: self.compact_keep_revisions }
    }
}
