//! The change events that observers and watchers receive.

use std::sync::Arc;

use fp_base::Revision;

use crate::Entry;

/// A change to an object. `old` is the previous entry, which lets a filter detect that the object
/// no longer matches.
#[derive(Clone, Debug)]
pub struct Change {
    pub kind: ChangeKind,
    /// The new state. For a delete, this is the last state with the revision of the delete.
    pub entry: Arc<Entry>,
    pub old: Option<Arc<Entry>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Added,
    Modified,
    Deleted,
}

impl Change {
    pub fn revision(&self) -> Revision {
        self.entry.revision
    }

    /// Returns the memory that this change can keep alive while it is in a ring.
    pub(crate) fn bytes(&self) -> usize {
        self.entry.bytes() + self.old.as_ref().map_or(0, |old| old.json.len())
    }
}
