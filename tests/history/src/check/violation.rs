//! The properties that a history must have, and their violations.

/// A promise of `fp-store`, and of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Property {
    /// Each revision is given to one transaction, and is never given again.
    UniqueRevision,
    /// A write that begins after another was acknowledged has a later revision.
    RevisionOrder,
    /// Each call acts at one moment between its begin and its end.
    Linearizable,
    /// A read sees what anybody was told before it began, through whichever server.
    Fresh,
    /// What was acknowledged is there in the end.
    Durable,
    /// A page or count at a revision is the state at that revision, whole.
    Snapshot,
    /// A transaction is seen whole or not at all.
    AtomicTxn,
    /// What may have happened is not answered as if it had not.
    DefiniteOutcome,
    /// Only what somebody asked for is written.
    Genuine,
    /// Compaction takes history alone; what it took is refused by name.
    Compaction,
    /// A leased key lives as long as its lease.
    Lease,
    /// A watch tells events in revision order.
    Ordered,
    /// ... each once.
    Unique,
    /// ... those of one transaction together.
    Atomic,
    /// ... without a hole.
    Reliable,
    /// ... from the revision that was asked for.
    Resumable,
    /// ... and its progress is never ahead of its events.
    Bookmarkable,
    /// ... and only those of its prefix.
    Filtered,
    /// ... with the value before.
    PreviousValue,
    /// ... and says truly what is a create.
    IsCreate,
    /// ... and the row as it was written.
    TrueEvent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub property: Property,
    pub text: String,
}

/// One cause often shows in many places.
const VIOLATIONS_MAX: usize = 200;

pub(super) struct Found(pub Vec<Violation>);

impl Found {
    pub(super) fn add(&mut self, property: Property, text: String) {
        if self.0.len() < VIOLATIONS_MAX {
            self.0.push(Violation { property, text });
        }
    }
}
