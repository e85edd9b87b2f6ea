//! A table's recent changes.

use std::collections::VecDeque;

use fp_base::Revision;

use crate::Change;

/// Every change of a table after `floor`, in revision order. Changes of one transaction can share
/// a revision.
pub(crate) struct Ring {
    changes: VecDeque<Change>,
    floor: Revision,
    bytes: usize,
}

impl Ring {
    pub fn new(floor: Revision) -> Self {
        Self { changes: VecDeque::new(), floor, bytes: 0 }
    }

    pub fn floor(&self) -> Revision {
        self.floor
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn push(&mut self, change: Change) {
        debug_assert!(self.changes.back().is_none_or(|last| last.revision() <= change.revision()));
        self.bytes += change.bytes();
        self.changes.push_back(change);
    }

    /// Evicts the oldest change and returns its size.
    pub fn pop(&mut self) -> usize {
        let Some(change) = self.changes.pop_front() else { return 0 };
        let bytes = change.bytes();
        self.bytes -= bytes;
        self.floor = change.revision();
        if self.changes.is_empty() {
            self.changes.shrink_to_fit();
        }
        bytes
    }

    /// Evicts all changes up to and including `last`, and returns their total size.
    pub fn evict_through(&mut self, last: Revision) -> usize {
        let mut n_bytes = 0;
        while self.changes.front().is_some_and(|change| change.revision() <= last) {
            n_bytes += self.pop();
        }
        n_bytes
    }

    /// Iterates over the changes at or after revision `from`.
    pub fn iter_from(&self, from: Revision) -> impl Iterator<Item = &Change> {
        let index = self.changes.partition_point(|change| change.revision() < from);
        self.changes.range(index..)
    }
}
