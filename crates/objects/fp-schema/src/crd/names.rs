//! Detects name conflicts between the CRDs of a group and computes the resulting conditions
//! (`apiextensions-apiserver/pkg/controller/status/naming_controller.go`, `establish`).

use std::collections::BTreeSet;

use fp_object::meta::Meta;
use fp_object::{Object, Value, field};

use super::conditions::{Condition, is_condition_true, remove_condition, set_condition};

const NON_STRUCTURAL: &str = "NonStructuralSchema";

/// A name claimed by a CRD. Plural, singular and short names share one namespace. Kinds and list
/// kinds share another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Name {
    Resource(String),
    Kind(String),
}

/// Returns all names in a CRD's `spec.names` or `status.acceptedNames`.
pub fn claimed_names(names: &Object) -> Vec<Name> {
    let text = |key: &str| names.text(&[key]).filter(|text| !text.is_empty()).map(str::to_owned);
    let resources = ["plural", "singular"].into_iter().filter_map(text);
    let short = string_list(names, "shortNames").into_iter().map(str::to_owned);
    let kinds = ["kind", "listKind"].into_iter().filter_map(text);
    resources.chain(short).map(Name::Resource).chain(kinds.map(Name::Kind)).collect()
}

/// The names already in use in one API group of a cluster.
#[derive(Debug, Default)]
pub struct TakenNames {
    resources: BTreeSet<String>,
    kinds: BTreeSet<String>,
}

impl TakenNames {
    /// Collects the accepted names of the CRDs in `group`. `crds` may include the CRD being
    /// checked, because its own names never count as conflicts.
    pub fn in_group<'a>(group: &str, crds: impl IntoIterator<Item = &'a Object>) -> Self {
        let is_in_group = |crd: &&Object| crd.text(&["spec", "group"]).unwrap_or("") == group;
        let accepted = |crd: &'a Object| crd.at(&["status", "acceptedNames"])?.as_object();
        let mut taken = Self::default();
        taken.extend(
            crds.into_iter().filter(is_in_group).filter_map(accepted).flat_map(claimed_names),
        );
        taken
    }
}

impl Extend<Name> for TakenNames {
    fn extend<I: IntoIterator<Item = Name>>(&mut self, names: I) {
        for name in names {
            match name {
                Name::Resource(name) => self.resources.insert(name),
                Name::Kind(name) => self.kinds.insert(name),
            };
        }
    }
}

/// The accepted names and conditions to write to a CRD's status.
#[derive(Clone, Debug, PartialEq)]
pub struct NamingDecision {
    pub accepted: Object,
    pub names_accepted: Condition,
    pub established: Condition,
    /// The API approval condition, or `None` if the group needs no approval.
    pub approved: Option<Condition>,
    /// The `NonStructuralSchema` condition, or `None` if all schemas are structural.
    pub nonstructural: Option<Condition>,
}

