//! Functions shared by the strategies, for validating metadata, restoring old fields and accessing
//! values.

use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::names::NameFn;
use fp_object::{Object, Value, object_meta};
use fp_schema::Subresource;

/// Validates an object's metadata like `ValidateObjectMeta`.
pub fn validate_meta(object: &Object, namespaced: bool, name: NameFn) -> Vec<FieldError> {
    object_meta::validate(object, namespaced, name, Path::Root.child("metadata"))
}

/// Validates a metadata update like `ValidateObjectMetaUpdate`.
pub fn validate_meta_update(object: &Object, old: &Object) -> Vec<FieldError> {
    object_meta::validate_update(object, old, Path::Root.child("metadata"))
}

pub fn noop(_object: &mut Object) {}

pub fn noop_update(_object: &mut Object, _old: &Object, _sub: Subresource) {}

pub fn validate_meta_update_only(
    object: &Object,
    old: &Object,
    _sub: Subresource,
) -> Vec<FieldError> {
    validate_meta_update(object, old)
}

pub fn no_field_value(_object: &Object, _label: &str) -> String {
    String::new()
}

/// Resets `member` to its value in `old`.
pub fn restore(object: &mut Object, old: &Object, field: &str) {
    match old.get(field) {
        Some(value) => drop(object.insert(field.to_owned(), value.clone())),
        None => drop(object.remove(field)),
    }
}

/// Increments the generation if `member` has changed.
pub fn bump_generation(object: &mut Object, old: &Object, field: &str) {
    if object.get(field) != old.get(field) {
        object.set_meta("generation", old.generation() + 1);
    }
}

/// Returns the string at `path`, or an empty string if there is none.
pub fn text<'a>(object: &'a Object, path: &[&str]) -> &'a str {
    object.text(path).unwrap_or("")
}

/// Returns the list at `path`, or an empty slice if there is none.
pub fn list<'a>(object: &'a Object, path: &[&str]) -> &'a [Value] {
    object.at(path).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Iterates over the entries of the map at `path`.
pub fn entries<'a>(
    object: &'a Object,
    path: &[&str],
) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    object.at(path).and_then(Value::as_object).into_iter().flatten()
}

/// Returns the value at `key` if it is an object.
pub fn object_mut<'a>(map: &'a mut Object, key: &str) -> Option<&'a mut Object> {
    map.get_mut(key)?.as_object_mut()
}

/// Iterates over the objects in the list at `key`.
pub fn objects_mut<'a>(map: &'a mut Object, key: &str) -> impl Iterator<Item = &'a mut Object> {
    let list = map.get_mut(key).and_then(Value::as_array_mut);
    list.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Sets `key` if it is missing, null or an empty string.
pub fn set_default(map: &mut Object, key: &str, value: impl Into<Value>) {
    let is_set = map.get(key).is_some_and(|v| !v.is_null() && v.as_str() != Some(""));
    if !is_set {
        map.insert(key.to_owned(), value.into());
    }
}

/// Returns the decoded length of a base64 string.
pub fn base64_decoded_len(text: &str) -> usize {
    let padding = text.bytes().rev().take_while(|b| *b == b'=').count();
    (text.len() / 4 * 3).saturating_sub(padding)
}
