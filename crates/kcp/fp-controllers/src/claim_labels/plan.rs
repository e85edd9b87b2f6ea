//! Plans `status.appliedPermissionClaims` and the condition `PermissionClaimsApplied`.
//!
//! Follows kcp's `pkg/reconciler/apis/permissionclaimlabel`.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use fp_base::ClusterName;
use fp_informer::TableId;
use fp_kcp::api::{self, ApiBindingSpec, ApiBindingStatus, PermissionClaim};
use fp_kcp::claims;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::condition::PERMISSION_CLAIMS_APPLIED;
use fp_object::meta::Meta;
use fp_object::{Object, Value};

use crate::action::{self, Plan};
use crate::context::{cluster_scoped, gvr};

/// The reason why some objects still have the wrong labels.
pub enum Unfinished {
    InProgress,
    Failed(String),
}

/// The tables that still need work.
pub type UnfinishedTables = BTreeMap<TableId, Unfinished>;

/// Reports that new claims on the `large` tables are in progress. It never marks one as applied.
pub fn announce(
    cluster: &ClusterName,
    binding: &Object,
    large: &BTreeSet<TableId>,
    now: &str,
) -> Plan {
    let spec: ApiBindingSpec = api::parse_field(binding, "spec");
    let applied = api::parse_field::<ApiBindingStatus>(binding, "status").applied_permission_claims;
    let pending =
        spec.permission_claims.iter().filter(|claim| claim.is_accepted() && !claim.is_in(&applied));
    let pending: UnfinishedTables = pending
        .filter_map(claims::claimed_table)
        .map(|table| (table, Unfinished::InProgress))
        .collect();
    let has_failed =
        conditions::get(binding, PERMISSION_CLAIMS_APPLIED).is_some_and(|c| c.severity == "Error");
    if has_failed || !pending.keys().any(|table| large.contains(table)) {
        return Plan::none();
    }
    report(cluster, binding, &pending, now)
}

pub fn report(
    cluster: &ClusterName,
    binding: &Object,
    tables: &UnfinishedTables,
    now: &str,
) -> Plan {
    let target = cluster_scoped(cluster, gvr::api_bindings());
    let update =
        with_status(binding, tables, now).and_then(|new| action::update(target, binding, new));
    update.map(Plan::one).unwrap_or_default()
}

/// Returns `None` until the binding controller has recorded the export's claims.
fn with_status(binding: &Object, tables: &UnfinishedTables, now: &str) -> Option<Object> {
    binding.text(&["status", "apiExportClusterName"])?;
    let spec: ApiBindingSpec = api::parse_field(binding, "spec");
    let status: ApiBindingStatus = api::parse_field(binding, "status");
    let requested: HashSet<String> =
        status.export_permission_claims.iter().map(PermissionClaim::key).collect();
    let given = binding.at(&["spec", "permissionClaims"]).and_then(Value::as_array);
    let mut applied = BTreeMap::new();
    let mut condition = Condition::new_true(PERMISSION_CLAIMS_APPLIED);
    for (claim, given) in spec.permission_claims.iter().zip(given.into_iter().flatten()) {
        if !claim.is_accepted()
            || !requested.contains(&claim.key())
            || claims::selector(claim).is_err()
        {
            continue;
        }
        let unfinished =
            claims::claimed_table(claim).and_then(|table| tables.get_key_value(&table));
        // Another claim on the same table may be the one in progress.
        let is_done = |state: &Unfinished| {
            matches!(state, Unfinished::InProgress)
                && claim.is_in(&status.applied_permission_claims)
        };
        match unfinished.filter(|(_, state)| !is_done(state)) {
            None => {
                let mut given = given.as_object()?.clone();
                given.remove("state");
                applied.insert(claim.key(), given);
            }
            Some((table, unfinished)) => condition = not_applied(table, unfinished),
        }
    }
    let mut new = binding.clone();
    claims::set_list(
        &mut new,
        ["status", "appliedPermissionClaims"],
        applied.into_values().map(Value::Object).collect(),
    );
    conditions::set(&mut new, now, condition);
    Some(new)
}

fn not_applied(table: &TableId, unfinished: &Unfinished) -> Condition {
    let (reason, severity, detail) = match unfinished {
        Unfinished::InProgress => {
            ("InProgress", "Info", format!("existing {} are being labelled", table.gr))
        }
        Unfinished::Failed(message) => ("InternalError", "Error", message.clone()),
    };
    let message = format!("Permission claims have not been fully applied: {detail}");
    Condition::new_false(PERMISSION_CLAIMS_APPLIED, reason, severity, message)
}

#[cfg(test)]
mod tests {
    use fp_base::{Gr, Segment};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_is_applied_once_its_objects_are_labelled() {
        let accepted = |resource| json!({"resource": resource, "state": "Accepted"});
        let binding = json!({
            "spec": {"permissionClaims": [accepted("secrets"), accepted("configmaps")]},
            "status": {"apiExportClusterName": "root", "exportPermissionClaims": [{"resource": "secrets"}]},
        });
        for (unfinished, reason, applied) in [
            (None, "", json!([{"resource": "secrets"}])),
            (Some(Unfinished::InProgress), "InProgress", Value::Null),
            (Some(Unfinished::Failed("too large".into())), "InternalError", Value::Null),
        ] {
            let table = TableId { gr: Gr::new("", "secrets"), segment: Segment::Builtin };
            let tables = UnfinishedTables::from_iter(unfinished.map(|state| (table, state)));
            let new = with_status(binding.as_object().unwrap(), &tables, "").unwrap();
            assert_eq!(conditions::list(&new)[0].reason, reason);
            assert_eq!(new["status"]["appliedPermissionClaims"], applied);
        }
    }
}
