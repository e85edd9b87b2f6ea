//! The properties that a history must have, and their violations.

/// A guarantee of `fp-store` and etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Property {
    /// Each revision belongs to one transaction and is never reused.
    UniqueRevision,
    /// A write that starts after another was acknowledged has a higher revision.
    RevisionOrder,
    /// Each call takes effect at a single point between its start and its return.
    Linearizable,
    /// A read sees everything that any client of any server had observed before it started.
    Fresh,
    /// The final state reflects all acknowledged writes.
    Durable,
    /// A page or count matches the complete state at its revision.
    Snapshot,
    /// A transaction is visible either completely or not at all.
    AtomicTxn,
    /// A write that was reported as failed has not been applied.
    DefiniteOutcome,
    /// Every write was requested by a client.
    Genuine,
    /// Compaction only removes history, and reads of that history fail with `Compacted`.
    Compaction,
    /// A leased key lives as long as its lease.
    Lease,
    /// A watch delivers events in revision order.
    Ordered,
    /// A watch delivers each event once.
    Unique,
    /// A watch delivers the events of a transaction in one batch.
    Atomic,
    /// A watch skips no events.
    Reliable,
    /// A watch starts at the requested revision.
    Resumable,
    /// A watch's progress is never ahead of its events.
    Bookmarkable,
    /// A watch only delivers keys with its prefix.
    Filtered,
    /// An event has the correct previous value.
    PreviousValue,
    /// An event is marked as a create exactly if it is one.
    IsCreate,
    /// An event contains the row as it was written.
    TrueEvent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub property: Property,
    pub text: String,
}

/// Limits the report, because one bug often causes many violations.
const VIOLATIONS_MAX: usize = 200;

pub(super) struct Violations(pub Vec<Violation>);

impl Violations {
    pub(super) fn add(&mut self, property: Property, text: String) {
        if self.0.len() < VIOLATIONS_MAX {
            self.0.push(Violation { property, text });
        }
    }
}
