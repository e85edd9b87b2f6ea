//! A table holds one resource's objects across all clusters, along with its recent changes and its
//! watchers.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use fp_base::{ClusterName, ClusterScope, Revision};
use parking_lot::RwLock;

use crate::entry::cmp_component;
use crate::ring::Ring;
use crate::subscription::WatcherState;
use crate::{Change, ChangeKind, Entry, ObjectKey, TableId};

/// Returns the only clusters that a read across all clusters has to visit. It is called under the
/// table's lock, so an index that an observer maintains is never behind the table.
pub type ClusterSource<'a> = &'a (dyn Fn() -> Vec<ClusterName> + Send + Sync);

/// The parameters of a list. A limit of 0 means unlimited.
#[derive(Clone, Copy)]
pub struct Query<'a> {
    pub scope: &'a ClusterScope,
    pub clusters: Option<ClusterSource<'a>>,
    /// `None` for all namespaces or for a cluster-scoped resource.
    pub namespace: Option<&'a str>,
    pub start_after: Option<&'a ObjectKey>,
    pub limit: usize,
    /// Applied before the limit, without holding any lock.
    pub filter: Option<&'a (dyn Fn(&Entry) -> bool + Send + Sync)>,
}

impl<'a> Query<'a> {
    /// Selects all objects in a scope and namespace.
    pub fn new(scope: &'a ClusterScope, namespace: Option<&'a str>) -> Self {
        Self { scope, clusters: None, namespace, start_after: None, limit: 0, filter: None }
    }

    /// Returns the scopes to visit, in key order.
    pub fn scopes(&self) -> Vec<ClusterScope> {
        let (ClusterScope::All, Some(source)) = (self.scope, self.clusters) else {
            return vec![self.scope.clone()];
        };
        let order = |a: &ClusterName, b: &ClusterName| cmp_component(a.as_str(), b.as_str());
        let mut clusters = source();
        clusters.retain(|c| self.start_after.is_none_or(|key| order(c, &key.cluster).is_ge()));
        clusters.sort_by(order);
        clusters.into_iter().map(ClusterScope::One).collect()
    }
}

/// The result of a list, in key order.
pub struct ListResult {
    pub entries: Vec<Arc<Entry>>,
    /// The revision of the snapshot.
    pub revision: Revision,
    /// The revision of the table's last change. The snapshot is valid from this revision through
    /// `revision`.
    pub last_changed: Revision,
    /// More entries follow the last one.
    pub more: bool,
    /// The number of entries after the last one. May be unknown if there is a filter.
    pub remaining: Option<u64>,
}

/// The requested changes have been evicted from the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("changes are kept only after revision {floor}")]
pub struct LaggedError {
    pub floor: Revision,
}

/// One resource's objects.
pub struct Table {
    pub(crate) id: TableId,
    pub(crate) state: RwLock<State>,
    /// The informer's revision.
    pub(crate) revision: Arc<AtomicI64>,
}

pub(crate) struct State {
    pub entries: BTreeMap<ObjectKey, Arc<Entry>>,
    pub ring: Ring,
    /// The revision of the last change or load.
    pub last_changed: Revision,
    /// The watchers of individual clusters.
    pub cluster_watchers: HashMap<ClusterName, WatcherMap>,
    /// The watchers of all clusters.
    pub wildcard_watchers: WatcherMap,
    /// The watchers of all clusters that only need objects with a certain label key or value.
    pub label_watchers: HashMap<Arc<str>, WatcherMap>,
}

/// Watchers keyed by id. Removal must be fast, because a tenant can close thousands of watches
/// simultaneously.
pub(crate) type WatcherMap = BTreeMap<usize, Arc<WatcherState>>;

impl Table {
    pub(crate) fn new(id: TableId, revision: Arc<AtomicI64>, loaded: Revision) -> Self {
        let state = State {
            entries: BTreeMap::new(),
            ring: Ring::new(loaded),
            last_changed: loaded,
            cluster_watchers: HashMap::new(),
            wildcard_watchers: WatcherMap::new(),
            label_watchers: HashMap::new(),
        };
        Self { id, state: RwLock::new(state), revision }
    }

    pub fn id(&self) -> &TableId {
        &self.id
    }

    pub fn get(&self, key: &ObjectKey) -> Option<Arc<Entry>> {
        self.state.read().entries.get(key).cloned()
    }

    /// Returns the matching entries in key order.
    pub fn list(&self, query: Query<'_>) -> ListResult {
        let state = self.state.read();
        let (last_changed, revision) = (state.last_changed, self.current_revision(&state));
        let mut range = state.range(&query);
        let Some(filter) = query.filter else {
            let take = if query.limit == 0 { usize::MAX } else { query.limit };
            let entries: Vec<_> = range.by_ref().take(take).cloned().collect();
            let remaining = range.count() as u64;
            return ListResult {
                entries,
                revision,
                last_changed,
                more: remaining > 0,
                remaining: Some(remaining),
            };
        };
        let mut entries: Vec<_> = range.cloned().collect();
        drop(state);
        let (mut n_matched, mut more) = (0, false);
        entries.retain(|entry| {
            let is_match = !more && filter(entry);
            if is_match && query.limit != 0 && n_matched == query.limit {
                more = true;
                return false;
            }
            n_matched += usize::from(is_match);
            is_match
        });
        ListResult { entries, revision, last_changed, more, remaining: (!more).then_some(0) }
    }

