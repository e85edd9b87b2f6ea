//! The byte MVCC contract every backend meets, an in-memory store, a cache over any store, and the
//! conformance suite.
//!
//! Invariants: one revision order, commit order, never reused; an acknowledged write is durable;
//! a watch is ordered, unique, complete and resumable down to the compact revision; an unknown
//! outcome is [`Error::Unknown`], never a conflict.
//! Deliberately absent: objects, JSON, gRPC, SQL, what a key means.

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

/// Keys are UTF-8 without NUL; a prefix is a key's beginning.
pub type Key = Arc<str>;

/// Any number; who makes a lease chooses it.
pub type LeaseId = i64;

/// How long a key lives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Life {
    #[default]
    Forever,
    /// So many seconds after its write.
    Secs(NonZeroU32),
    /// As long as the lease does, with all the other keys under it.
    Lease(LeaseId),
}

impl Life {
    /// Zero is for ever.
    pub fn secs(n: u32) -> Self {
        NonZeroU32::new(n).map_or(Self::Forever, Self::Secs)
    }

    /// The time of its own in seconds; zero is none.
    pub fn ttl_secs(self) -> u32 {
        match self {
            Self::Secs(n) => n.get(),
            Self::Forever | Self::Lease(_) => 0,
        }
    }
}

/// What keys may live under: it lives for its TTL from the last [`Op::Grant`] on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub ttl_secs: u32,
    /// What is left of it.
    pub left: Duration,
}

/// One live key at some revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Key,
    pub value: Bytes,
    /// The revision of the last write.
    pub revision: Revision,
    /// The revision of the create.
    pub created: Revision,
    pub life: Life,
}

/// What happened to a key, at `row.revision`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// For a delete: the key, the revision of the delete, and the last value.
    pub row: Row,
    /// The value before; `None` for a create. For a delete it equals `row.value`.
    pub previous: Option<Bytes>,
    /// The revision of the write before; zero for a create.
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
    /// No key from `from` on and before `end` (`None`: to the last) was written after `since`; does
    /// not hold either when `since` is compacted. So a transaction that read a range is
    /// serializable, for which the same rows at the same revisions are enough: a store may let it
    /// hold when the range is again exactly as it was at `since`, that is when what was written
    /// since was created and is deleted again (etcd compares only keys that live).
    Unchanged {
        from: Box<str>,
        end: Option<Box<str>>,
        since: Revision,
    },
    Lease(LeaseId, LeaseIs),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseIs {
    There,
    /// It was never granted, is revoked, or is over.
    Absent,
}

/// A write of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Under a lease that is not there the transaction fails, as if that had been compared.
    Put {
        key: Key,
        value: Bytes,
        life: Life,
    },
    Delete {
        key: Key,
    },
    /// Makes the lease, or begins its time anew. Takes no revision.
    Grant {
        lease: LeaseId,
        ttl_secs: NonZeroU32,
    },
    /// Ends the lease and deletes the keys under it.
    Revoke {
        lease: LeaseId,
    },
}

/// All compares hold, then all writes are made, at consecutive revisions or all at one (see
/// [`Limits`]), in one commit that is never seen in part. A guard is a compare on a key that is not
/// written. A `Delete` of an absent key takes no revision, nor does a `Revoke` of an absent lease.
#[derive(Clone, Debug, Default)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub ops: Vec<Op>,
}

#[derive(Clone, Debug)]
pub enum Outcome {
    /// One revision per write that changed something, in order.
    Committed(Vec<Revision>),
    /// Nothing was written; for every compare the key's row as it was in that moment
    /// (`None` for a range or a lease).
    Failed(Vec<Option<Row>>),
}

/// A list at one revision.
#[derive(Clone, Debug)]
pub struct Page {
    pub rows: Vec<Row>,
    /// The revision the rows are a snapshot of.
    pub revision: Revision,
    /// More keys follow the last one.
    pub more: bool,
}

/// What to list. `start_after` is a key, exclusive; `limit` 0 is no limit; `at` zero is the newest.
#[derive(Clone, Debug, Default)]
pub struct ListQuery<'a> {
    pub prefix: &'a str,
    pub start_after: Option<&'a str>,
    pub limit: usize,
    pub at: Revision,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("revision {asked} is compacted, oldest is {oldest}")]
    Compacted { asked: Revision, oldest: Revision },
    #[error("revision {asked} is in the future, newest is {newest}")]
    Future { asked: Revision, newest: Revision },
    #[error("value of {key} has {bytes} bytes, most is {max}")]
    TooLarge { key: Key, bytes: usize, max: usize },
    #[error("{0:?} is not a key")]
    Key(String),
    /// The write may or may not have happened.
    #[error("outcome of the write is unknown")]
    Unknown(#[source] Option<Box<dyn std::error::Error + Send + Sync>>),
    /// Surely not written: no space, read-only, closed, ...
    #[error("store is unavailable: {what}")]
    Unavailable {
        what: String,
        #[source]
        source: Option<Box<dyn std::error::Error + Send + Sync>>,
    },
}

impl Error {
    /// What a store that was closed answers.
    pub fn closed() -> Self {
        Self::Unavailable { what: "it is closed".into(), source: None }
    }
}

/// The longest value, in bytes: etcd's default request limit, so that a store can be migrated to
/// one.
pub const VALUE_BYTES_MAX: usize = 1_572_864;
/// The longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 2048;
/// The most compares and writes of one transaction.
pub const TXN_OPS_MAX: usize = 4096;
/// The most bytes, keys and values, that one transaction writes.
pub const TXN_BYTES_MAX: usize = 32 << 20;

/// What a backend sets narrower than the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most compares, and the most writes, of one transaction.
    pub txn_ops_max: usize,
    /// All writes of a transaction have one revision: whoever has seen some of them cannot resume a
    /// watch between them. Else revisions are consecutive.
    pub txn_takes_one_revision: bool,
    /// Each write of a transaction has its own key. It is of keys or of leases, and several leases
    /// are granted or ended one after the other. Else a later write sees an earlier one.
    pub txn_keys_are_distinct: bool,
}

/// Batches of events in revision order, which several events can share. A batch never splits a
/// transaction.
#[async_trait]
pub trait Watcher: Send {
    /// The next batch and the revision up to which everything has been delivered (at least the
    /// last event's). An empty batch is progress only.
    async fn next(&mut self) -> Result<Batch, Error>;
}

/// A row of [`Store::read_all`], with its place in the order of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    pub place: usize,
    pub row: Row,
}

/// A watcher's batch ends with the transaction in which it exceeds this size.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub events: Vec<Event>,
    pub progress: Revision,
}
