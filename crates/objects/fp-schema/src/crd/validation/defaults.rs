//! Validates a schema's defaults against the schema itself
//! (`apiserver/schema/defaulting/validation.go`).
//!
//! Defaults in the metadata of an embedded resource may contain unknown fields, because those are
//! dropped from objects anyway. They must still produce valid metadata.

use fp_go::Budget;
use fp_object::field::{self, FieldError, Path};
use fp_object::{Object, Value};

use crate::structural::defaults::MetaPath;
use crate::structural::node::Node;
use crate::structural::{Structural, embedded, prune, value_errors};

pub fn validate(schema: &Structural, budget: &Budget, path: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    validate_node(schema.root(), budget, path, None, &mut errors);
    errors
}

/// Validates the defaults of `node` and its descendants. Skips `additionalProperties`, where
/// defaults only apply to nulls.
fn validate_node(
    node: &Node,
    budget: &Budget,
    path: &Path<'_>,
    meta_path: Option<&MetaPath<'_>>,
    errors: &mut Vec<FieldError>,
) {
    let meta_path = meta_path.filter(|_| !node.embedded);
    if let Some(default) = &node.default {
        let default_path = path.child("default");
        match meta_path {
            None => check_default(default, node, budget, &default_path, errors),
            Some(meta_path) => {
                check_metadata_default(default, node, budget, &default_path, meta_path, errors)
            }
        }
    }
    if let Some(items) = &node.items {
        validate_node(
            items,
            budget,
            &path.child("items"),
            MetaPath::item(meta_path).as_ref(),
            errors,
        );
    }
    let parent = path.child("properties");
    for (name, child) in &node.properties {
        let child_meta_path = MetaPath::member(meta_path, node.embedded, name);
        validate_node(child, budget, &parent.key(name), child_meta_path.as_ref(), errors);
    }
}

fn check_metadata_default(
    default: &Value,
    node: &Node,
    budget: &Budget,
    path: &Path<'_>,
    meta_path: &MetaPath<'_>,
    errors: &mut Vec<FieldError>,
) {
    if let Some(detail) = metadata_error(meta_path.wrap_in_resource(default.clone())) {
        let detail = format!("must result in valid metadata: {detail}");
        errors.push(FieldError::invalid(path, default.clone(), detail));
        return;
    }
    errors.extend(value_errors(&path.to_string(), default, None, node, budget));
}

/// Returns an error message if the metadata of an otherwise empty resource is invalid.
fn metadata_error(mut object: Object) -> Option<String> {
    if let Err(detail) = embedded::coerce_root(&mut object, false, false) {
        return Some(detail);
    }
    let mut errors = Vec::new();
    embedded::validate_resource(&object, &Path::Root, &mut errors);
    (!errors.is_empty()).then(|| field::aggregate(&errors))
}

fn check_default(
    default: &Value,
    node: &Node,
    budget: &Budget,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    let mut pruned = default.clone();
    prune::value(&mut pruned, node);
    if pruned != *default {
        errors.push(FieldError::invalid(path, default.clone(), "must not have unknown fields"));
    }
    let mut default_errors = Vec::new();
    embedded::validate_value(default, node, path, &mut default_errors);
    if default_errors.is_empty() {
        default_errors = value_errors(&path.to_string(), default, None, node, budget);
    }
    errors.extend(default_errors);
}
