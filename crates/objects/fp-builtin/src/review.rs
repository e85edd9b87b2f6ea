//! Access, token and self-subject reviews (`pkg/apis/authorization/validation`). The server evaluates these objects without
//! storing them.

use fp_object::field::FieldError;
use fp_object::{Object, Value};
use fp_schema::Strategy;
use serde_json::json;

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const BASE: Strategy = Strategy { never_stored: true, ..DEFAULT_STRATEGY };

pub const TOKEN: Strategy = BASE;

pub const SUBJECT: Strategy = Strategy {
    validate: |object| {
        let mut errors = validate_spec(object, true);
        validate_empty_metadata(object, false, &mut errors);
        errors
    },
    ..BASE
};

pub const SELF_SUBJECT: Strategy = Strategy {
    validate: |object| {
        let mut errors = validate_spec(object, false);
        validate_empty_metadata(object, false, &mut errors);
        errors
    },
    ..BASE
};

pub const LOCAL_SUBJECT: Strategy = Strategy { validate: validate_local_subject, ..BASE };

fn validate_local_subject(object: &Object) -> Vec<FieldError> {
    let mut errors = validate_spec(object, true);
    validate_empty_metadata(object, true, &mut errors);
    if object.get("spec").is_some_and(|s| s.get("resourceAttributes").is_some()) {
        let namespace = rules::text(object, &["spec", "resourceAttributes", "namespace"]);
        if namespace != rules::text(object, &["metadata", "namespace"]) {
            let path = "spec.resourceAttributes.namespace";
            errors.push(FieldError::invalid(path, namespace, "must match metadata.namespace"));
        }
    }
    if let Some(bad_value) = non_resource_attributes(object) {
        let detail = "disallowed on this kind of request";
        errors.push(FieldError::invalid("spec.nonResourceAttributes", bad_value, detail));
    }
    errors
}

/// Returns `spec.nonResourceAttributes` as Go prints its internal type, which has no JSON tags.
fn non_resource_attributes(object: &Object) -> Option<Value> {
    let spec = object.get("spec")?.get("nonResourceAttributes")?.as_object()?;
    let field = |member| rules::text(spec, &[member]);
    Some(json!({"Path": field("path"), "Verb": field("verb")}))
}

fn validate_spec(object: &Object, requires_subject: bool) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let Some(spec) = object.get("spec").and_then(Value::as_object) else { return errors };
    let resource = spec.get("resourceAttributes").and_then(Value::as_object);
    match (resource, non_resource_attributes(object)) {
        (Some(_), Some(bad_value)) => {
            let detail = "cannot be specified in combination with resourceAttributes";
            errors.push(FieldError::invalid("spec.nonResourceAttributes", bad_value, detail));
        }
        (None, None) => {
            let detail =
                "exactly one of nonResourceAttributes or resourceAttributes must be specified";
            errors.push(FieldError::invalid("spec.resourceAttributes", Value::Null, detail));
        }
        _ => {}
    }
    if requires_subject
        && rules::text(spec, &["user"]).is_empty()
        && rules::list(spec, &["groups"]).is_empty()
    {
        let detail = "at least one of user or group must be specified";
        errors.push(FieldError::invalid("spec.user", "", detail));
    }
    for field in ["fieldSelector", "labelSelector"] {
        if let Some(selector) = resource.and_then(|r| r.get(field)).and_then(Value::as_object) {
            validate_selector(field, selector, &mut errors);
        }
    }
    errors
}

fn validate_selector(field: &str, selector: &Object, errors: &mut Vec<FieldError>) {
    let path = format!("spec.resourceAttributes.{field}");
    let raw = rules::text(selector, &["rawSelector"]);
    match (raw.is_empty(), rules::list(selector, &["requirements"]).is_empty()) {
        (false, false) => {
            // The typo matches Kubernetes.
            let detail = "may not specified at the same time as requirements";
            errors.push(FieldError::invalid(format!("{path}.rawSelector"), raw, detail));
        }
        (true, true) => {
            let detail =
                format!("when {path} is specified, requirements or rawSelector is required");
            errors.push(FieldError::required(format!("{path}.requirements"), detail));
        }
        _ => {}
    }
}

fn validate_empty_metadata(object: &Object, allow_namespace: bool, errors: &mut Vec<FieldError>) {
    let Some(metadata) = object.get("metadata").and_then(Value::as_object) else { return };
    let allowed = |key: &str| key == "managedFields" || allow_namespace && key == "namespace";
    let is_zero = |value: &Value| value.is_null() || value.as_str() == Some("");
    if metadata.iter().any(|(key, value)| !allowed(key) && !is_zero(value)) {
        let detail =
            if allow_namespace { "must be empty except for namespace" } else { "must be empty" };
        errors.push(FieldError::invalid("metadata", metadata.clone(), detail));
    }
}
