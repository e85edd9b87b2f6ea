//! Fuzzes server-side apply: managed fields, and applies and updates with arbitrary schemas.

use fp_apply::updater::Updater;
use fp_apply::{ConvertError, FieldManager, ManagedFields, Set};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::merge::Schema;
use serde_json::json;

use super::input::{object_arg, parse_args, str_arg};
use crate::{FuzzTarget, InputFormat, seeds};

const STEPS: &str = "tests/oracle/apply/steps.jsonl";
const NOW: &str = "2020-01-01T00:00:00Z";

const WORDS: &[&str] = &[
    "schema",
    "live",
    "object",
    "manager",
    "force",
    "apply",
    "metadata",
    "managedFields",
    "fieldsV1",
    "fieldsType",
    "FieldsV1",
    "operation",
    "Apply",
    "Update",
    "subresource",
    "status",
    "time",
    "apiVersion",
    "f:spec",
    "f:a",
    ".",
    "k:{\"name\":\"a\"}",
    "k:{\"uid\":1.5}",
    "v:1",
    "v:\"a\"",
    "i:0",
    "i:-1",
    "f:",
    "x:",
    "type",
    "object",
    "array",
    "properties",
    "items",
    "x-kubernetes-list-type",
    "map",
    "set",
    "atomic",
    "granular",
    "x-kubernetes-map-type",
    "x-kubernetes-list-map-keys",
    "additionalProperties",
    "x-kubernetes-preserve-unknown-fields",
    "spec",
    "name",
    "kubectl.kubernetes.io/last-applied-configuration",
    "annotations",
    "kubectl",
    "uid",
    "default",
];

/// Checks that `metadata.managedFields` can be decoded again after encoding.
pub const MANAGED_FIELDS: FuzzTarget = FuzzTarget {
    name: "managed_fields",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        let steps = seeds::json_lines(STEPS, 5).into_iter();
        let lists = steps.map(|step| step["live"]["metadata"]["managedFields"].clone());
        let lists = lists.filter(Value::is_array).map(|list| json!({ "list": list }));
        let deep = (0..1_500).fold(json!({}), |inner, _| json!({"f:a": inner}));
        let deep = json!({"list": [{"manager": "m", "operation": "Apply", "apiVersion": "v1",
            "fieldsType": "FieldsV1", "fieldsV1": deep}]});
        seeds::encode(lists.chain([deep]))
    },
    check: |input| {
        let Some(args) = parse_args(input) else { return };
        let Some(Value::Array(list)) = args.get("list") else { return };
        for fields in list.iter().filter_map(|entry| entry.get("fieldsV1")) {
            let Ok(set) = Set::from_value(fields) else { continue };
            let again = Set::from_value(&set.to_value()).expect("decode the encoded value");
            assert_eq!(again, set);
            assert!(set.is_subset(&again) && set.clone().difference(&again).is_empty());
        }
        let Ok(managed) = ManagedFields::decode(list) else { return };
        let mut object = Object::new();
        managed.encode_into(&mut object);
        let written = object.remove_at(&["metadata", "managedFields"]);
        let written = written.as_ref().and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let _ = ManagedFields::decode(written).expect("decode the encoded value");
    },
};

/// Runs one write as both an update and an apply, and checks that the apply is idempotent.
pub const APPLY: FuzzTarget = FuzzTarget {
    name: "apply",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        let kinds = seeds::json_file("tests/tools/applyoracle/schemas.json");
        let seed = |step: Value| {
            let kind = step["kind"].as_str()?;
            let schema = &kinds[kind]["versions"][step["version"].as_str()?];
            Some(json!({"schema": schema, "live": step["live"], "object": step["object"],
                "manager": step["manager"], "force": step["force"]}))
        };
        seeds::encode(seeds::json_lines(STEPS, 5).into_iter().filter_map(seed))
    },
    check: |input| {
        let Some(args) = parse_args(input) else { return };
        let (Some(live), Some(config)) = (object_arg(&args, "live"), object_arg(&args, "object"))
        else {
            return;
        };
        let component = |name: &str| fp_builtin::merge::component(name);
        let schema = match args.get("schema") {
            None | Some(Value::Null) => Schema::deduced(),
            Some(schema) if fp_schema::structural::Structural::compile(schema).is_err() => return,
            Some(schema) => Schema::custom(schema, &component),
        };
        let api_version = config.api_version().to_owned();
        // The server guarantees that apiVersion is set and that metadata is an object.
        let metadata_is_valid =
            |object: &Object| object.get("metadata").is_none_or(Value::is_object);
        if api_version.is_empty() || !metadata_is_valid(&live) || !metadata_is_valid(&config) {
            return;
        }
        let empty = json!({"apiVersion": api_version, "kind": str_arg(&config, "kind")});
        let empty = empty.as_object().cloned().unwrap_or_default();
        let field_manager = FieldManager {
            updater: Updater {
                api_version: &api_version,
                schema: &|version| (version == api_version).then_some(&schema),
                convert: &|_, to| Err(ConvertError(to.into())),
                reset: &[],
            },
            kind_name: str_arg(&config, "kind"),
            subresource: "",
            empty: &|| empty.clone(),
            now: NOW,
        };
        let manager = str_arg(&args, "manager");
        field_manager.update(&live, &mut config.clone(), manager);
        let force = args.get("force") == Some(&Value::Bool(true));
        let Ok(once) = field_manager.apply(&live, &config, manager, force) else { return };
        // An empty apply can leave an object without managers. The next apply then treats it as an
        // object that predates field management, so the results would differ.
        if once.at(&["metadata", "managedFields"]).is_none() {
            return;
        }
        let twice = field_manager.apply(&once, &config, manager, force);
        let twice = twice.unwrap_or_else(|error| panic!("repeating an apply failed: {error}"));
        assert!(
            twice == once,
            "second result: {}\nfirst result: {}",
            Value::from(twice),
            Value::from(once)
        );
    },
};
