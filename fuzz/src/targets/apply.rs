//! Server-side apply: managed fields, and applies and updates under any schema.

use fp_apply::updater::Kind;
use fp_apply::{ConvertError, FieldManager, Managed, Set};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::merge::Schema;
use serde_json::json;

use super::input::{object, parts, text};
use crate::{Shape, Target, seeds};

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

/// The list of `metadata.managedFields`.
pub const MANAGED_FIELDS: Target = Target {
    name: "managed_fields",
    shape: Shape::Json,
    words: WORDS,
    seeds: || {
        let steps = seeds::lines(STEPS, 5).into_iter();
        let lists = steps.map(|step| step["live"]["metadata"]["managedFields"].clone());
        let lists = lists.filter(Value::is_array).map(|list| json!({ "list": list }));
        let deep = (0..1_500).fold(json!({}), |below, _| json!({"f:a": below}));
        let deep = json!({"list": [{"manager": "m", "operation": "Apply", "apiVersion": "v1",
            "fieldsType": "FieldsV1", "fieldsV1": deep}]});
        seeds::encoded(lists.chain([deep]))
    },
    check: |input| {
        let Some(parts) = parts(input) else { return };
        let Some(Value::Array(list)) = parts.get("list") else { return };
        for fields in list.iter().filter_map(|entry| entry.get("fieldsV1")) {
            let Ok(set) = Set::from_value(fields) else { continue };
            let again = Set::from_value(&set.to_value()).expect("what is written is read");
            assert_eq!(again, set);
            assert!(set.is_subset(&again) && set.clone().difference(&again).is_empty());
        }
        let Ok(managed) = Managed::decode(list) else { return };
        let mut object = Object::new();
        managed.encode_into(&mut object);
        let written = object.remove_at(&["metadata", "managedFields"]);
        let written = written.as_ref().and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let _ = Managed::decode(written).expect("what is written is read");
    },
};

/// One write of one manager, as an apply and as an update.
pub const APPLY: Target = Target {
    name: "apply",
    shape: Shape::Json,
    words: WORDS,
    seeds: || {
        let kinds = seeds::file("tests/tools/applyoracle/schemas.json");
        let seed = |step: Value| {
            let kind = step["kind"].as_str()?;
            let schema = &kinds[kind]["versions"][step["version"].as_str()?];
            Some(json!({"schema": schema, "live": step["live"], "object": step["object"],
                "manager": step["manager"], "force": step["force"]}))
        };
        seeds::encoded(seeds::lines(STEPS, 5).into_iter().filter_map(seed))
    },
    check: |input| {
        let Some(parts) = parts(input) else { return };
        let (Some(live), Some(config)) = (object(&parts, "live"), object(&parts, "object")) else {
            return;
        };
        let component = |name: &str| fp_builtin::merge::component(name);
        let schema = match parts.get("schema") {
            None | Some(Value::Null) => Schema::deduced(),
            Some(schema) if fp_schema::structural::Structural::compile(schema).is_err() => return,
            Some(schema) => Schema::custom(schema, &component),
        };
        let api_version = config.api_version().to_owned();
        // The server takes no body without a version, and stores no metadata but objects.
        let has_metadata = |object: &Object| object.get("metadata").is_none_or(Value::is_object);
        if api_version.is_empty() || !has_metadata(&live) || !has_metadata(&config) {
            return;
        }
        let empty = json!({"apiVersion": api_version, "kind": text(&config, "kind")});
        let empty = empty.as_object().cloned().unwrap_or_default();
        let field_manager = FieldManager {
            kind: Kind {
                api_version: &api_version,
                schema: &|version| (version == api_version).then_some(&schema),
                convert: &|_, to| Err(ConvertError(to.into())),
                reset: &[],
            },
            kind_name: text(&config, "kind"),
            subresource: "",
            empty: &|| empty.clone(),
            now: NOW,
        };
        let manager = text(&parts, "manager");
        field_manager.update(&live, &mut config.clone(), manager);
        let force = parts.get("force") == Some(&Value::Bool(true));
        let Ok(once) = field_manager.apply(&live, &config, manager, force) else { return };
        // An apply of nothing can leave an object without managers, which from then on is one that
        // was there before there were any.
        if once.at(&["metadata", "managedFields"]).is_none() {
            return;
        }
        let twice = field_manager.apply(&once, &config, manager, force);
        let twice = twice.unwrap_or_else(|why| panic!("an apply is refused when repeated: {why}"));
        assert!(twice == once, "again {}\nafter {}", Value::from(twice), Value::from(once));
    },
};
