//! Handles `apiVersion`, `kind` and `metadata` in custom resources (`apiserver/schema/objectmeta`).
//!
//! Metadata is coerced to Kubernetes' `ObjectMeta`, both at the root and in embedded resources.
//! Embedded resources are also validated here.

use fp_go::time::{self, Layout};
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names, object_meta};

use super::node::Node;

/// The type of an `ObjectMeta` field.
enum MetaType {
    String,
    Int,
    Bool,
    Time,
    StringMap,
    StringList,
    List(&'static str, &'static [(&'static str, MetaType)]),
    Any,
}

const OBJECT_META: &[(&str, MetaType)] = &[
    ("name", MetaType::String),
    ("generateName", MetaType::String),
    ("namespace", MetaType::String),
    ("selfLink", MetaType::String),
    ("uid", MetaType::String),
    ("resourceVersion", MetaType::String),
    ("generation", MetaType::Int),
    ("creationTimestamp", MetaType::Time),
    ("deletionTimestamp", MetaType::Time),
    ("deletionGracePeriodSeconds", MetaType::Int),
    ("labels", MetaType::StringMap),
    ("annotations", MetaType::StringMap),
    ("ownerReferences", MetaType::List("OwnerReference", OWNER_REFERENCE)),
    ("finalizers", MetaType::StringList),
    ("managedFields", MetaType::List("ManagedFieldsEntry", MANAGED_FIELDS)),
];

const OWNER_REFERENCE: &[(&str, MetaType)] = &[
    ("apiVersion", MetaType::String),
    ("kind", MetaType::String),
    ("name", MetaType::String),
    ("uid", MetaType::String),
    ("controller", MetaType::Bool),
    ("blockOwnerDeletion", MetaType::Bool),
];

const MANAGED_FIELDS: &[(&str, MetaType)] = &[
    ("manager", MetaType::String),
    ("operation", MetaType::String),
    ("apiVersion", MetaType::String),
    ("time", MetaType::Time),
    ("fieldsType", MetaType::String),
    ("fieldsV1", MetaType::Any),
    ("subresource", MetaType::String),
];

/// Coerces the root's metadata. Returns the paths of unknown members if `report` is set. Error
/// messages match Go's.
pub fn coerce_root(
    object: &mut Object,
    report: bool,
    drop_invalid: bool,
) -> Result<Vec<String>, String> {
    let mut decoder = Decoder { report, drop_invalid, unknown: Vec::new() };
    for key in ["apiVersion", "kind"] {
        if let Some(value) = object.get(key).filter(|v| !v.is_string()) {
            return Err(format!(
                ".{key} accessor error: {value} is of the type {}, expected string",
                go_type(value)
            ));
        }
    }
    decoder.metadata(object, &Path::Root)?;
    Ok(decoder.unknown)
}

/// Coerces the metadata of all embedded resources in `object`.
pub fn coerce(
    object: &mut Object,
    root: &Node,
    report: bool,
    drop_invalid: bool,
) -> Result<Vec<String>, FieldError> {
    let mut decoder = Decoder { report, drop_invalid, unknown: Vec::new() };
    decoder.object(object, root, false, &Path::Root)?;
    decoder.unknown.sort();
    Ok(decoder.unknown)
}

/// Like [`coerce`], but `value` may itself be an embedded resource. Drops invalid fields.
pub fn coerce_value(value: &mut Value, node: &Node) -> Result<(), FieldError> {
    let mut decoder = Decoder { report: false, drop_invalid: true, unknown: Vec::new() };
    decoder.value(value, node, &Path::Root)
}

struct Decoder {
    report: bool,
    drop_invalid: bool,
    unknown: Vec<String>,
}

impl Decoder {
    fn value(&mut self, value: &mut Value, node: &Node, path: &Path<'_>) -> Result<(), FieldError> {
        match value {
            Value::Object(map) => self.object(map, node, node.embedded, path),
            Value::Array(list) => {
                let Some(items) = &node.items else { return Ok(()) };
                list.iter_mut()
                    .enumerate()
                    .try_for_each(|(i, v)| self.value(v, items, &path.index(i)))
            }
            _ => Ok(()),
        }
    }

    fn object(
        &mut self,
        map: &mut Object,
        node: &Node,
        embedded: bool,
        path: &Path<'_>,
    ) -> Result<(), FieldError> {
        if embedded {
            for key in ["apiVersion", "kind"] {
                let Some(value) = map.get(key).filter(|v| !v.is_string()) else { continue };
                if !self.drop_invalid {
                    return Err(FieldError::invalid(
                        path.child(key),
                        value.clone(),
                        "must be a string",
                    ));
                }
                map.remove(key);
            }
            let original = map.get("metadata").cloned();
            self.metadata(map, path).map_err(|detail| {
                FieldError::invalid(path.child("metadata"), original.unwrap_or_default(), detail)
            })?;
        }
        for (key, value) in map {
            if let Some(child) = node.property(key) {
                self.value(value, child, &path.child(key))?;
            } else if let Some(child) = node.additional.schema() {
                self.value(value, child, &path.key(key))?;
            }
        }
        Ok(())
    }

    fn metadata(&mut self, map: &mut Object, path: &Path<'_>) -> Result<(), String> {
        let Some(metadata) = map.get_mut("metadata") else { return Ok(()) };
        let child_path = path.child("metadata");
        if metadata.is_null() {
            *metadata = Value::Object(Object::new());
            return Ok(());
        }
        let Some(members) = metadata.as_object_mut() else {
            let detail = format!(
                "json: cannot unmarshal {} into Go value of type v1.ObjectMeta",
                fp_object::json::type_name(metadata)
            );
            return if self.drop_invalid { Ok(()) } else { Err(detail) };
        };
        self.members(members, OBJECT_META, "ObjectMeta", "", &child_path)
    }

    /// Type-checks the members of a struct. Removes unknown members, and empty ones that Go would
    /// omit.
    fn members(
        &mut self,
        map: &mut Object,
        fields: &[(&str, MetaType)],
        struct_name: &str,
        go_prefix: &str,
        path: &Path<'_>,
    ) -> Result<(), String> {
        let keys: Vec<String> = map.keys().cloned().collect();
        for key in keys {
            let child_path = path.child(&key);
            let Some((_, kind)) = fields.iter().find(|(name, _)| *name == key) else {
                if self.report {
                    self.unknown.push(child_path.to_string());
                }
                map.remove(&key);
                continue;
            };
            let value = map.get_mut(&key).expect("the key is from the map");
            let go_path =
                if go_prefix.is_empty() { key.clone() } else { format!("{go_prefix}.{key}") };
            match self.member(value, kind, struct_name, &go_path, &child_path) {
                Ok(true) => {}
                Ok(false) => {
                    map.remove(&key);
                }
                Err(_) if self.drop_invalid => {
                    map.remove(&key);
                }
                Err(detail) => return Err(detail),
            }
        }
        Ok(())
    }

    /// Type-checks a member and returns whether to keep it.
    fn member(
        &mut self,
        value: &mut Value,
        kind: &MetaType,
        owner: &str,
        go_path: &str,
        path: &Path<'_>,
    ) -> Result<bool, String> {
        let type_error = |value: &Value, expected: &str| {
            Err(format!(
                "json: cannot unmarshal {} into Go struct field {owner}.{go_path} of type {expected}",
                fp_object::json::type_name(value)
            ))
        };
        if value.is_null() {
            return Ok(false);
        }
        match (kind, &mut *value) {
            (MetaType::Any, _) => Ok(true),
            (MetaType::String, Value::String(text)) => Ok(!text.is_empty()),
            (MetaType::String, other) => type_error(other, "string"),
            (MetaType::Int, other) => match other.as_i64() {
                Some(_) => Ok(true),
                None => type_error(other, "int64"),
            },
            (MetaType::Bool, Value::Bool(_)) => Ok(true),
            (MetaType::Bool, other) => type_error(other, "bool"),
            (MetaType::Time, Value::String(text)) => {
                time::parse_layout(Layout::Seconds, text).map(|_| true)
            }
            (MetaType::Time, other) => type_error(other, "string"),
            (MetaType::StringMap, Value::Object(map)) => {
                for item in map.values_mut() {
                    match item {
                        Value::String(_) => {}
                        Value::Null => *item = "".into(),
                        other => return type_error(other, "string"),
                    }
                }
                Ok(!map.is_empty())
            }
            (MetaType::StringMap, other) => type_error(other, "map[string]string"),
            (MetaType::StringList, Value::Array(list)) => {
                match list.iter().find(|item| !item.is_string()) {
                    Some(other) => type_error(other, "string"),
                    None => Ok(!list.is_empty()),
                }
            }
            (MetaType::StringList, other) => type_error(other, "[]string"),
            (MetaType::List(name, fields), Value::Array(list)) => {
                for (i, item) in list.iter_mut().enumerate() {
                    match item {
                        Value::Object(map) => {
                            self.members(map, fields, name, go_path, &path.index(i))?
                        }
                        other => return type_error(other, &format!("v1.{name}")),
                    }
                }
                Ok(!list.is_empty())
            }
            (MetaType::List(name, _), other) => type_error(other, &format!("[]v1.{name}")),
        }
    }
}

fn go_type(value: &Value) -> &'static str {
    if value.is_null() { "nil" } else { fp_go::type_of(value) }
}

/// Validates the embedded resources in `object`, but not the root's own metadata.
pub fn validate(object: &Object, root: &Node, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    for (key, value) in object {
        if let Some(child) = root.property(key) {
            validate_value(value, child, &path.child(key), errors);
        } else if let Some(child) = root.additional.schema() {
            validate_value(value, child, &path.key(key), errors);
        }
    }
}

pub fn validate_value(value: &Value, node: &Node, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    match value {
        Value::Object(map) => {
            if node.embedded {
                validate_resource(map, path, errors);
            }
            validate(map, node, path, errors);
        }
        Value::Array(list) => {
            let Some(items) = &node.items else { return };
            for (i, item) in list.iter().enumerate() {
                validate_value(item, items, &path.index(i), errors);
            }
        }
        _ => {}
    }
}

/// Validates the `apiVersion`, `kind` and `metadata` of an embedded resource or its default.
pub fn validate_resource(map: &Object, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    for key in ["apiVersion", "kind"] {
        let child_path = path.child(key);
        match map.get(key) {
            None => errors.push(FieldError::required(child_path, "")),
            Some(Value::String(text)) if text.is_empty() => {
                errors.push(FieldError::invalid(child_path, "", "must not be empty"));
            }
            Some(Value::String(text)) if key == "kind" => {
                let detail = names::dns1035_label_errors(&text.to_lowercase());
                if !detail.is_empty() {
                    let detail = format!(
                        "may have mixed case, but should otherwise match: {}",
                        detail.join(",")
                    );
                    errors.push(FieldError::invalid(child_path, text.as_str(), detail));
                }
            }
            Some(Value::String(text)) if text.matches('/').count() > 1 => {
                let detail = format!("unexpected GroupVersion string: {text}");
                errors.push(FieldError::invalid(child_path, text.as_str(), detail));
            }
            Some(Value::String(_)) => {}
            Some(other) => {
                errors.push(FieldError::invalid(child_path, other.clone(), "must be a string"))
            }
        }
    }
    let Some(metadata) = map.get("metadata") else { return };
    let mut decoded = Object::from_iter([("metadata".to_owned(), metadata.clone())]);
    let mut decoder = Decoder { report: false, drop_invalid: false, unknown: Vec::new() };
    match decoder.metadata(&mut decoded, path) {
        Err(detail) => {
            errors.push(FieldError::invalid(path.child("metadata"), metadata.clone(), detail));
        }
        Ok(()) => {
            // The name is optional, and the resource counts as namespaced if it has a namespace.
            if decoded.name().is_empty() {
                decoded.set_meta("name", "fakename");
            }
            let namespaced = !decoded.namespace().is_empty();
            let child_path = path.child("metadata");
            errors.extend(object_meta::validate(
                &decoded,
                namespaced,
                names::validate_path_segment_name,
                child_path,
            ));
        }
    }
}