/// Decides which of the requested names to accept. A conflicting name keeps its previously accepted
/// value.
///
/// Once its names are accepted, the CRD is permanently established. Kubernetes does this in a
/// second step to let its handlers catch up, which we don't need.
pub fn decide(crd: &Object, taken: &TakenNames) -> NamingDecision {
    let none = TakenNames::default();
    // Bound CRDs from different exports may share names. They only conflict within a workspace that
    // binds them.
    let bound = crd.annotation(fp_base::well_known::BOUND_CRD).is_some();
    let taken = if bound { &none } else { taken };
    let empty = Object::new();
    let requested = crd.at(&["spec", "names"]).and_then(Value::as_object).unwrap_or(&empty);
    let current = crd.at(&["status", "acceptedNames"]).and_then(Value::as_object).unwrap_or(&empty);
    let mut accepted = current.clone();
    let mut conflict = None;
    let mut try_accept = |key: &str, used: &BTreeSet<String>, reason: &str| {
        let (want, have) =
            (requested.text(&[key]).unwrap_or(""), current.text(&[key]).unwrap_or(""));
        if want != have && used.contains(want) {
            conflict = Some(Condition::new(false, reason, in_use_message(want)));
        } else if !want.is_empty() {
            accepted.insert(key.into(), want.into());
        }
    };
    try_accept("plural", &taken.resources, "PluralConflict");
    try_accept("singular", &taken.resources, "SingularConflict");
    try_accept("kind", &taken.kinds, "KindConflict");
    try_accept("listKind", &taken.kinds, "ListKindConflict");
    // Only the last conflict is reported, in this order: plural, singular, short names, kind, list
    // kind.
    let short = accept_short_names(requested, current, &taken.resources);
    match short {
        Err(condition) => {
            let has_kind_conflict = conflict.as_ref().is_some_and(|c| c.reason.contains("Kind"));
            if !has_kind_conflict {
                conflict = Some(condition);
            }
        }
        Ok(names) => set_or_remove(&mut accepted, "shortNames", names),
    }
    set_or_remove(&mut accepted, "categories", requested.get("categories").cloned());
    let names_accepted =
        conflict.unwrap_or_else(|| Condition::new(true, "NoConflicts", "no conflicts found"));
    let established = if !is_condition_true(crd, "Established")
        && names_accepted.status
        && super::conversion::ca_bundle_error(crd).is_some()
    {
        let detail = "The conversion webhook CABundle is invalid";
        Condition::new(false, "InvalidCABundle", detail)
    } else if is_condition_true(crd, "Established") || names_accepted.status {
        Condition::new(true, "InitialNamesAccepted", "the initial names have been accepted")
    } else {
        Condition::new(false, "NotAccepted", "not all names are accepted")
    };
    NamingDecision {
        accepted,
        names_accepted,
        established,
        approved: super::approval::condition(crd),
        nonstructural: super::nonstructural::condition(crd),
    }
}

/// Returns the conflict message if any of the CRD's names are taken.
pub fn names_conflict(crd: &Object, taken: &TakenNames) -> Option<String> {
    let decided = decide(crd, taken).names_accepted;
    (!decided.status).then_some(decided.message)
}

/// Writes the decision to the CRD's status; `now` is an RFC 3339 time. Returns whether it changed.
pub fn apply(crd: &mut Object, names: &NamingDecision, now: &str) -> bool {
    let before = crd.get("status").cloned();
    crd.map_mut(&["status"]).insert("acceptedNames".into(), Value::Object(names.accepted.clone()));
    set_condition(crd, "NamesAccepted", &names.names_accepted, now);
    set_condition(crd, "Established", &names.established, now);
    if let Some(approved) = &names.approved {
        set_condition(crd, "KubernetesAPIApprovalPolicyConformant", approved, now);
    }
    match &names.nonstructural {
        Some(violations) => set_condition(crd, NON_STRUCTURAL, violations, now),
        None => remove_condition(crd, NON_STRUCTURAL),
    }
    crd.get("status") != before.as_ref()
}

fn accept_short_names(
    requested: &Object,
    current: &Object,
    used: &BTreeSet<String>,
) -> Result<Option<Value>, Condition> {
    let own = string_list(current, "shortNames");
    let conflicts: Vec<String> = string_list(requested, "shortNames")
        .into_iter()
        .filter(|name| !own.contains(name) && used.contains(*name))
        .map(in_use_message)
        .collect();
    if conflicts.is_empty() {
        return Ok(requested.get("shortNames").cloned());
    }
    Err(Condition::new(false, "ShortNamesConflict", field::join(conflicts)))
}

fn in_use_message(name: &str) -> String {
    format!("{} is already in use", fp_go::quote(name))
}

fn set_or_remove(names: &mut Object, key: &str, value: Option<Value>) {
    match value.filter(|v| !v.is_null()) {
        Some(value) => names.insert(key.into(), value),
        None => names.remove(key),
    };
}

fn string_list<'a>(names: &'a Object, key: &str) -> Vec<&'a str> {
    names
        .get(key)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}
