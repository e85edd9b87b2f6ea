//! Hashes a bootstrap object so that the copy embedded in a binary and the stored copy have the
//! same hash.
//!
//! The hash excludes fields that affect neither the meaning of stored data nor how controllers read
//! the spec:
//!
//! - `metadata` and `status`, which the server and its controllers fill in. Ferroplane also sets
//!   `bootstrap.kcp.io/create-only` on objects where Go kcp does not. The manifest records the name
//!   separately.
//! - Descriptions of schemas and printer columns, which differ between Ferroplane and Go kcp.
//! - Spec fields that are set by defaulting or by controllers ([`is_defaulted`]).

use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

/// The maximum schema depth at which descriptions are removed. The JSON parser also stops at 128
/// levels.
const DEPTH_MAX: u32 = 128;

/// Returns `sha256:<hex>` of an object's relevant fields, encoded as compact JSON with sorted keys.
pub fn hash(object: &Map<String, Value>) -> String {
    let text = Value::Object(canonical(object)).to_string();
    format!("sha256:{}", hex::encode(Sha256::digest(text)))
}

fn canonical(object: &Map<String, Value>) -> Map<String, Value> {
    let mut out = object.clone();
    out.retain(|key, _| key != "metadata" && key != "status");
    let kind = out.get("kind").and_then(Value::as_str).unwrap_or_default().to_owned();
    let Some(Value::Object(spec)) = out.get_mut("spec") else { return out };
    spec.retain(|field, value| !is_defaulted(&kind, field, value));
    if let Some(Value::Array(versions)) = spec.get_mut("versions") {
        versions.iter_mut().for_each(strip_version_descriptions);
    }
    if *spec == Map::new() {
        out.remove("spec");
    }
    out
}

/// Returns whether the server would set this `spec` field to `value` if it were unset.
fn is_defaulted(kind: &str, field: &str, value: &Value) -> bool {
    match (kind, field) {
        ("APIExport", "identity") | ("Namespace", "finalizers") => true,
        ("APIResourceSchema", "nameValidation") => value == "DNS1123Subdomain",
        ("LogicalCluster", "directlyDeletable") => value == false,
        _ => false,
    }
}

/// Removes the descriptions from one version of a CRD or APIResourceSchema. An APIResourceSchema
/// has no `openAPIV3Schema` wrapper around its schema.
fn strip_version_descriptions(version: &mut Value) {
    if let Some(Value::Array(columns)) = version.get_mut("additionalPrinterColumns") {
        columns.iter_mut().filter_map(Value::as_object_mut).for_each(|column| {
            column.remove("description");
        });
    }
    let Some(schema) = version.get_mut("schema") else { return };
    match schema.get_mut("openAPIV3Schema") {
        Some(inner) => strip_schema_descriptions(inner, DEPTH_MAX),
        None => strip_schema_descriptions(schema, DEPTH_MAX),
    }
}

/// Removes the `description` keyword recursively. A property or a key in a default value with that
/// name is kept.
fn strip_schema_descriptions(schema: &mut Value, depth: u32) {
    let Some(schema) = schema.as_object_mut().filter(|_| depth > 0) else { return };
    schema.remove("description");
    for (key, value) in schema {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => {
                properties.values_mut().for_each(|s| strip_schema_descriptions(s, depth - 1));
            }
            ("items" | "additionalProperties" | "not", inner) => {
                strip_schema_descriptions(inner, depth - 1)
            }
            ("allOf" | "anyOf" | "oneOf", Value::Array(all)) => {
                all.iter_mut().for_each(|s| strip_schema_descriptions(s, depth - 1));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn check(a: Value, b: Value, same: bool) {
        let hash_of = |value: &Value| hash(value.as_object().expect("an object"));
        assert_eq!(hash_of(&a) == hash_of(&b), same, "{a} {b}");
    }

    fn schema(schema: Value) -> Value {
        json!({"kind": "APIResourceSchema", "spec": {"versions": [{"name": "v1", "schema": schema}]}})
    }

    #[test]
    fn canonical_form_and_hash_are_stable() {
        let object = json!({"kind": "ClusterRole", "apiVersion": "v1", "rules": [{"b": 1, "a": "ü"}],
            "metadata": {"name": "x"}, "status": {}});
        let object = object.as_object().expect("an object");
        assert_eq!(
            Value::Object(canonical(object)).to_string(),
            r#"{"apiVersion":"v1","kind":"ClusterRole","rules":[{"a":"ü","b":1}]}"#
        );
        expect_test::expect![
            "sha256:2ceedb0c4755f401ba2efba83bd1ec7f2f4513c44012011c7e783b115819b828"
        ]
        .assert_eq(&hash(object));
    }

    #[test]
    fn ignores_defaulted_fields() {
        let with = |kind: &str, spec: Value| json!({"kind": kind, "spec": spec});
        check(
            with("Namespace", json!({"finalizers": ["kubernetes"]})),
            json!({"kind": "Namespace"}),
            true,
        );
        check(
            with("Other", json!({"finalizers": ["kubernetes"]})),
            json!({"kind": "Other"}),
            false,
        );
        check(with("APIExport", json!({"identity": {"a": 1}})), with("APIExport", json!({})), true);
        let lc = |deletable: bool| with("LogicalCluster", json!({"directlyDeletable": deletable}));
        check(lc(false), with("LogicalCluster", json!({})), true);
        check(lc(true), with("LogicalCluster", json!({})), false);
    }

    #[test]
    fn ignores_only_description_keywords() {
        let schema_with = |name: &str, value: Value| {
            schema(json!({"properties": {"a": {"items": {name: value, "type": "object"}}}}))
        };
        check(schema_with("description", json!("x")), schema_with("description", json!("y")), true);
        check(
            schema_with("default", json!({"description": "x"})),
            schema_with("default", json!({"description": "y"})),
            false,
        );
        let property =
            |kind: &str| schema_with("properties", json!({"description": {"type": kind}}));
        check(property("string"), property("integer"), false);
        check(schema_with("maxItems", json!(1)), schema_with("maxItems", json!(2)), false);
        let crd = |text: &str| {
            json!({"spec": {"versions": [{
                "additionalPrinterColumns": [{"name": "A", "description": text}],
                "schema": {"openAPIV3Schema": {"description": text, "anyOf": [{"description": text}]}},
            }]}})
        };
        check(crd("x"), crd("y"), true);
    }
}
