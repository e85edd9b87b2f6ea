//! Selects the claimed objects that a provider can see.

use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::{Change, ChangeKind, Entry, TableId};
use fp_kcp::claims::{self, AcceptedClaim};
use fp_kcp::exports::Export;
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_verbs::request::Verb;

use super::request::Shared;
use crate::filtered::{Filter, deletion, visible_change};
use crate::single::READ_VERBS;

/// The objects in a table on which an export may use a verb.
pub struct ClaimedObjects {
    pub shared: Arc<Shared>,
    pub export: Arc<Export>,
    pub table: TableId,
    pub verb: Verb,
}

impl ClaimedObjects {
    pub fn claims(&self, cluster: &ClusterName, verb: Verb) -> Vec<Arc<AcceptedClaim>> {
        self.shared.claims(cluster, &self.export, &self.table, verb.as_str())
    }

    fn is_labelled(&self, entry: &Entry) -> bool {
        self.export.label_keys.allow(entry, self.verb.as_str())
    }
}

impl Filter for ClaimedObjects {
    fn is_visible(&self, entry: &Entry) -> bool {
        let is_own_binding = claims::is_bindings(&self.table.gr)
            && entry.label(names::EXPORT_LABEL) == Some(&self.export.label);
        if is_own_binding && READ_VERBS.contains(&self.verb.as_str()) {
            return true;
        }
        // A list must not contain an object before a watch would report it as added.
        (!self.verb.is_collection_read() || self.is_labelled(entry))
            && self
                .claims(&entry.key.cluster, self.verb)
                .iter()
                .any(|claim| claim.selector.matches(&entry.labels))
    }

    /// If an object leaves a claim that has already ended, the provider may no longer read it, but
    /// must drop it from its cache. It gets a deletion that only identifies the object.
    fn translate(&self, change: Change) -> Option<Change> {
        let last = match change.kind {
            ChangeKind::Deleted => Some(&change.entry),
            // Any change of labels can also take the object out of the watch's own selector.
            _ => change.old.as_ref().filter(|old| old.labels != change.entry.labels),
        };
        visible_change(change.clone(), &|entry| self.is_visible(entry)).or_else(|| {
            let last = last.filter(|last| {
                self.is_labelled(last) && self.export.claims_verb(&self.table.gr, "watch")
            })?;
            Some(deletion(last, identifying_fields(last), change.revision()))
        })
    }

    fn label_terms(&self) -> Vec<Arc<str>> {
        vec![self.export.label_keys.claimed.clone(), self.export.label.clone()]
    }
}

fn identifying_fields(entry: &Entry) -> Object {
    let mut object = entry.pick(&[&["apiVersion"], &["kind"], &["metadata"]]);
    object.retain(|key, _| matches!(key.as_str(), "apiVersion" | "kind" | "metadata"));
    object
        .map_mut(&["metadata"])
        .retain(|key, _| matches!(key.as_str(), "name" | "namespace" | "uid"));
    object.set_annotation(names::CLUSTER, entry.key.cluster.as_str());
    object
}
