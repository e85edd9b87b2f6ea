//! Permission claims: what can be claimed, and what an accepted claim allows.

use std::sync::Arc;

use fp_base::{Gr, Identity, Revision, Segment};
use fp_informer::{Entry, TableId};
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value, json};
use fp_schema::ResourceInfo;
use serde::Deserialize;

use crate::api::{ApiBindingSpec, ApiBindingStatus, PermissionClaim};
use crate::hash;
use crate::names::{CLAIM_LABEL_PREFIX, EXPORT_LABEL, UNWATCHED_LABEL_PREFIX, group};

/// The maximum size of a claim's selector. Every write and every listed object is matched with it.
const REQUIREMENTS_MAX: usize = 32;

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

/// Returns the group and resource in the storage key. A claim on events covers both of their
/// groups.
pub fn stored_gr(group: &str, resource: &str) -> Gr {
    fp_builtin::resource(group, resource)
        .map_or_else(|| Gr::new(group, resource), |info| table_of(info).gr)
}

pub fn is_bindings(gr: &Gr) -> bool {
    (&*gr.group, &*gr.resource) == (group::APIS, "apibindings")
}

pub fn is_claim_label(key: &str) -> bool {
    key.starts_with(CLAIM_LABEL_PREFIX) || key.starts_with(UNWATCHED_LABEL_PREFIX)
}

/// Sets a list of claims in a binding, unless it already has the same claims. Go kcp omits empty
/// fields that our defaulting adds, and that difference must not cause a write.
pub fn set_list(binding: &mut Object, [parent, field]: [&str; 2], list: Vec<Value>) {
    let parse = |claim| {
        let claim = PermissionClaim::deserialize(claim).ok()?;
        // Go sometimes copies the default selector into a binding, where it has no effect.
        Some(PermissionClaim {
            default_selector: claim.default_selector.filter(|_| claim.selector.is_none()),
            ..claim
        })
    };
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
        return Err("must not use the labels that the server sets for claims".into());
    }
    if selector.requirements().len() > REQUIREMENTS_MAX {
        return Err(format!("must have at most {REQUIREMENTS_MAX} labels and expressions"));
    }
    Ok(selector)
}

/// A set of resource verbs. Unknown verbs are dropped.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Verbs(u8);

impl Verbs {
    const ALL: [&str; 8] =
        ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"];

    pub fn with(self, verbs: &[String]) -> Self {
        Self(
            verbs.iter().fold(
                self.0,
                |bits, verb| if verb == "*" { u8::MAX } else { bits | Self::bit(verb) },
            ),
        )
    }

    pub fn contains(self, verb: &str) -> bool {
        self.0 & Self::bit(verb) != 0
    }

    fn bit(verb: &str) -> u8 {
        Self::ALL.iter().position(|known| *known == verb).map_or(0, |index| 1 << index)
    }
}

/// A claim that a binding has accepted.
#[derive(Clone)]
pub struct AcceptedClaim {
    pub binding: Arc<str>,
    /// The binding's export label.
    pub export: Arc<str>,
    pub table: TableId,
    pub verbs: Verbs,
    pub selector: LabelSelector,
    pub label_value: String,
    /// Whether the binding's status lists the claim as applied, and nothing has affected it since.
    pub is_applied: bool,
    /// The revision at which the claim last began to show more objects. Older objects may still have
    /// its label from before a revocation, and must be rewritten so that watches report them.
    pub widened_at: Revision,
}

impl AcceptedClaim {
    /// Returns the valid claims that a binding has accepted.
    pub fn read_all(binding: &Entry) -> Vec<Self> {
        let export = binding.label(EXPORT_LABEL).filter(|_| binding.json_contains("\"Accepted\""));
        let Some(export) = export.map(Arc::<str>::from) else { return Vec::new() };
        let spec: ApiBindingSpec = json::read_member(&binding.json, "spec").unwrap_or_default();
        let status: ApiBindingStatus =
            json::read_member(&binding.json, "status").unwrap_or_default();
        let read = |claim: &PermissionClaim| {
            Some(Self {
                binding: binding.key.name.clone(),
                export: export.clone(),
                table: claimed_table(claim)?,
                verbs: Verbs::default().with(&claim.verbs),
                selector: selector(claim).ok()?,
                label_value: hash::claim_label_value(
                    &claim.group,
                    &claim.resource,
                    &claim.identity_hash,
                ),
                is_applied: claim.is_in(&status.applied_permission_claims),
                widened_at: binding.revision,
            })
        };
        spec.permission_claims.iter().filter(|claim| claim.is_accepted()).filter_map(read).collect()
    }

    /// Returns whether this claim lets the same export list and watch everything that `other` does.
    pub fn shows_all_of(&self, other: &Self) -> bool {
        (&self.table, &self.export) == (&other.table, &other.export)
            && ["list", "watch"]
                .iter()
                .all(|verb| self.verbs.contains(verb) || !other.verbs.contains(verb))
            && self
                .selector
                .requirements()
                .iter()
                .all(|required| other.selector.requirements().contains(required))
    }

    /// Returns whether this claim allows everything that `other` does.
    pub fn covers(&self, other: &Self) -> bool {
        self.shows_all_of(other) && other.verbs.0 & !self.verbs.0 == 0
    }
}
