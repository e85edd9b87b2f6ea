//! The default APIBindings of a workspace's types. They are created during initialization, and kept
//! up to date for types whose lifecycle is `Maintain`.

use std::collections::HashSet;

use fp_base::ClusterName;
use fp_kcp::api::{self, ApiExportSpec, PermissionClaim, Phase};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::conversion::claim_key;
use fp_kcp::names::{self, condition};
use fp_kcp::{claims, hash};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use super::snapshot::{DefaultBindings, DesiredBinding, LogicalClusterSnapshot};
use crate::action::{self, Action};
use crate::context::{cluster_scoped, gvr};

/// Appends the necessary binding writes to `writes`. Removes `system:apibindings` from
/// `pending_initializers` once all bindings are bound.
pub(super) fn plan(
    s: &LogicalClusterSnapshot<'_>,
    defaults: &DefaultBindings<'_>,
    new: &mut Object,
    pending_initializers: &mut Vec<String>,
    writes: &mut Vec<Action>,
) {
    let initializing = pending_initializers.iter().any(|i| i == names::API_BINDINGS_INITIALIZER);
    let desired = match &defaults.desired {
        Ok(desired) => desired,
        Err(message) if initializing => {
            let message = format!("error resolving transitive set of workspace types: {message}");
            let failed = Condition::new_false(
                condition::API_BINDINGS_INITIALIZED,
                "WorkspaceTypesInvalid",
                "Error",
                message,
            );
            conditions::set(new, s.now, failed);
            return;
        }
        Err(_) => return,
    };
    let is_managed = |w: &&DesiredBinding| initializing || w.maintain;
    for binding in desired.iter().filter(is_managed) {
        writes.extend(ensure(&s.cluster, binding, defaults));
    }
    if initializing {
        initialize(s, desired, defaults, new, pending_initializers);
    }
    let maintained: Vec<&DesiredBinding> = desired.iter().filter(|w| w.maintain).collect();
    let incomplete = incomplete(&maintained, defaults);
    if incomplete.is_empty() {
        // Go kcp often omits this condition. Adding it would rewrite every workspace in its store.
        let is_omitted = Phase::of(s.object) == Phase::Ready
            && s.cluster != ClusterName::root()
            && conditions::get(new, condition::API_BINDINGS_RECONCILED).is_none();
        if !is_omitted {
            conditions::set(new, s.now, Condition::new_true(condition::API_BINDINGS_RECONCILED));
        }
    } else if s.is_overdue {
        let message = format!("APIBinding(s) not yet fully reconciled: {}", incomplete.join(", "));
        let waiting = Condition::new_false(
            condition::API_BINDINGS_RECONCILED,
            "WaitingOnAPIBindings",
            "Info",
            message,
        );
        conditions::set(new, s.now, waiting);
    }
}

fn initialize(
    s: &LogicalClusterSnapshot<'_>,
    desired: &[DesiredBinding],
    defaults: &DefaultBindings<'_>,
    new: &mut Object,
    pending_initializers: &mut Vec<String>,
) {
    let set = |new: &mut Object, reason: &str, severity: &str, message: String| {
        let condition =
            Condition::new_false(condition::API_BINDINGS_INITIALIZED, reason, severity, message);
        conditions::set(new, s.now, condition);
    };
    if let Some(DesiredBinding { export, .. }) = desired.iter().find(|w| w.object.is_none()) {
        let message = format!(
            "encountered errors: unable to complete initialization: unable to find at least 1 APIExport: {}:{} does not exist",
            export.path, export.export
        );
        set(new, "APIBindingErrors", "Error", message);
        return;
    }
    let incomplete = incomplete(&desired.iter().collect::<Vec<_>>(), defaults);
    if incomplete.is_empty() {
        pending_initializers.retain(|i| i != names::API_BINDINGS_INITIALIZER);
        if conditions::get(new, condition::API_BINDINGS_INITIALIZED).is_some() {
            conditions::remove(new, condition::API_BINDINGS_INITIALIZED);
        }
    } else if s.is_overdue {
        let message = format!("APIBinding(s) not yet fully bound: {}", incomplete.join(", "));
        set(new, "WaitingOnAPIBindings", "Info", message);
    }
}

/// Lists the bindings that are not bound yet, in kcp's wording.
fn incomplete(desired: &[&DesiredBinding], defaults: &DefaultBindings<'_>) -> Vec<String> {
    let mut out: Vec<String> = desired
        .iter()
        .filter_map(|w| match defaults.binding_of(&w.export) {
            None => Some(format!("for APIExport {}|{}", w.export.path, w.export.export)),
            Some(b) if !conditions::is_true(b, condition::INITIAL_BINDING_COMPLETED) => {
                Some(with_error(b, b.name().to_owned()))
            }
            Some(b)
                if has_accepted_claims(b)
                    && !conditions::is_true(b, condition::PERMISSION_CLAIMS_APPLIED) =>
            {
                Some(with_error(
                    b,
                    format!("{} waiting for permission claims to be applied", b.name()),
                ))
            }
            Some(_) => None,
        })
        .collect();
    out.sort();
    out
}

/// Appends the message of a binding's first failed condition to `text`.
fn with_error(binding: &Object, text: String) -> String {
    let failed =
        conditions::list(binding).into_iter().find(|c| matches!(&*c.severity, "Error" | "Warning"));
    match failed {
        Some(failed) => format!("{text} ({})", failed.message),
        None => text,
    }
}

fn has_accepted_claims(binding: &Object) -> bool {
    let spec: api::ApiBindingSpec = api::parse_field(binding, "spec");
    spec.permission_claims.iter().any(PermissionClaim::is_accepted)
}

/// Returns the write that brings a binding to its desired state, if one is needed.
fn ensure(
    cluster: &ClusterName,
    binding: &DesiredBinding,
    defaults: &DefaultBindings<'_>,
) -> Option<Action> {
    let export = binding.object.as_ref()?;
    let name = hash::default_binding_name(cluster, &binding.export.path, &binding.export.export);
    let old = defaults.bindings.iter().find(|b| b.name() == name);
    if old.is_some_and(|old| !binding.maintain || old.is_deleting()) {
        return None;
    }
    let mut new = old.cloned().unwrap_or_default();
    new.set_meta("name", name);
    let reference = json!({"export": {"path": binding.export.path, "name": binding.export.export}});
    new.map_mut(&["spec"]).insert("reference".into(), reference);
    let requested = api::parse_field::<ApiExportSpec>(export, "spec").permission_claims;
    // Keep a rejection even while the export lacks the claim, or the provider could reset it.
    let mut decided = new
        .at(&["spec", "permissionClaims"])
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    decided.retain(|claim| claim["state"] == "Rejected");
    let rejected: HashSet<_> = decided.iter().map(claim_key).collect();
    decided.extend(
        requested.iter().map(accept_claim).filter(|claim| !rejected.contains(&claim_key(claim))),
    );
    claims::set_list(&mut new, ["spec", "permissionClaims"], decided);
    let target = cluster_scoped(cluster, gvr::api_bindings());
    match old {
        Some(old) => action::update(target, old, new),
        None => Some(Action::Create { target, object: new }),
    }
}

/// Converts an export's permission claim into an accepted claim for a default binding.
fn accept_claim(claim: &PermissionClaim) -> Value {
    json!({
        "group": claim.group,
        "resource": claim.resource,
        "identityHash": claim.identity_hash,
        "verbs": claim.verbs,
        "selector": claim.default_selector.clone().unwrap_or_else(|| json!({"matchAll": true})),
        "state": "Accepted",
    })
}
