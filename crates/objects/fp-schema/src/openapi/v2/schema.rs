//! Converts schemas to OpenAPI v2, dropping anything that v2 cannot express
//! (`apiextensions/pkg/controller/openapi/v2/conversion.go`).

use fp_object::{Object, Value};

use crate::openapi::names::PREFIX;
use crate::openapi::schema as v3;
use crate::{ResourceInfo, VersionInfo};

/// The prefix of definition references.
const DEFINITIONS: &str = "#/definitions/";

const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
const EMBEDDED: &str = "x-kubernetes-embedded-resource";

/// Adds the components of a custom resource.
pub fn insert(
    info: &ResourceInfo,
    version: &VersionInfo,
    crd_schema: Option<&Value>,
    into: &mut Object,
) {
    // Publish a schema that preserves unknown fields without any properties. Otherwise clients
    // would reject the unknown fields.
    let closed = crd_schema.filter(|schema| !is_true(schema, PRESERVE));
    let mut published = closed.cloned();
    if let Some(schema) = &mut published {
        strip_unsupported(schema);
    }
    v3::insert(info, version, published.as_ref(), into);
}

/// Recursively removes the constructs that older clients cannot handle.
fn strip_unsupported(schema: &mut Value) {
    let Some(object) = schema.as_object_mut() else { return };
    for junctor in ["allOf", "anyOf", "oneOf", "not"] {
        object.remove(junctor);
    }
    let preserves = object.get(PRESERVE) == Some(&Value::Bool(true));
    let nullable = object.get("nullable") == Some(&Value::Bool(true));
    if nullable {
        object.remove("nullable");
        object.remove("type");
    }
    if nullable || preserves {
        object.remove("items");
        object.remove("properties");
    }
    let kind = object.get("type").and_then(Value::as_str).unwrap_or("");
    let untyped = match kind {
        "array" => !object.contains_key("items"),
        "object" => preserves,
        _ => false,
    };
    if untyped {
        object.remove("type");
    }
    drop_nullable_from_required(object);
    for key in ["items", "additionalProperties"] {
        if let Some(child) = object.get_mut(key) {
            strip_unsupported(child);
        }
    }
    if let Some(Value::Object(properties)) = object.get_mut("properties") {
        properties.values_mut().for_each(strip_unsupported);
    }
}

/// Makes nullable members optional.
fn drop_nullable_from_required(object: &mut Object) {
    if object.get("additionalProperties").is_some_and(|child| is_true(child, "nullable")) {
        object.remove("required");
    }
    let Some(Value::Array(mut required)) = object.remove("required") else { return };
    if let Some(Value::Object(properties)) = object.get("properties") {
        let nullable = |name: &Value| {
            let property = name.as_str().and_then(|name| properties.get(name));
            property.is_some_and(|property| is_true(property, "nullable"))
        };
        required.retain(|name| !nullable(name));
    }
    if !required.is_empty() {
        object.insert("required".into(), required.into());
    }
}

fn is_true(schema: &Value, key: &str) -> bool {
    schema.get(key) == Some(&Value::Bool(true))
}

/// Converts a v3 component to a v2 definition. Unwraps references and changes their prefix, drops
/// defaults, and replaces `oneOf` with the type that Go publishes in v2.
pub fn to_v2(schema: Value) -> Value {
    let Value::Object(mut object) = schema else { return schema };
    object.remove("default");
    if let Some(Value::Array(alternatives)) = object.remove("oneOf") {
        // Only quantities use `oneOf`.
        let first = alternatives.into_iter().next().unwrap_or_default();
        object.extend(first.as_object().cloned().unwrap_or_default());
    }
    // This `anyOf` was only added for v3.
    if object.get(INT_OR_STRING) == Some(&Value::Bool(true)) {
        object.remove("anyOf");
    }
    let preserves = object.get(PRESERVE) == Some(&Value::Bool(true));
    if preserves && object.get(EMBEDDED) == Some(&Value::Bool(true)) {
        object.remove("properties");
        if let Some(Value::Array(mut required)) = object.remove("required") {
            required.retain(|name| name != "kind" && name != "apiVersion");
            if !required.is_empty() {
                object.insert("required".into(), required.into());
            }
        }
    }
    if let Some(Value::Array(all)) = object.remove("allOf") {
        let only = all.into_iter().next().unwrap_or_default();
        object.extend(only.as_object().cloned().unwrap_or_default());
    }
    let target = object.get("$ref").and_then(Value::as_str).and_then(|r| r.strip_prefix(PREFIX));
    if let Some(target) = target {
        let target = format!("{DEFINITIONS}{target}");
        object.insert("$ref".into(), target.into());
    }
    for key in ["items", "additionalProperties"] {
        if let Some(child) = object.get_mut(key) {
            *child = to_v2(child.take());
        }
    }
    if let Some(Value::Object(properties)) = object.get_mut("properties") {
        properties.values_mut().for_each(|child| *child = to_v2(child.take()));
    }
    Value::Object(object)
}
