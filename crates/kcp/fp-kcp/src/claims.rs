//! Permission claims, and the labels that mark claimed objects.
//!
//! A label only tells watches when an object enters or leaves a claim. Access is always decided by
//! the claims themselves, so a label that is stale or forged grants nothing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use fp_admission::Attributes;
use fp_base::{Gr, Identity, Segment};
use fp_informer::{Entry, TableId};
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};
use fp_schema::ResourceInfo;
use serde::Deserialize;

use crate::api::PermissionClaim;
use crate::names::{CLAIM_LABEL_PREFIX, EXPORT_LABEL, group};
use crate::{conversion, hash};

/// The groups and resources, besides `apis.kcp.io`, that can be claimed without an identity (kcp
/// `pkg/virtual/apiexport/schemas/builtin`).
const CLAIMABLE: [(&str, &[&str]); 10] = [
    ("", &["namespaces", "configmaps", "events", "resourcequotas", "secrets", "serviceaccounts"]),
    (
        "rbac.authorization.k8s.io",
        &["roles", "rolebindings", "clusterroles", "clusterrolebindings"],
    ),
    ("certificates.k8s.io", &["certificatesigningrequests"]),
    ("coordination.k8s.io", &["leases"]),
    (
        "admissionregistration.k8s.io",
        &[
            "mutatingwebhookconfigurations",
            "validatingwebhookconfigurations",
            "mutatingadmissionpolicies",
            "mutatingadmissionpolicybindings",
            "validatingadmissionpolicies",
            "validatingadmissionpolicybindings",
        ],
    ),
    ("events.k8s.io", &["events"]),
    ("apiextensions.k8s.io", &["customresourcedefinitions"]),
    ("core.kcp.io", &["logicalclusters"]),
    ("authorization.k8s.io", &["localsubjectaccessreviews", "subjectaccessreviews"]),
    ("authentication.k8s.io", &["tokenreviews"]),
];

/// Returns the table of the objects that a claim covers, or `None` if it lacks a valid identity.
pub fn claimed_table(claim: &PermissionClaim) -> Option<TableId> {
    let (api_group, resource) = (&*claim.group, &*claim.resource);
    let is_listed = CLAIMABLE
        .iter()
        .any(|(group, resources)| *group == api_group && resources.contains(&resource));
    let segment = match api_group {
        group::APIS => Segment::CustomResources,
        group::CORE if is_listed => Segment::CustomResources,
        _ if is_listed => Segment::Builtin,
        _ => Segment::Identity(Identity::parse(&claim.identity_hash)?),
    };
    Some(TableId { gr: stored_gr(api_group, resource), segment })
}

/// Returns the table that holds a resource's objects.
pub fn table_of(info: &ResourceInfo) -> TableId {
    let gr = fp_builtin::stored_as(info).map_or(&info.gr, |stored| &stored.gr);
    TableId { gr: gr.clone(), segment: info.segment.clone() }
}

/// Returns the resource as which objects are stored. A claim on events covers both of their groups.
pub fn stored_gr(group: &str, resource: &str) -> Gr {
    fp_builtin::resource(group, resource)
        .map_or_else(|| Gr::new(group, resource), |info| table_of(info).gr)
}

pub fn is_bindings(gr: &Gr) -> bool {
    (&*gr.group, &*gr.resource) == (group::APIS, "apibindings")
}

pub fn is_claim_label(key: &str) -> bool {
    key.starts_with(CLAIM_LABEL_PREFIX)
}

/// Returns the `spec.permissionClaims` of an export or binding in admission, as they are stored.
/// v1alpha1 keeps verbs and selectors in an annotation.
pub fn written(attributes: &Attributes<'_>, object: Option<&Object>) -> Value {
    let mut object = object.map(Cow::Borrowed);
    if attributes.version == "v1alpha1"
        && let Some(object) = &mut object
        && let Some(convert) = conversion::for_resource(&attributes.info.gr.resource)
    {
        // If the conversion fails, so does the write.
        let _ = convert(object.to_mut(), "v1alpha1", "v1alpha2");
    }
    object.and_then(|object| object.at(&["spec", "permissionClaims"]).cloned()).unwrap_or_default()
}

/// Sets a list of claims in a binding, unless it already has the same claims. Go kcp omits empty
/// fields that our defaulting adds, and that difference must not cause a write.
pub fn set_list(binding: &mut Object, [parent, field]: [&str; 2], list: Vec<Value>) {
    let parse = |claim| PermissionClaim::deserialize(claim).ok();
    let old = binding.at(&[parent, field]).and_then(Value::as_array);
    if old.into_iter().flatten().map(parse).eq(list.iter().map(parse)) {
        return;
    }
    binding.remove_at(&[parent, field]);
    if !list.is_empty() {
        binding.map_mut(&[parent]).insert(field.into(), list.into());
    }
}

