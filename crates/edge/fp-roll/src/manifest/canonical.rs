//! The hash of a bootstrap object: the same whether it is taken from a program or from a store.
//!
//! Left out of it is what changes neither the meaning of stored bytes nor what a controller reads
//! of a specification:
//!
//! - `metadata` and `status`: the server and its controllers fill them in, and ours say
//!   `bootstrap.kcp.io/create-only` where a Go kcp's do not. The name is beside the hash;
//! - the descriptions in schemas and of columns, which ours do not have;
//! - what defaulting and controllers put into a specification ([`is_filled_in`]).

use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

/// How deep a schema is looked into for descriptions; deeper ones stay. Parsing ends at 128 levels.
const DEPTH_MAX: u32 = 128;

/// `sha256:<hex>` of what matters of an object, as JSON with sorted keys and without spaces.
pub fn hash(object: &Map<String, Value>) -> String {
    let text = Value::Object(canonical(object)).to_string();
    format!("sha256:{}", hex::encode(Sha256::digest(text)))
}

fn canonical(object: &Map<String, Value>) -> Map<String, Value> {
    let mut out = object.clone();
    out.retain(|key, _| key != "metadata" && key != "status");
    let kind = out.get("kind").and_then(Value::as_str).unwrap_or_default().to_owned();
    let Some(Value::Object(spec)) = out.get_mut("spec") else { return out };
    spec.retain(|field, value| !is_filled_in(&kind, field, value));
    if let Some(Value::Array(versions)) = spec.get_mut("versions") {
        versions.iter_mut().for_each(without_descriptions);
    }
    if *spec == Map::new() {
        out.remove("spec");
    }
    out
}

/// Whether a server fills a field of `spec` in with that value where nobody has set it.
fn is_filled_in(kind: &str, field: &str, value: &Value) -> bool {
    match (kind, field) {
        ("APIExport", "identity") | ("Namespace", "finalizers") => true,
        ("APIResourceSchema", "nameValidation") => value == "DNS1123Subdomain",
        ("LogicalCluster", "directlyDeletable") => value == false,
        _ => false,
    }
}

/// A version of a CRD or of an APIResourceSchema, whose schema stands one level higher.
fn without_descriptions(version: &mut Value) {
    if let Some(Value::Array(columns)) = version.get_mut("additionalPrinterColumns") {
        columns.iter_mut().filter_map(Value::as_object_mut).for_each(|column| {
            column.remove("description");
        });
    }
    let Some(schema) = version.get_mut("schema") else { return };
    match schema.get_mut("openAPIV3Schema") {
        Some(inner) => describe_nothing(inner, DEPTH_MAX),
        None => describe_nothing(schema, DEPTH_MAX),
    }
}

/// Descriptions stand in schemas only: a property or a default of that name stays.
fn describe_nothing(schema: &mut Value, depth: u32) {
    let Some(schema) = schema.as_object_mut().filter(|_| depth > 0) else { return };
    schema.remove("description");
    for (key, value) in schema {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => {
                properties.values_mut().for_each(|s| describe_nothing(s, depth - 1));
            }
            ("items" | "additionalProperties" | "not", inner) => describe_nothing(inner, depth - 1),
            ("allOf" | "anyOf" | "oneOf", Value::Array(all)) => {
                all.iter_mut().for_each(|s| describe_nothing(s, depth - 1));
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
        let of = |value: &Value| hash(value.as_object().expect("an object"));
        assert_eq!(of(&a) == of(&b), same, "{a} {b}");
    }

    fn schema(schema: Value) -> Value {
        json!({"kind": "APIResourceSchema", "spec": {"versions": [{"name": "v1", "schema": schema}]}})
    }

    #[test]
    fn text_and_digest_are_fixed() {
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
    fn what_a_server_fills_in_does_not_count() {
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
    fn descriptions_do_not_count_where_they_describe() {
        let of = |name: &str, value: Value| {
            schema(json!({"properties": {"a": {"items": {name: value, "type": "object"}}}}))
        };
        check(of("description", json!("x")), of("description", json!("y")), true);
        check(
            of("default", json!({"description": "x"})),
            of("default", json!({"description": "y"})),
            false,
        );
        let property = |kind: &str| of("properties", json!({"description": {"type": kind}}));
        check(property("string"), property("integer"), false);
        check(of("maxItems", json!(1)), of("maxItems", json!(2)), false);
        let crd = |text: &str| {
            json!({"spec": {"versions": [{
                "additionalPrinterColumns": [{"name": "A", "description": text}],
                "schema": {"openAPIV3Schema": {"description": text, "anyOf": [{"description": text}]}},
            }]}})
        };
        check(crd("x"), crd("y"), true);
    }
}
