//! An index of the clusters that bind each export, and of the claims that they have accepted.
//!
//! Exports are identified by their export label, which admission sets on every binding.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use fp_base::{ClusterName, ClusterScope, Revision};
use fp_informer::{Change, ChangeKind, ObjectKey, TableId};
use parking_lot::RwLock;

use crate::claims::AcceptedClaim;
use crate::export_watches::{ExportWatches, WatchKey};
use crate::names::EXPORT_LABEL;

#[derive(Default)]
pub struct Consumers {
    state: RwLock<State>,
    pub watches: ExportWatches,
}

#[derive(Default)]
struct State {
    /// The names of each export's bindings, by cluster.
    bindings: HashMap<Arc<str>, BTreeMap<ClusterName, Vec<Arc<str>>>>,
    claims: HashMap<ClusterName, Vec<Arc<AcceptedClaim>>>,
}

impl Consumers {
    /// Updates the index for an APIBinding, and closes the watches of claims that it has narrowed.
    pub fn apply(&self, change: &Change) {
        let key = &change.entry.key;
        let current = (change.kind != ChangeKind::Deleted).then_some(&*change.entry);
        let old = self.claims(&key.cluster, |claim| claim.binding == key.name);
        let mut new = current.map(AcceptedClaim::read_all).unwrap_or_default();
        for claim in &mut new {
            if let Some(old) = old.iter().find(|old| old.shows_all_of(claim)) {
                claim.widened_at = old.widened_at;
            } else if change.kind == ChangeKind::Added && claim.is_applied {
                // The claim was applied before this process started.
                claim.widened_at = Revision::ZERO;
            }
        }
        let narrowed: Vec<_> =
            old.iter().filter(|old| !new.iter().any(|new| new.covers(old))).collect();

        let mut state = self.state.write();
        if let Some(export) = change.old.as_ref().and_then(|old| old.label(EXPORT_LABEL)) {
            state.remove_binding(export, key);
        }
        if let Some(export) = current.and_then(|entry| entry.label(EXPORT_LABEL)) {
            let clusters = state.bindings.entry(export.into()).or_default();
            let names = clusters.entry(key.cluster.clone()).or_default();
            names.reserve_exact(1);
            names.push(key.name.clone());
        }
        state.replace_claims(key, new);
        for claim in narrowed {
            // Another binding to the same export now determines the labels.
            let all = state.claims.get_mut(&key.cluster).into_iter().flatten();
            for sibling in
                all.filter(|other| (&other.export, &other.table) == (&claim.export, &claim.table))
            {
                Arc::make_mut(sibling).is_applied = false;
            }
            for scope in [ClusterScope::One(key.cluster.clone()), ClusterScope::All] {
                self.watches.close(&WatchKey {
                    export: claim.export.clone(),
                    scope,
                    table: claim.table.clone(),
                });
            }
        }
    }

    /// Returns the clusters that have a binding to an export.
    pub fn clusters_bound_to(&self, export: &str) -> Vec<ClusterName> {
        self.state
            .read()
            .bindings
            .get(export)
            .into_iter()
            .flat_map(BTreeMap::keys)
            .cloned()
            .collect()
    }

    /// Returns whether a cluster in `scope` has a binding to an export.
    pub fn binds(&self, scope: &ClusterScope, export: &str) -> bool {
        let state = self.state.read();
        state.bindings.get(export).is_some_and(|clusters| {
            scope.one().is_none_or(|cluster| clusters.contains_key(cluster))
        })
    }

    /// Returns a cluster's accepted claims that satisfy `predicate`, which must be fast.
    pub fn claims(
        &self,
        cluster: &ClusterName,
        predicate: impl Fn(&AcceptedClaim) -> bool,
    ) -> Vec<Arc<AcceptedClaim>> {
        let state = self.state.read();
        state
            .claims
            .get(cluster)
            .into_iter()
            .flatten()
            .filter(|claim| predicate(claim))
            .cloned()
            .collect()
    }

    /// Returns a cluster's accepted claims on a table.
    pub fn claims_on(&self, cluster: &ClusterName, table: &TableId) -> Vec<Arc<AcceptedClaim>> {
        self.claims(cluster, |claim| claim.table == *table)
    }
}

impl State {
    fn remove_binding(&mut self, export: &str, key: &ObjectKey) {
        let Some(clusters) = self.bindings.get_mut(export) else { return };
        let Some(names) = clusters.get_mut(&key.cluster) else { return };
        names.retain(|name| *name != key.name);
        if names.is_empty() {
            clusters.remove(&key.cluster);
        }
        if clusters.is_empty() {
            self.bindings.remove(export);
        }
    }

    fn replace_claims(&mut self, key: &ObjectKey, new: Vec<AcceptedClaim>) {
        let mut all = self.claims.remove(&key.cluster).unwrap_or_default();
        all.retain(|claim| claim.binding != key.name);
        all.extend(new.into_iter().map(Arc::new));
        // All servers must compute the same labels, whatever order they saw the bindings in.
        all.sort_by(|a, b| a.binding.cmp(&b.binding));
        if !all.is_empty() {
            self.claims.insert(key.cluster.clone(), all);
        }
    }
}
