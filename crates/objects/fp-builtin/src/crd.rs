//! The defaults, update rules and storage format of CustomResourceDefinitions
//! (`apiextensions-apiserver/pkg/registry/customresourcedefinition`).
//!
//! Validation is implemented in `fp_schema`.

mod storage;

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::{Strategy, Subresource};
use serde_json::json;

pub use self::storage::{Error, decode_stored, encode_stored, from_storage, to_storage};
use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy {
    default,
    prepare_create,
    prepare_update,
    validate: fp_schema::crd::validate,
    validate_update: fp_schema::crd::validate_update,
    allow_unconditional_update: false,
    reset_fields: |sub| if sub == Subresource::Status { &[&["spec"]] } else { &[&["status"]] },
    ..DEFAULT_STRATEGY
};

fn default(object: &mut Object) {
    let spec = object.map_mut(&["spec"]);
    default_names(spec);
    rules::set_default(spec, "conversion", json!({"strategy": "None"}));
    let service = spec
        .get_mut("conversion")
        .and_then(|c| c.get_mut("webhook"))
        .and_then(|w| w.get_mut("clientConfig"))
        .and_then(|c| c.get_mut("service"));
    if let Some(service) = service.and_then(Value::as_object_mut) {
        rules::set_default(service, "port", 443);
    }
    if rules::list(object, &["status", "storedVersions"]).is_empty() {
        record_storage_version(object);
    }
}

fn default_names(spec: &mut Object) {
    let Some(names) = rules::object_mut(spec, "names") else { return };
    let kind = rules::text(names, &["kind"]).to_owned();
    if !kind.is_empty() {
        rules::set_default(names, "singular", kind.to_lowercase());
        rules::set_default(names, "listKind", format!("{kind}List"));
    }
}

/// Adds the storage version's name to `status.storedVersions`.
fn record_storage_version(object: &mut Object) {
    let versions = rules::list(object, &["spec", "versions"]);
    let Some(storage) = versions.iter().find(|v| v.get("storage") == Some(&Value::Bool(true)))
    else {
        return;
    };
    let Some(name) = storage.get("name").cloned() else { return };
    let status = object.map_mut(&["status"]);
    match status.get_mut("storedVersions") {
        Some(Value::Array(list)) if list.contains(&name) => {}
        Some(Value::Array(list)) => list.push(name),
        _ => drop(status.insert("storedVersions".into(), json!([name]))),
    }
}

/// Returns the JSON that Go produces for an empty status.
fn empty_status() -> Value {
    json!({"conditions": null, "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": null})
}

fn prepare_create(object: &mut Object) {
    object.insert("status".into(), empty_status());
    object.set_meta("generation", 1);
    record_storage_version(object);
}

fn prepare_update(object: &mut Object, old: &Object, sub: Subresource) {
    if sub == Subresource::Status {
        rules::restore(object, old, "spec");
        return;
    }
    rules::restore(object, old, "status");
    rules::bump_generation(object, old, "spec");
    record_storage_version(object);
}
