//! The [`Store`] trait, a multi-version key-value store of bytes that every backend implements.
//! This crate also has an in-memory store, a read cache for any store, and the conformance suite.
//!
//! Invariants:
//! - Revisions follow commit order and are never reused.
//! - An acknowledged write is durable.
//! - A watch delivers every event exactly once and in order. It can resume from any revision above
//!   the compact revision.
//! - A write with an unknown outcome fails with [`Error::Unknown`], never with a conflict.
//!
//! Out of scope: objects, JSON, gRPC, SQL and the meaning of keys.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fp_base::Revision;

pub use cache::CachedStore;
pub use keys::{check_key, check_prefix, prefix_end};
pub use memory::MemoryStore;
pub use store::Store;

mod cache;
pub mod conformance;
mod keys;
pub mod memory;
mod store;

/// A storage key: UTF-8 without NUL.
pub type Key = Arc<str>;

/// An arbitrary number, chosen by the creator of the lease.
pub type LeaseId = i64;

/// How long a key lives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lifetime {
    #[default]
    Forever,
    /// The key expires this many seconds after it is written.
    Secs(NonZeroU32),
    /// The key is deleted when the lease ends, together with the lease's other keys.
    Lease(LeaseId),
}

impl Lifetime {
    /// Converts a TTL in seconds. Zero means forever.
    pub fn secs(n: u32) -> Self {
        NonZeroU32::new(n).map_or(Self::Forever, Self::Secs)
    }

    /// Returns the key's own TTL in seconds, or zero if it has none.
    pub fn ttl_secs(self) -> u32 {
        match self {
            Self::Secs(n) => n.get(),
            Self::Forever | Self::Lease(_) => 0,
        }
    }
}

/// A lease that keys can be attached to. It expires `ttl_secs` after the last [`Op::Grant`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub ttl_secs: u32,
    /// The time until the lease expires.
    pub remaining: Duration,
}

/// One live key at some revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Key,
    pub value: Bytes,
    /// The revision of the last write.
    pub revision: Revision,
    /// The revision at which the key was created.
    pub created: Revision,
    pub lifetime: Lifetime,
}

/// A change to a key at `row.revision`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// The new row. For a delete, it has the revision of the delete and the key's last value.
    pub row: Row,
    /// The previous value, or `None` for a create. For a delete it equals `row.value`.
    pub previous: Option<Bytes>,
    /// The revision of the previous write, or zero for a create.
    pub previous_revision: Revision,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Created,
    Updated,
    Deleted,
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compare {
    Absent(Key),
    /// The key exists and its last write has this revision.
    At(Key, Revision),
    /// No key in `[from, end)` was written after `since`. An `end` of `None` is unbounded. Fails if
    /// `since` is compacted.
    ///
    /// This makes a transaction that read a range serializable. That only requires the same rows at
    /// the same revisions, so a store may ignore keys that were both created and deleted after
    /// `since`. etcd does, because it only compares live keys.
    Unchanged {
        from: Box<str>,
        end: Option<Box<str>>,
        since: Revision,
    },
    Lease(LeaseId, LeaseState),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    Present,
    /// The lease was never granted, was revoked, or has expired.
    Absent,
}

/// A write in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates or updates a key. If its lease does not exist, the transaction fails as it would for
    /// a failed compare.
    Put {
        key: Key,
        value: Bytes,
        lifetime: Lifetime,
    },
    Delete {
        key: Key,
    },
    /// Creates or renews the lease. Does not consume a revision.
    Grant {
        lease: LeaseId,
        ttl_secs: NonZeroU32,
    },
    /// Removes the lease and deletes its keys.
    Revoke {
        lease: LeaseId,
    },
}

/// A transaction. If all compares hold, all writes are applied in one atomic commit. They get
/// consecutive revisions or share one (see [`Limits`]).
///
/// A guard is a compare on a key that the transaction does not write. Deleting a missing key or
/// revoking a missing lease does not consume a revision.
#[derive(Clone, Debug, Default)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub ops: Vec<Op>,
}

#[derive(Clone, Debug)]
pub enum Outcome {
    /// One revision per write that changed something, in order.
    Committed(Vec<Revision>),
    /// Nothing was written. Holds the row of each compared key at the time of the failure, with
    /// `None` for missing keys, ranges and leases.
    Failed(Vec<Option<Row>>),
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct Page {
    pub rows: Vec<Row>,
    /// The revision at which the rows were read.
    pub revision: Revision,
    /// Whether more keys follow the last row.
    pub more: bool,
}

/// The parameters of a list. `start_after` is an exclusive lower bound. A `limit` of 0 means no
/// limit, and an `at` of zero means the newest revision.
#[derive(Clone, Debug, Default)]
pub struct ListQuery<'a> {
    pub prefix: &'a str,
    pub start_after: Option<&'a str>,
    pub limit: usize,
    pub at: Revision,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("revision {requested} is compacted, oldest is {oldest}")]
    Compacted { requested: Revision, oldest: Revision },
    #[error("revision {requested} is in the future, newest is {newest}")]
    Future { requested: Revision, newest: Revision },
    #[error("value of {key} has {bytes} bytes, but the limit is {max}")]
    TooLarge { key: Key, bytes: usize, max: usize },
    #[error("{0:?} is not a valid key")]
    Key(String),
    /// The write may or may not have happened.
    #[error("outcome of the write is unknown")]
    Unknown(#[source] Option<Box<dyn std::error::Error + Send + Sync>>),
    /// Nothing was written, for example because the store is full, read-only or closed.
    #[error("store is unavailable: {reason}")]
    Unavailable {
        reason: String,
        #[source]
        source: Option<Box<dyn std::error::Error + Send + Sync>>,
    },
}

impl Error {
    /// Returns the error for calls to a closed store.
    pub fn closed() -> Self {
        Self::Unavailable { reason: "it is closed".into(), source: None }
    }
}

/// The maximum size of a value. It equals etcd's default request limit, so that any store can be
/// migrated to etcd.
pub const VALUE_BYTES_MAX: usize = 1_572_864;
/// The maximum size of a key.
pub const KEY_BYTES_MAX: usize = 2048;
/// The maximum number of compares and writes in a transaction.
pub const TXN_OPS_MAX: usize = 4096;
/// The maximum total size of the keys and values that a transaction writes.
pub const TXN_BYTES_MAX: usize = 32 << 20;

/// A backend's restrictions on the general [`Store`] contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of compares in a transaction, and separately of writes.
    pub txn_ops_max: usize,
    /// Whether all writes of a transaction share one revision, in which case a watch cannot resume
    /// between them. Otherwise they get consecutive revisions.
    pub txn_takes_one_revision: bool,
    /// If `true`, a transaction cannot write a key twice or mix keys and leases, and operations on
    /// several leases are not atomic. If `false`, later writes in a transaction see earlier ones.
    pub txn_keys_are_distinct: bool,
}

/// Delivers batches of events in revision order. Several events can share a revision. A batch never
/// splits a transaction.
#[async_trait]
pub trait Watcher: Send {
    /// Waits for the next batch. All events up to its `progress` have been delivered, and
    /// `progress` is at least the revision of its last event. An empty batch only reports progress.
    async fn next(&mut self) -> Result<Batch, Error>;
}

/// A row from [`Store::read_all`], with its index in key order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedRow {
    pub index: usize,
    pub row: Row,
}

/// A batch ends after the transaction that takes it over this size.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub events: Vec<Event>,
    pub progress: Revision,
}
