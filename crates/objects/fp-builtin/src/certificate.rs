//! CertificateSigningRequest (`pkg/registry/certificates`). As in kcp, the server signs nothing:
//! requests are stored and approved here, and an external signer can add the certificate.

mod validation;

use std::collections::HashMap;

use fp_go::time;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy {
    prepare_create: |object| drop(object.remove("status")),
    prepare_update,
    validate: validation::create,
    validate_update: validation::update,
    field_labels: &["spec.signerName"],
    field_value: |object, _| rules::text(object, &["spec", "signerName"]).to_owned(),
    reset_fields: |sub| match sub {
        Subresource::Status => &[&["spec"], &["status", "conditions"]],
        Subresource::Other(_) => &[&["spec"], &["status", "certificate"]],
        _ => &[&["spec"], &["status"]],
    },
    subresources: &["approval"],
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
            object.remove_at(&["status", "conditions"]);
            if let Some(conditions) = conditions {
                object.map_mut(&["status"]).insert("conditions".into(), conditions);
            }
        }
        _ => rules::restore(object, old, "status"),
    }
}

/// Undoes changes to the conditions `Approved` and `Denied`. Validation rejects adding or removing
/// them.
fn restore_decision(object: &mut Object, old: &Object) {
    let old_conditions = rules::list(old, &["status", "conditions"]);
    let Some(Value::Array(conditions)) = object.map_mut(&["status"]).get_mut("conditions") else {
        return;
    };
    for kind in ["Approved", "Denied"] {
        let before = old_conditions.iter().filter(|condition| condition["type"] == kind);
        let after = conditions.iter_mut().filter(|condition| condition["type"] == kind);
        after.zip(before).for_each(|(after, before)| after.clone_from(before));
    }
}

/// Fills in missing condition timestamps. Keeps the old `lastTransitionTime` if the status has not
/// changed.
fn stamp_conditions(object: &mut Object, old: &Object) {
    let now = time::now();
    let identity = |condition: &Object| {
        ["type", "status"].map(|field| rules::text(condition, &[field]).to_owned())
    };
    let old_conditions =
        rules::list(old, &["status", "conditions"]).iter().filter_map(Value::as_object);
    let old_conditions: HashMap<_, _> =
        old_conditions.map(|condition| (identity(condition), condition)).collect();
    for condition in rules::objects_mut(object.map_mut(&["status"]), "conditions") {
        rules::set_default(condition, "lastUpdateTime", now.as_str());
        let unchanged = old_conditions.get(&identity(condition));
        let previous = unchanged.and_then(|c| c.get("lastTransitionTime")).filter(|t| !t.is_null());
        let transition_time = previous.cloned().unwrap_or_else(|| now.as_str().into());
        rules::set_default(condition, "lastTransitionTime", transition_time);
    }
}
