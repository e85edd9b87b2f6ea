//! An index of the clusters that bind each export, and of the claims that they have accepted.
//!
//! Exports are identified by their export label, which admission sets on every binding.

mod history;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use fp_base::{ClusterName, ClusterScope, Revision};
use fp_informer::{Change, ChangeKind, Entry, ObjectKey, TableId};
use fp_object::json;
use parking_lot::RwLock;

use self::history::History;
use crate::api::ApiBindingSpec;
use crate::claims::AcceptedClaim;
use crate::export_watches::{ExportWatch, ExportWatches};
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
    history: History,
}

impl Consumers {
    /// Updates the index for an APIBinding, and closes the watches of claims that it has narrowed.
    pub fn apply(&self, change: &Change) {
        let key = &change.entry.key;
        let current = (change.kind != ChangeKind::Deleted).then_some(&*change.entry);
        let new = current.map(accepted_claims).unwrap_or_default();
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
        let old = state.replace_claims(key, &new);
        for claim in not_covered(&new, &old) {
            state.history.record_widened(&key.cluster, claim, &old, change.revision());
        }
        for claim in not_covered(&old, &new) {
            state.history.record_narrowed(&key.cluster, claim);
            for scope in [ClusterScope::One(key.cluster.clone()), ClusterScope::All] {
                self.watches.close(&ExportWatch {
                    export: claim.export.clone(),
                    scope,
                    table: claim.table.clone(),
                });
            }
        }
    }

    /// Returns the clusters that have a binding to an export.
    pub fn of(&self, export: &str) -> Vec<ClusterName> {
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

    /// Returns whether an export's recently narrowed claims on a table all allowed watching.
    /// Returns `None` if this process has not seen the cluster narrow any claim recently.
    pub fn could_watch(
        &self,
        cluster: &ClusterName,
        export: &str,
        table: &TableId,
    ) -> Option<bool> {
        self.state.read().history.could_watch(cluster, export, table)
    }

    /// Returns the revision at which a claim last revealed objects that may already have its
    /// label, or zero. Watches only learn about such objects when they are written again.
    pub fn revealed_at(&self, cluster: &ClusterName, claim: &AcceptedClaim) -> Revision {
        self.state.read().history.revealed_at(cluster, claim)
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

    /// Replaces a binding's claims, and returns its previous ones.
    fn replace_claims(
        &mut self,
        key: &ObjectKey,
        new: &[Arc<AcceptedClaim>],
    ) -> Vec<Arc<AcceptedClaim>> {
        let mut all = self.claims.remove(&key.cluster).unwrap_or_default();
        let old = all.extract_if(.., |claim| claim.binding == key.name).collect();
        all.extend_from_slice(new);
        // All servers must compute the same labels, whatever order they saw the bindings in.
        all.sort_by(|a, b| a.binding.cmp(&b.binding));
        if !all.is_empty() {
            self.claims.insert(key.cluster.clone(), all);
        }
        old
    }
}

fn accepted_claims(binding: &Entry) -> Vec<Arc<AcceptedClaim>> {
    let export = binding.label(EXPORT_LABEL).filter(|_| binding.json_contains("\"Accepted\""));
    let Some(export) = export.map(Arc::from) else { return Vec::new() };
    let spec: ApiBindingSpec = json::read_member(&binding.json, "spec").unwrap_or_default();
    let accept = |claim| AcceptedClaim::new(&binding.key.name, &export, claim).map(Arc::new);
    spec.permission_claims.into_iter().filter_map(accept).collect()
}

/// Returns the claims that allow something that none of `others` allows for the same export.
fn not_covered<'a>(
    claims: &'a [Arc<AcceptedClaim>],
    others: &[Arc<AcceptedClaim>],
) -> impl Iterator<Item = &'a Arc<AcceptedClaim>> {
    claims.iter().filter(|claim| {
        !others.iter().any(|other| other.covers(claim) && other.export == claim.export)
    })
}
