//! Namespace (`pkg/registry/core/namespace`). Deletion, which waits for `spec.finalizers`, is
//! handled in the write path rather than here.

use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

/// The finalizer that every namespace is created with.
pub const FINALIZER: &str = "kubernetes";
/// The label that always holds the namespace's own name.
pub const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The finalizers that Kubernetes allows without a domain prefix (`IsStandardFinalizerName`).
const STANDARD_FINALIZERS: [&str; 3] = ["kubernetes", "orphan", "foregroundDeletion"];

pub const STRATEGY: Strategy = Strategy {
    default,
    prepare_create,
    prepare_update,
    validate,
    validate_update,
    field_labels: &["status.phase"],
    field_value: |object, _| rules::text(object, &["status", "phase"]).to_owned(),
    reset_fields: |sub| if sub == Subresource::Status { &[&["spec"]] } else { &[&["status"]] },
    subresources: &["finalize"],
    ..DEFAULT_STRATEGY
};

fn default(object: &mut Object) {
    let name = object.name().to_owned();
    if !name.is_empty() {
        object.set_label(NAME_LABEL, &name);
    }
    rules::set_default(object.map_mut(&["status"]), "phase", "Active");
}

fn prepare_create(object: &mut Object) {
    object.insert("status".into(), serde_json::json!({"phase": "Active"}));
    let spec = object.map_mut(&["spec"]);
    match spec.get_mut("finalizers") {
        Some(Value::Array(list)) => {
            if !list.iter().any(|f| f == FINALIZER) {
                list.push(FINALIZER.into());
            }
        }
        _ => drop(spec.insert("finalizers".into(), serde_json::json!([FINALIZER]))),
    }
}

fn prepare_update(object: &mut Object, old: &Object, sub: Subresource) {
    match sub {
        Subresource::Status => rules::restore(object, old, "spec"),
        Subresource::Other("finalize") => rules::restore(object, old, "status"),
        _ => {
            rules::restore(object, old, "status");
            let old_finalizers = old.at(&["spec", "finalizers"]).cloned();
            let spec = object.map_mut(&["spec"]);
            match old_finalizers {
                Some(list) => drop(spec.insert("finalizers".into(), list)),
                None => drop(spec.remove("finalizers")),
            }
        }
    }
}

fn validate(object: &Object) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, false, names::validate_dns_label_name);
    for finalizer in rules::list(object, &["spec", "finalizers"]) {
        validate_finalizer(finalizer, "spec.finalizers", &mut errors);
    }
    errors
}

fn validate_update(object: &Object, old: &Object, sub: Subresource) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if sub == Subresource::Main {
        errors.extend(validate(object));
    }
    errors.extend(rules::validate_meta_update(object, old));
    match sub {
        Subresource::Status => {
            let phase = rules::text(object, &["status", "phase"]);
            let (want, detail) = if object.is_deleting() {
                ("Terminating", "may only be 'Terminating' if `deletionTimestamp` is not empty")
            } else {
                ("Active", "may only be 'Active' if `deletionTimestamp` is empty")
            };
            if phase != want {
                errors.push(FieldError::invalid("status.Phase", phase, detail));
            }
        }
        Subresource::Other("finalize") => {
            let path = Path::Root.child("spec");
            let path = path.child("finalizers");
            for (index, finalizer) in
                rules::list(object, &["spec", "finalizers"]).iter().enumerate()
            {
                validate_finalizer(finalizer, path.index(index), &mut errors);
            }
        }
        _ => {}
    }
    errors
}

fn validate_finalizer(
    finalizer: &Value,
    path: impl std::fmt::Display + Copy,
    errors: &mut Vec<FieldError>,
) {
    let name = finalizer.as_str().unwrap_or("");
    for message in names::qualified_name_errors(name) {
        errors.push(FieldError::invalid(path, name, message));
    }
    if !name.contains('/') && !STANDARD_FINALIZERS.contains(&name) {
        let detail = "name is neither a standard finalizer name nor is it fully qualified";
        errors.push(FieldError::invalid(path, name, detail));
    }
}
