//! Defaults of a schema keep to the schema (`apiserver/schema/defaulting/validation.go`).
//!
//! Within the metadata of an embedded resource they need not: what is no metadata there is dropped
//! from objects, defaulted or not. They only have to produce valid metadata.

use fp_go::Budget;
use fp_object::field::{self, FieldError, Path};
use fp_object::{Object, Value};

use crate::structural::defaults::Inside;
use crate::structural::node::Node;
use crate::structural::{Structural, embedded, prune, value_errors};

pub fn validate(schema: &Structural, budget: &Budget, path: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    walk(schema.root(), budget, path, None, &mut errors);
    errors
}

/// `additionalProperties` is not followed: defaults have no effect there but for nulls.
fn walk(
    node: &Node,
    budget: &Budget,
    path: &Path<'_>,
    inside: Option<&Inside<'_>>,
    errors: &mut Vec<FieldError>,
) {
    let inside = inside.filter(|_| !node.embedded);
    if let Some(default) = &node.default {
        let at = path.child("default");
        match inside {
            None => check(default, node, budget, &at, errors),
            Some(inside) => check_inside(default, node, budget, &at, inside, errors),
        }
    }
    if let Some(items) = &node.items {
        walk(items, budget, &path.child("items"), Inside::item(inside).as_ref(), errors);
    }
    let up = path.child("properties");
    for (name, child) in &node.properties {
        let member = Inside::member(inside, node.embedded, name);
        walk(child, budget, &up.key(name), member.as_ref(), errors);
    }
}

fn check_inside(
    default: &Value,
    node: &Node,
    budget: &Budget,
    path: &Path<'_>,
    inside: &Inside<'_>,
    errors: &mut Vec<FieldError>,
) {
    if let Some(why) = metadata_problem(inside.resource(default.clone())) {
        let why = format!("must result in valid metadata: {why}");
        errors.push(FieldError::invalid(path, default.clone(), why));
        return;
    }
    errors.extend(value_errors(&path.to_string(), default, None, node, budget));
}

/// What is wrong with the metadata of a resource that has nothing else.
fn metadata_problem(mut object: Object) -> Option<String> {
    if let Err(why) = embedded::coerce_root(&mut object, false, false) {
        return Some(why);
    }
    let mut errors = Vec::new();
    embedded::resource(&object, &Path::Root, &mut errors);
    (!errors.is_empty()).then(|| field::aggregate(&errors))
}

fn check(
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
    let mut found = Vec::new();
    embedded::validate_value(default, node, path, &mut found);
    if found.is_empty() {
        found = value_errors(&path.to_string(), default, None, node, budget);
    }
    errors.extend(found);
}
