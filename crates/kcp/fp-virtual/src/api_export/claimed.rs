//! Selects the claimed objects that a provider can see.

use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::{Change, ChangeKind, Entry, TableId};
use fp_kcp::claims::{self, AcceptedClaim};
use fp_kcp::exports::Export;
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_registry::Error;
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
        entry.label(&self.export.claim_label).is_some()
    }

    /// Reports that an object is gone after its claim was revoked or narrowed, so that the provider
    /// drops it from its cache. The event only contains what identifies the object.
    fn tombstone(&self, last: &Entry, change: &Change) -> Result<Option<Change>, Error> {
        let (consumers, cluster) = (&self.shared.indexes.consumers, &last.key.cluster);
        // A claim without `watch` has labels too, but must not reveal any names.
        let mut current = consumers.claims_on(cluster, &self.table);
        current.retain(|claim| claim.export == self.export.label);
        if !self.export.requests(&self.table.gr, "watch")
            || current.iter().any(|claim| !claim.allows("watch"))
        {
            return Ok(None);
        }
        let revision = change.revision();
        match consumers.could_watch(cluster, &self.export.label, &self.table) {
            Some(could_watch) => {
                Ok(could_watch.then(|| deletion(last, identifying_fields(last), revision)))
            }
            // The claim ended before this process started, so the client has to list again.
            None => Err(Error::Compacted { requested: last.revision, oldest: revision }),
        }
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

    fn translate(&self, change: Change) -> Result<Option<Change>, Error> {
        let last = match change.kind {
            ChangeKind::Deleted => Some(&change.entry),
            _ => change.old.as_ref().filter(|_| !self.is_labelled(&change.entry)),
        };
        match (visible_change(change.clone(), &|entry| self.is_visible(entry)), last) {
            (None, Some(last)) if self.is_labelled(last) => self.tombstone(last, &change),
            (visible, _) => Ok(visible),
        }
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
