//! CertificateSigningRequest (`pkg/registry/certificates`). No signer is implemented yet, so
//! creating requests is rejected. Existing requests can be read, approved and deleted.

use fp_go::time;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy {
    prepare_create: |object| drop(object.remove("status")),
    prepare_update,
    validate: |object| rules::validate_meta(object, false, |_, _| Vec::new()),
    validate_update: rules::validate_meta_update_only,
    field_labels: &["spec.signerName"],
    field_value: |object, _| rules::text(object, &["spec", "signerName"]).to_owned(),
    reset_fields: |sub| match sub {
        Subresource::Status => &[&["spec"], &["status", "conditions"]],
        Subresource::Other(_) => &[&["spec"], &["status", "certificate"]],
        _ => &[&["spec"], &["status"]],
    },
    subresources: &["approval"],
    unimplemented_feature: Some("Certificate signing"),
    ..DEFAULT_STRATEGY
};

/// Restricts changes to the subresources. `approval` sets the conditions. `status` sets the
/// certificate and all conditions except `Approved` and `Denied`.
fn prepare_update(object: &mut Object, old: &Object, sub: Subresource) {
    rules::restore(object, old, "spec");
    match sub {
        Subresource::Status => {
            stamp_conditions(object, old);
            restore_decision(object, old);
        }
        Subresource::Other("approval") => {
            stamp_conditions(object, old);
            let conditions = object.remove_at(&["status", "conditions"]);
            rules::restore(object, old, "status");
            if let Some(conditions) = conditions {
                object.map_mut(&["status"]).insert("conditions".into(), conditions);
            }
        }
        _ => rules::restore(object, old, "status"),
    }
}

fn is_decision(condition: &Value) -> bool {
    matches!(condition.get("type").and_then(Value::as_str), Some("Approved" | "Denied"))
}

fn restore_decision(object: &mut Object, old: &Object) {
    let mut old_decisions =
        rules::list(old, &["status", "conditions"]).iter().filter(|c| is_decision(c));
    let Some(Value::Array(list)) = object.map_mut(&["status"]).get_mut("conditions") else {
        return;
    };
    for condition in list.iter_mut().filter(|c| is_decision(c)) {
        if let Some(previous) = old_decisions.next() {
            *condition = previous.clone();
        }
    }
}

/// Fills in missing condition timestamps. Keeps the old `lastTransitionTime` if the status has not
/// changed.
fn stamp_conditions(object: &mut Object, old: &Object) {
    let now = time::now();
    let old_conditions = rules::list(old, &["status", "conditions"]);
    for condition in rules::objects_mut(object.map_mut(&["status"]), "conditions") {
        rules::set_default(condition, "lastUpdateTime", now.as_str());
        let unchanged = old_conditions.iter().find(|c| {
            c.get("type") == condition.get("type") && c.get("status") == condition.get("status")
        });
        let previous = unchanged.and_then(|c| c.get("lastTransitionTime")).filter(|t| !t.is_null());
        let transition_time = previous.cloned().unwrap_or_else(|| now.as_str().into());
        rules::set_default(condition, "lastTransitionTime", transition_time);
    }
}
