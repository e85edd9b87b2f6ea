//! Fuzzes structural schemas and CRDs.

use fp_base::Segment;
use fp_object::{Object, Value, proto};
use fp_schema::structural::Structural;
use fp_schema::{Origin, Subresource, crd, from_crd};
use serde_json::json;

use super::input::{object_arg, parse_args};
use crate::{FuzzTarget, InputFormat, seeds};

/// Schema keywords and typical values for them.
const WORDS: &[&str] = &[
    "type",
    "object",
    "array",
    "string",
    "integer",
    "number",
    "boolean",
    "properties",
    "items",
    "required",
    "additionalProperties",
    "default",
    "nullable",
    "enum",
    "format",
    "date-time",
    "int32",
    "byte",
    "pattern",
    "^(a*)*$",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "multipleOf",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "uniqueItems",
    "minProperties",
    "maxProperties",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "x-kubernetes-list-type",
    "map",
    "set",
    "atomic",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-map-type",
    "x-kubernetes-preserve-unknown-fields",
    "x-kubernetes-embedded-resource",
    "x-kubernetes-int-or-string",
    "x-kubernetes-validations",
    "rule",
    "message",
    "messageExpression",
    "self == oldSelf",
    "self.all(x, x > 0)",
    "optionalOldSelf",
    "fieldPath",
    ".spec.a",
    "schema",
    "value",
    "old",
    "metadata",
    "name",
    "apiVersion",
    "kind",
    "spec",
    "status",
    "openAPIV3Schema",
    "$ref",
    "versions",
    "served",
    "storage",
    "names",
    "conversion",
    "Webhook",
    "additionalPrinterColumns",
    "jsonPath",
    "selectableFields",
    "subresources",
    "scale",
    "specReplicasPath",
];

/// Compiles `schema`, then prunes, defaults and validates `value`, both as a create and as an
/// update of `old`. Pruning and defaulting must be idempotent.
pub const SCHEMA: FuzzTarget = FuzzTarget {
    name: "schema",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        let mut out = Vec::new();
        for file in ["rules", "rules-libraries"] {
            let lines = seeds::json_lines(&format!("tests/oracle/cel/{file}.jsonl"), 1);
            let base = &lines[0];
            for line in lines[1..].iter().step_by(40) {
                let mut seed = base.clone();
                seed["schema"]["x-kubernetes-validations"] = json!([{"rule": line["rule"]}]);
                out.push(seed);
            }
        }
        let seed_from_crd = |crd: Object| {
            let schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone();
            json!({"schema": schema, "value": {"spec": {"a": 1}, "metadata": {"name": "x"}}})
        };
        out.extend(seeds::crds().into_iter().map(seed_from_crd));
        let deep = (0..150).fold(json!({"type": "object"}), |inner, _| {
            json!({"type": "object", "properties": {"a": inner}, "additionalProperties": false})
        });
        let value = (0..150).fold(json!({}), |inner, _| json!({"a": inner}));
        out.push(json!({"schema": deep, "value": value, "old": value}));
        let int_or_string_set = json!({"type": "array", "uniqueItems": true, "x-kubernetes-list-type": "set",
            "items": {"anyOf": [{"type": "integer"}, {"type": "string"}], "x-kubernetes-int-or-string": true}});
        out.push(json!({"schema": {"type": "object", "properties": {"l": int_or_string_set}},
            "value": {"l": (0..2_000).collect::<Vec<_>>()}, "old": {"l": [1, "a"]}}));
        seeds::encode(out)
    },
    check: |input| {
        let Some(args) = parse_args(input) else { return };
        let Some(schema) = args.get("schema") else { return };
        let schema = Structural::for_serving(std::sync::Arc::new(schema.clone()));
        if schema.ensure_compiled().is_err() {
            return;
        }
        let _ = schema.patch_schema();
        let Some(mut value) = object_arg(&args, "value") else { return };
        if schema.decode(&mut value, true, false).is_err() {
            let _ = schema.decode(&mut value, true, true);
        }
        let mut again = value.clone();
        let _ = schema.decode(&mut again, true, true);
        assert!(
            again == value,
            "pruned twice: {}\npruned once: {}",
            Value::from(again),
            Value::from(value)
        );
        if schema.apply_defaults(&mut value).is_err() {
            return;
        }
        again = value.clone();
        if schema.apply_defaults(&mut again).is_err() {
            return;
        }
        assert!(
            again == value,
            "defaulted twice: {}\ndefaulted once: {}",
            Value::from(again),
            Value::from(value)
        );
        let _ = schema.validate(&value, None, &mut Vec::new());
        if let Some(old) = object_arg(&args, "old") {
            let _ = schema.validate(&value, Some(&old), &mut Vec::new());
            let _ = schema.validate_status(&value, Some(&old), &mut Vec::new());
        }
        let _ = schema.validate(&value, Some(&again), &mut Vec::new());
    },
};

/// Runs a CRD through the server's steps: decoding, defaulting, validation, storage and serving.
pub const CRD: FuzzTarget = FuzzTarget {
    name: "crd",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || seeds::encode(seeds::crds().into_iter().map(Value::from)),
    check: |input| {
        let Some(sent) = parse_args(input) else { return };
        let (group, resource) = ("apiextensions.k8s.io", "customresourcedefinitions");
        let info = fp_builtin::resource(group, resource).expect("CRDs are built in");
        let (Some(message), Some(strategy)) = (info.proto, info.strategy) else { return };
        let Ok(mut object) = proto::conform(message, &sent, &mut Vec::new()) else { return };
        // The server has already validated these two fields at this point.
        object.insert("apiVersion".into(), "apiextensions.k8s.io/v1".into());
        object.insert("kind".into(), "CustomResourceDefinition".into());
        (strategy.default)(&mut object);
        let before = object.clone();
        (strategy.prepare_create)(&mut object);
        let errors = (strategy.validate)(&object);
        (strategy.prepare_update)(&mut object, &before, Subresource::Main);
        let _ = (strategy.validate_update)(&object, &before, Subresource::Main);
        if crd::size_limit_error(&object).is_some() {
            return;
        }
        let served =
            from_crd(&object, Segment::CustomResources, Origin::System { name: "x".into() });
        if !errors.is_empty() {
            return;
        }
        let served = served.unwrap_or_else(|error| panic!("cannot serve a valid CRD: {error}"));
        let bytes = fp_builtin::crd::encode_stored(&object).expect("encode a valid CRD");
        let stored = fp_builtin::crd::decode_stored(&bytes).expect("decode the stored CRD");
        assert!(
            stored == object,
            "stored: {}\noriginal: {}",
            Value::from(stored),
            Value::from(object)
        );
        for version in &served.versions {
            let mut value = object.clone();
            if let Some(schema) = &version.schema {
                if schema.apply_defaults(&mut value).is_err() {
                    return;
                }
                let _ = schema.validate(&value, None, &mut Vec::new());
            }
        }
    },
};