    /// Counts the entries in a scope and namespace.
    pub fn count(&self, scope: &ClusterScope, namespace: Option<&str>) -> u64 {
        let state = self.state.read();
        if let (ClusterScope::All, None) = (scope, namespace) {
            return state.entries.len() as u64;
        }
        state.range(&Query::new(scope, namespace)).count() as u64
    }

    /// Returns the revision of the table's last change. The contents are the same at every revision
    /// from there to the informer's revision.
    pub fn last_changed(&self) -> Revision {
        self.state.read().last_changed
    }

    /// Returns the revision after which the ring holds every change.
    pub fn floor(&self) -> Revision {
        self.state.read().ring.floor()
    }

    /// Returns the revision that `state` reflects. This is the informer's revision, unless the
    /// table has applied a newer change that the informer has not published yet.
    pub(crate) fn current_revision(&self, state: &State) -> Revision {
        state.last_changed.max(Revision(self.revision.load(Ordering::Acquire)))
    }
}

impl State {
    /// Iterates in key order over the entries in the query's scope and namespace that follow
    /// `start_after`.
    pub fn range<'s>(
        &'s self,
        query: &Query<'s>,
    ) -> impl Iterator<Item = &'s Arc<Entry>> + use<'s> {
        let query = *query;
        query.scopes().into_iter().flat_map(move |scope| self.range_in(scope, query))
    }

    fn range_in<'s>(
        &'s self,
        scope: ClusterScope,
        query: Query<'s>,
    ) -> impl Iterator<Item = &'s Arc<Entry>> {
        let namespace = query.namespace;
        let lower = scope.one().map(|cluster| ObjectKey {
            cluster: cluster.clone(),
            namespace: namespace.unwrap_or_default().into(),
            name: Arc::default(),
        });
        let start = match (lower, query.start_after) {
            (Some(lower), Some(after)) if *after < lower => Bound::Included(lower),
            (_, Some(after)) => Bound::Excluded(after.clone()),
            (Some(lower), None) => Bound::Included(lower),
            (None, None) => Bound::Unbounded,
        };

        self.entries
            .range((start, Bound::Unbounded))
            .take_while(move |(key, _)| {
                scope.one().is_none_or(|cluster| {
                    key.cluster == *cluster && namespace.is_none_or(|ns| *key.namespace == *ns)
                })
            })
            .filter(move |(key, _)| namespace.is_none_or(|ns| *key.namespace == *ns))
            .map(|(_, entry)| entry)
    }

    /// Applies a change and returns the number of bytes added to the ring. Adds the affected
    /// watchers to `to_wake`, to be woken after the informer's revision has advanced.
    pub fn apply(&mut self, change: Change, to_wake: &mut Vec<Arc<WatcherState>>) -> usize {
        let entry = &change.entry;
        let revision = change.revision();
        if change.kind == ChangeKind::Deleted {
            self.entries.remove(&entry.key);
        } else if let Some(existing) = self.entries.get_mut(&entry.key) {
            *existing = entry.clone();
        } else {
            self.entries.insert(entry.key.clone(), entry.clone());
        }
        let cluster_watchers = self.cluster_watchers.get(&entry.key.cluster);
        let labelled = change.old.iter().chain([entry]).filter(|_| !self.label_watchers.is_empty());
        let terms =
            labelled.flat_map(|entry| &entry.labels).flat_map(|(key, value)| [&**key, &**value]);
        // A tenant can repeat a value in many labels, so visit each group once.
        let label_watchers: BTreeMap<_, _> =
            terms.filter_map(|term| self.label_watchers.get_key_value(term)).collect();
        for watcher in cluster_watchers
            .into_iter()
            .chain(label_watchers.into_values())
            .flat_map(WatcherMap::values)
            .chain(self.wildcard_watchers.values())
        {
            if watcher.matches_namespace(&entry.key.namespace) && watcher.mark_pending(revision) {
                to_wake.push(watcher.clone());
            }
        }
        self.last_changed = revision;
        let bytes = change.bytes();
        self.ring.push(change);
        bytes
    }

    /// Replaces the contents with a snapshot at revision `at`. All cursors fall behind as a result.
    pub fn replace(
        &mut self,
        entries: BTreeMap<ObjectKey, Arc<Entry>>,
        at: Revision,
        to_wake: &mut Vec<Arc<WatcherState>>,
    ) {
        self.entries = entries;
        self.ring = Ring::new(at);
        self.last_changed = at;
        for watcher in self
            .cluster_watchers
            .values()
            .chain(self.label_watchers.values())
            .flat_map(WatcherMap::values)
            .chain(self.wildcard_watchers.values())
        {
            watcher.mark_lost(at);
            to_wake.push(watcher.clone());
        }
    }
}
