//! Enforces `x-kubernetes-list-type`: sets must have unique items, and map lists must have unique
//! keys (`apiserver/schema/listtype/validation.go`).

use std::collections::HashMap;

use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use crate::structural::node::{ListType, Node};

pub fn validate_object(
    object: &Object,
    node: &Node,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    if let Some(child) = node.additional.schema() {
        for (key, value) in object {
            validate(value, child, &path.key(key), errors);
        }
    }
    if node.properties.is_empty() {
        return;
    }
    for (key, value) in object {
        if let Some(child) = node.property(key) {
            validate(value, child, &path.child(key), errors);
        }
    }
}

pub fn validate(value: &Value, node: &Node, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    match value {
        Value::Object(map) => validate_object(map, node, path, errors),
        Value::Array(list) => {
            match &node.list {
                ListType::Atomic => {}
                ListType::Set => validate_set(list, path, errors),
                ListType::Map(keys) => validate_map_list(list, keys, path, errors),
            }
            if let Some(items) = &node.items {
                for (i, item) in list.iter().enumerate() {
                    validate(item, items, &path.index(i), errors);
                }
            }
        }
        _ => {}
    }
}

fn validate_set(list: &[Value], path: &Path<'_>, errors: &mut Vec<FieldError>) {
    for index in duplicate_indices(list.iter().map(Value::to_string)) {
        errors.push(FieldError::duplicate(path.index(index), list[index].clone()));
    }
}

fn validate_map_list(
    list: &[Value],
    keys: &[Box<str>],
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    if let Some(index) = list.iter().position(|item| !item.is_null() && !item.is_object()) {
        let detail = "must be an object for an array of list-type map";
        errors.push(FieldError::invalid(path.index(index), list[index].clone(), detail));
        return;
    }
    if list.len() < 2 {
        return;
    }
    let item_keys: Vec<Value> = list.iter().map(|item| Value::Object(key_of(item, keys))).collect();
    for index in duplicate_indices(item_keys.iter().map(Value::to_string)) {
        errors.push(FieldError::duplicate(path.index(index), item_keys[index].clone()));
    }
}

/// Returns the key fields that are present in `item`.
pub fn key_of(item: &Value, keys: &[Box<str>]) -> Object {
    let member = |key: &str| item.get(key).map(|value| (key.to_owned(), value.clone()));
    keys.iter().filter_map(|key| member(key)).collect()
}

/// Returns the index of the second occurrence of each duplicated value.
fn duplicate_indices(values: impl ExactSizeIterator<Item = String>) -> Vec<usize> {
    if values.len() < 2 {
        return Vec::new();
    }
    let mut seen: HashMap<String, usize> = HashMap::with_capacity(values.len());
    let mut out = Vec::new();
    for (index, text) in values.enumerate() {
        let n = seen.entry(text).or_default();
        *n += 1;
        if *n == 2 {
            out.push(index);
        }
    }
    out
}
