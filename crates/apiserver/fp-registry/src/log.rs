//! Reads a collection's changes from the store's log, for watches that have fallen behind the
//! informer's ring.

use std::sync::Arc;

use fp_base::{ClusterScope, Revision};
use fp_informer::{Change, ChangeKind};
use fp_store::{Event, EventKind, Watcher};

use crate::convert::store_error;
use crate::shared::Shared;
use crate::{Collection, Error};

pub(crate) struct LogReader {
    watcher: Box<dyn Watcher>,
    /// The namespace to filter by. Only set for a watch across all clusters, where the key prefix
    /// cannot select the namespace.
    namespace: Option<Arc<str>>,
    /// All changes up to this revision have been returned.
    pub delivered: Revision,
}

impl LogReader {
    /// Starts reading after the given revision.
    pub async fn open(
        shared: &Shared,
        collection: &Collection<'_>,
        after: Revision,
    ) -> Result<Self, Error> {
        let prefix = shared.prefix(collection)?;
        let watcher =
            shared.store.watch(&prefix, after.next()).await.map_err(|e| watch_error(e, after))?;
        let namespace =
            collection.namespace.filter(|_| *collection.scope == ClusterScope::All).map(Into::into);
        Ok(Self { watcher, namespace, delivered: after })
    }

    /// Returns the next changes. The result is empty if only `delivered` has advanced.
    pub async fn next(&mut self, shared: &Shared) -> Result<Vec<Change>, Error> {
        let batch = self.watcher.next().await.map_err(|e| watch_error(e, self.delivered))?;
        let changes =
            batch.events.iter().filter_map(|event| self.to_change(shared, event)).collect();
        self.delivered = self.delivered.max(batch.progress);
        Ok(changes)
    }

    /// Converts an event. Returns `None` if it is in another namespace or cannot be decoded. The
    /// pump already counts and logs decoding errors.
    fn to_change(&self, shared: &Shared, event: &Event) -> Option<Change> {
        let row = &event.row;
        let parts = shared.layout.split(&row.key)?;
        if self.namespace.as_ref().is_some_and(|ns| **ns != *parts.namespace) {
            return None;
        }
        let entry = shared.decode(&parts, &row.value, row.revision).ok()?;
        // The log does not include the previous revision, but filters do not need it.
        let previous = event.previous.as_ref();
        let old = previous.and_then(|value| shared.decode(&parts, value, Revision::ZERO).ok());
        let kind = match event.kind {
            EventKind::Created => ChangeKind::Added,
            EventKind::Updated => ChangeKind::Modified,
            EventKind::Deleted => ChangeKind::Deleted,
        };
        Some(Change { kind, entry, old })
    }
}

/// Converts a store error, making a `Compacted` error refer to the revision that the watcher
/// requested.
fn watch_error(error: fp_store::Error, requested: Revision) -> Error {
    match store_error(error) {
        Error::Compacted { oldest, .. } => Error::Compacted { requested, oldest },
        other => other,
    }
}
