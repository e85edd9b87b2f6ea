//! The labels that mark claimed objects.
//!
//! They record whether a provider could list or watch each version of an object, so a watch can
//! detect when the object enters or leaves a claim. Access also requires a currently accepted
//! claim, so a stale label grants nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use fp_base::{Gr, Revision};
use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};

use crate::claims::{AcceptedClaim, is_bindings, is_claim_label};
use crate::hash;
use crate::names::{CLAIM_LABEL_PREFIX, EXPORT_LABEL, UNWATCHED_LABEL_PREFIX};

/// The keys of one export's labels.
pub struct LabelKeys {
    pub claimed: Arc<str>,
    unwatched: String,
}

impl LabelKeys {
    pub fn new(export_label: &str) -> Self {
        Self {
            claimed: format!("{CLAIM_LABEL_PREFIX}{export_label}").into(),
            unwatched: format!("{UNWATCHED_LABEL_PREFIX}{export_label}"),
        }
    }

    /// Returns whether an object is labelled for `verb`, which is `list` or `watch`.
    pub fn allow(&self, entry: &Entry, verb: &str) -> bool {
        entry.label(&self.claimed).is_some()
            && entry.label(&self.unwatched).is_none_or(|allowed| allowed == verb)
    }
}

fn unwatched_value(claim: &AcceptedClaim) -> Option<&'static str> {
    let value = if claim.verbs.contains("list") { "list" } else { "none" };
    (!claim.verbs.contains("watch")).then_some(value)
}

/// Returns, for each export, the claim that selects an object and allows the most reads.
fn by_export(
    claims: &[Arc<AcceptedClaim>],
    selects: impl Fn(&LabelSelector) -> bool,
) -> BTreeMap<&str, &AcceptedClaim> {
    let mut selecting: Vec<_> = claims.iter().filter(|claim| selects(&claim.selector)).collect();
    selecting.sort_by_key(|claim| (claim.verbs.contains("watch"), claim.verbs.contains("list")));
    selecting.into_iter().map(|claim| (&*claim.export, &**claim)).collect()
}

/// Replaces an object's claim labels. `claims` are the cluster's claims on the resource `gr`.
pub fn set(gr: &Gr, claims: &[Arc<AcceptedClaim>], object: &mut Object) {
    let mut new = Object::new();
    // As in kcp, a binding always has the label of its own export.
    if is_bindings(gr)
        && let Some(export) = object.label(EXPORT_LABEL)
    {
        new.insert(
            LabelKeys::new(export).claimed.to_string(),
            hash::reflexive_claim_value().into(),
        );
    }
    for (export, claim) in by_export(claims, |selector| selector.matches_object(object)) {
        let keys = LabelKeys::new(export);
        new.insert(keys.claimed.to_string(), claim.label_value.as_str().into());
        new.extend(unwatched_value(claim).map(|value| (keys.unwatched, value.into())));
    }
    let existing = object.at(&["metadata", "labels"]).and_then(Value::as_object);
    if new.is_empty() && !existing.into_iter().flatten().any(|(key, _)| is_claim_label(key)) {
        return;
    }
    let labels = object.map_mut(&["metadata", "labels"]);
    labels.retain(|key, _| !is_claim_label(key));
    labels.extend(new);
    if labels.is_empty() {
        object.remove_at(&["metadata", "labels"]);
    }
}

/// Returns whether an object has to be written to bring its labels or its watchers up to date.
pub fn is_stale(gr: &Gr, claims: &[Arc<AcceptedClaim>], entry: &Entry) -> bool {
    // Nothing depends on the labels that a binding has for its own export.
    let own = entry.label(EXPORT_LABEL).filter(|_| is_bindings(gr));
    let mut expected = by_export(claims, |selector| selector.matches(&entry.labels));
    expected.retain(|export, _| Some(*export) != own);
    let mut labelled = entry
        .labels
        .iter()
        .filter(|(key, _)| is_claim_label(key))
        .filter_map(|(key, _)| key.rsplit('/').next());
    labelled.any(|export| Some(export) != own && !expected.contains_key(export))
        || expected.values().any(|claim| !is_current(claim, entry))
}

fn is_current(claim: &AcceptedClaim, entry: &Entry) -> bool {
    let keys = LabelKeys::new(&claim.export);
    let unwatched = entry.label(&keys.unwatched);
    // Go kcp does not set this label. Adding it to all its objects would be a burst of writes.
    let is_from_kcp = unwatched.is_none() && claim.is_applied && claim.widened_at == Revision::ZERO;
    entry.revision >= claim.widened_at
        && entry.label(&keys.claimed) == Some(&claim.label_value)
        && (unwatched == unwatched_value(claim) || is_from_kcp)
}
