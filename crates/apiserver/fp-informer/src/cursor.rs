//! Tracks a watcher's position in a table's changes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fp_base::{ClusterScope, Revision};

use crate::subscription::WatcherState;
use crate::table::{ClusterSource, LaggedError, Query, State, Table};
use crate::{Change, Entry};

/// The target size of a batch of changes. It is small so that a watcher with a stalled client holds
/// little memory. A batch contains at least one object and never splits a revision.
pub const WATCH_BATCH_BYTES: usize = 16 << 10;

/// Reads a table's changes in one cluster or in all clusters. Dropping it unregisters the watcher.
pub struct Cursor {
    table: Arc<Table>,
    scope: ClusterScope,
    watcher: Arc<WatcherState>,
    delivered: Revision,
    /// The keys under which the watcher is in [`State::label_watchers`].
    label_terms: Vec<Arc<str>>,
}

impl Cursor {
    pub(crate) fn new(
        table: Arc<Table>,
        scope: ClusterScope,
        watcher: Arc<WatcherState>,
        delivered: Revision,
    ) -> Self {
        Self { table, scope, watcher, delivered, label_terms: Vec::new() }
    }

    /// Makes a cursor over all clusters only wake up for objects that have or had one of these
    /// terms as a label's key or value. Only the first call with any terms has an effect.
    pub fn wake_only_for(&mut self, label_terms: &[Arc<str>]) {
        if label_terms.is_empty() || !self.label_terms.is_empty() || self.scope.one().is_some() {
            return;
        }
        self.label_terms = label_terms.to_vec();
        let mut state = self.table.state.write();
        state.wildcard_watchers.remove(&self.watcher.id());
        for term in label_terms {
            state
                .label_watchers
                .entry(term.clone())
                .or_default()
                .insert(self.watcher.id(), self.watcher.clone());
        }
    }

    /// Returns the revision up to which [`Cursor::take`] has returned all changes.
    pub fn delivered(&self) -> Revision {
        self.delivered
    }

    /// Returns the next batch of changes in revision order (see [`WATCH_BATCH_BYTES`]). If nothing
    /// is pending, returns an empty batch and advances `delivered` to the informer's revision.
    ///
    /// # Errors
    /// Fails if changes after `delivered` have been evicted from the ring.
    pub fn take(&mut self) -> Result<Vec<Change>, LaggedError> {
        let state = self.table.state.read();
        let first_unseen = Revision(self.watcher.first_unseen.load(Ordering::Relaxed));
        // The informer advances its revision after updating the tables, so `state` includes every
        // change up to this revision.
        let current = self.table.current_revision(&state);
        if first_unseen == Revision::ZERO {
            self.delivered = self.delivered.max(current);
            return Ok(Vec::new());
        }
        let floor = state.ring.floor();
        if first_unseen <= floor {
            return Err(LaggedError { floor });
        }
        let delivered = self.delivered;
        let matching = state.ring.iter_from(first_unseen).filter(|change| {
            let key = &change.entry.key;
            change.revision() > delivered
                && self.scope.contains(key.cluster.as_str())
                && self.watcher.matches_namespace(&key.namespace)
        });
        let mut matching = matching.peekable();
        let mut changes: Vec<Change> = Vec::new();
        let (mut bytes, mut last) = (0, None);
        while let Some(change) =
            matching.next_if(|change| bytes < WATCH_BATCH_BYTES || Some(change.revision()) == last)
        {
            bytes += change.entry.bytes();
            last = Some(change.revision());
            changes.push(change.clone());
        }
        let next = matching.peek().map_or(Revision::ZERO, |change| change.revision());
        self.watcher.first_unseen.store(next.0, Ordering::Relaxed);
        self.delivered = match changes.last() {
            Some(last) if next != Revision::ZERO => last.revision(),
            _ => delivered.max(current),
        };
        Ok(changes)
    }

    /// Advances `delivered` to the informer's revision if nothing is pending, and returns it.
    pub fn progress(&mut self) -> Revision {
        let state = self.table.state.read();
        if self.watcher.first_unseen.load(Ordering::Relaxed) == 0 {
            self.delivered = self.delivered.max(self.table.current_revision(&state));
        }
        self.delivered
    }

    /// Waits until a change is pending.
    pub async fn pending(&self) {
        while self.watcher.first_unseen.load(Ordering::Relaxed) == 0 {
            self.watcher.notify.notified().await;
        }
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        let mut state = self.table.state.write();
        for term in &self.label_terms {
            let Some(watchers) = state.label_watchers.get_mut(term) else { continue };
            watchers.remove(&self.watcher.id());
            if watchers.is_empty() {
                state.label_watchers.remove(term);
            }
        }
        match &self.scope {
            ClusterScope::All => drop(state.wildcard_watchers.remove(&self.watcher.id())),
            ClusterScope::One(cluster) => {
                if let Some(watchers) = state.cluster_watchers.get_mut(cluster) {
                    watchers.remove(&self.watcher.id());
                    if watchers.is_empty() {
                        state.cluster_watchers.remove(cluster);
                    }
                }
            }
        }
    }
}

impl Table {
    /// Returns a cursor over the changes after the given revision.
    pub fn watch(
        self: &Arc<Self>,
        scope: &ClusterScope,
        namespace: Option<&str>,
        after: Revision,
    ) -> Result<Cursor, LaggedError> {
        let mut state = self.state.write();
        let floor = state.ring.floor();
        if after < floor {
            return Err(LaggedError { floor });
        }
        Ok(self.cursor(&mut state, scope, namespace, after))
    }

    /// Returns the current entries in key order, and a cursor over all later changes.
    pub fn snapshot(
        self: &Arc<Self>,
        scope: &ClusterScope,
        clusters: Option<ClusterSource<'_>>,
        namespace: Option<&str>,
    ) -> (Vec<Arc<Entry>>, Cursor) {
        let mut state = self.state.write();
        let query = Query { clusters, ..Query::new(scope, namespace) };
        let entries = state.range(&query).cloned().collect();
        let revision = self.current_revision(&state);
        (entries, self.cursor(&mut state, scope, namespace, revision))
    }

    fn cursor(
        self: &Arc<Self>,
        state: &mut State,
        scope: &ClusterScope,
        namespace: Option<&str>,
        after: Revision,
    ) -> Cursor {
        let watcher = Arc::new(WatcherState::new(namespace));
        let first = state.ring.iter_from(after.next()).find(|c| {
            scope.contains(c.entry.key.cluster.as_str())
                && watcher.matches_namespace(&c.entry.key.namespace)
        });
        if let Some(first) = first {
            watcher.mark_pending(first.revision());
        }
        match scope {
            ClusterScope::One(cluster) => {
                state
                    .cluster_watchers
                    .entry(cluster.clone())
                    .or_default()
                    .insert(watcher.id(), watcher.clone());
            }
            ClusterScope::All => {
                drop(state.wildcard_watchers.insert(watcher.id(), watcher.clone()))
            }
        }
        Cursor::new(self.clone(), scope.clone(), watcher, after)
    }
}