/// Compiles the selector of a binding's claim.
pub fn selector(claim: &PermissionClaim) -> Result<LabelSelector, String> {
    let Some(given) = &claim.selector else { return Ok(LabelSelector::everything()) };
    let selector = LabelSelector::from_object(Some(given)).map_err(|error| error.to_string())?;
    // Labelling would change what such a selector matches, possibly forever.
    if selector.requirements().iter().any(|requirement| is_claim_label(requirement.key())) {
        return Err(format!("must not use labels that start with {CLAIM_LABEL_PREFIX}"));
    }
    Ok(selector)
}

/// A claim that a binding has accepted.
pub struct AcceptedClaim {
    pub binding: Arc<str>,
    /// The binding's export label.
    pub export: Arc<str>,
    pub table: TableId,
    pub verbs: Vec<String>,
    pub selector: LabelSelector,
    label_value: String,
}

impl AcceptedClaim {
    /// Returns `None` if the claim is not accepted or is invalid.
    pub fn new(binding: &Arc<str>, export: &Arc<str>, claim: PermissionClaim) -> Option<Self> {
        let table = claimed_table(&claim).filter(|_| claim.is_accepted())?;
        Some(Self {
            binding: binding.clone(),
            export: export.clone(),
            table,
            selector: selector(&claim).ok()?,
            label_value: hash::claim_label_value(
                &claim.group,
                &claim.resource,
                &claim.identity_hash,
            ),
            verbs: claim.verbs,
        })
    }

    pub fn allows(&self, verb: &str) -> bool {
        includes_verb(&self.verbs, verb)
    }

    /// Returns whether this claim allows everything that `other` does.
    pub fn covers(&self, other: &Self) -> bool {
        self.table == other.table
            && other.verbs.iter().all(|verb| self.allows(verb))
            && self
                .selector
                .requirements()
                .iter()
                .all(|required| other.selector.requirements().contains(required))
    }
}

pub fn includes_verb(verbs: &[String], verb: &str) -> bool {
    verbs.iter().any(|listed| listed == "*" || listed == verb)
}

/// Returns the label value for each export with a claim that selects an object.
fn label_values(
    claims: &[Arc<AcceptedClaim>],
    selects: impl Fn(&LabelSelector) -> bool,
) -> BTreeMap<&str, &str> {
    let selecting = claims.iter().filter(|claim| selects(&claim.selector));
    selecting.map(|claim| (&*claim.export, &*claim.label_value)).collect()
}

/// Replaces an object's claim labels. `claims` are the cluster's claims on the resource `gr`.
pub fn set_labels(gr: &Gr, claims: &[Arc<AcceptedClaim>], object: &mut Object) {
    let mut values = label_values(claims, |selector| selector.matches_object(object));
    // As in kcp, a binding always has the label of its own export.
    let own = object
        .label(EXPORT_LABEL)
        .filter(|_| is_bindings(gr))
        .map(|export| (export.to_owned(), hash::reflexive_claim_value()));
    if let Some((export, value)) = &own {
        values.entry(export).or_insert(value);
    }
    let existing = object.at(&["metadata", "labels"]).and_then(Value::as_object);
    if values.is_empty() && !existing.into_iter().flatten().any(|(key, _)| is_claim_label(key)) {
        return;
    }
    let labels = object.map_mut(&["metadata", "labels"]);
    labels.retain(|key, _| !is_claim_label(key));
    for (export, value) in values {
        labels.insert(format!("{CLAIM_LABEL_PREFIX}{export}"), value.into());
    }
    if labels.is_empty() {
        object.remove_at(&["metadata", "labels"]);
    }
}

/// Returns whether an object has the right claim labels. Nothing depends on the label that a
/// binding has for its own export, so that one is ignored.
pub fn has_current_labels(gr: &Gr, claims: &[Arc<AcceptedClaim>], entry: &Entry) -> bool {
    let own = entry.label(EXPORT_LABEL).filter(|_| is_bindings(gr));
    let is_relevant = |(export, _): &(&str, &str)| Some(*export) != own;
    let actual = entry
        .labels
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(CLAIM_LABEL_PREFIX)?, &**value)));
    let expected = label_values(claims, |selector| selector.matches(&entry.labels));
    actual.filter(is_relevant).eq(expected.into_iter().filter(is_relevant))
}
