//! Fuzzes JSON Patch, merge patch and strategic merge patch.

use fp_object::{Object, Value, json, patch, proto};
use fp_schema::structural::Structural;
use serde_json::json;

use super::input::{object_arg, parse_args, str_arg};
use crate::{FuzzTarget, InputFormat, seeds};

const WORDS: &[&str] = &[
    "object",
    "patch",
    "op",
    "path",
    "from",
    "value",
    "add",
    "remove",
    "replace",
    "move",
    "copy",
    "test",
    "/a",
    "/a/-",
    "/a/0",
    "/a/b~1c",
    "/b~0",
    "",
    "-",
    "a",
    "b",
    "metadata",
    "labels",
    "finalizers",
    "$patch",
    "delete",
    "merge",
    "$retainKeys",
    "$setElementOrder/a",
    "$deleteFromPrimitiveList/a",
    "name",
    "ownerReferences",
    "uid",
    "data",
    "rules",
];

fn seeds_for_patches(patches: &[Value]) -> Vec<Vec<u8>> {
    let plain = json!({"a": [1, {"b": 2}, "c"], "b": {"a": {"a": null}, "b/c": "x"}, "metadata": {"name": "n"}});
    let real = seeds::objects().into_iter().step_by(60).map(Value::from);
    let objects: Vec<Value> = [plain, seeds::deep(800)].into_iter().chain(real).collect();
    let mut at = 0..;
    let pairs = patches.iter().flat_map(|patch| {
        let object = at.next().map_or(&objects[0], |at| &objects[at % objects.len()]);
        [json!({"object": objects[0], "patch": patch}), json!({"object": object, "patch": patch})]
    });
    seeds::encode(pairs)
}

/// Returns the object to patch, the serialized patch and all arguments.
fn parse_input(bytes: &[u8]) -> Option<(Object, Vec<u8>, Object)> {
    let args = parse_args(bytes)?;
    let body = json::to_vec(args.get("patch")?);
    Some((object_arg(&args, "object")?, body, args))
}

/// Asserts that a patched object survives encoding and decoding, unless it exceeds the depth limit.
fn assert_round_trips(object: &Object) {
    let depth = json::depth(&Value::Object(object.clone()));
    let bytes = json::to_vec(object);
    assert!(depth > json::DEPTH_MAX || json::decode_stored(&bytes).as_ref() == Ok(object));
}

pub const JSON_PATCH: FuzzTarget = FuzzTarget {
    name: "json_patch",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        let deep = "/a".repeat(500);
        seeds_for_patches(&[
            json!([{"op": "add", "path": "/a/-", "value": 1}, {"op": "remove", "path": "/a/0"}]),
            json!([{"op": "copy", "from": "/a", "path": "/b/x"}, {"op": "move", "from": "/b/a", "path": "/c"}]),
            json!([{"op": "test", "path": "/b/b~1c", "value": "x"}, {"op": "replace", "path": "", "value": {}}]),
            json!([{"op": "copy", "from": "", "path": "/x"}, {"op": "copy", "from": "", "path": "/y"},
                   {"op": "copy", "from": "", "path": "/z"}, {"op": "copy", "from": "/x", "path": "/a/1"}]),
            json!([{"op": "add", "path": "/a/99999999999999999999", "value": null}]),
            json!([{"op": "move", "from": "/b", "path": "/b/a/a"}, {"op": "add", "path": deep, "value": 1}]),
            json!([]),
            json!({}),
            json!([null, 1, {"op": "x"}]),
        ])
    },
    check: |bytes| {
        let Some((object, body, _)) = parse_input(bytes) else { return };
        if let Ok(patched) = patch::json_patch(object, &body) {
            assert_round_trips(&patched.object);
        }
    },
};

pub const MERGE_PATCH: FuzzTarget = FuzzTarget {
    name: "merge_patch",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        seeds_for_patches(&[
            json!({"a": null, "b": {"a": {"a": 1, "b": null}, "c": [null, {"x": null}]}}),
            json!({"metadata": {"labels": {"a": "b", "c": null}}, "data": {}}),
            json!({"a": {"b": {"c": null}}}),
            seeds::deep(800),
            json!([]),
            json!(null),
        ])
    },
    check: |bytes| {
        let Some((object, body, _)) = parse_input(bytes) else { return };
        let Ok(patched) = patch::merge_patch(object, &body) else { return };
        assert_round_trips(&patched.object);
    },
};

pub const STRATEGIC_MERGE_PATCH: FuzzTarget = FuzzTarget {
    name: "strategic_merge_patch",
    format: InputFormat::Json,
    words: WORDS,
    seeds: || {
        let mut all = seeds_for_patches(&[
            json!({"metadata": {"finalizers": ["a", "b"], "$deleteFromPrimitiveList/finalizers": ["c"],
                   "$setElementOrder/finalizers": ["b", "a"]}}),
            json!({"metadata": {"ownerReferences": [{"uid": "u", "name": "x"}, {"$patch": "delete", "uid": "v"}],
                   "$setElementOrder/ownerReferences": [{"uid": "v"}, {"uid": "u"}]}}),
            json!({"$patch": "replace", "data": {"a": "b"}}),
            json!({"data": {"$patch": "delete"}}),
            json!({"$retainKeys": ["a"], "a": 1, "secrets": [{"name": "a"}, {"$patch": "replace"}]}),
            json!({"a": [{"k": "x", "v": 1}, {"$patch": "merge", "k": "y"}], "$setElementOrder/a": [{"k": "y"}]}),
            seeds::deep(800),
        ]);
        let schema = json!({"type": "object", "properties": {"a": {"type": "array",
            "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"],
            "items": {"type": "object", "properties": {"k": {"type": "string"}}}},
            "b": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}}}});
        let custom = json!({"schema": schema, "object": {"a": [{"k": "x"}, {"k": "y", "v": [1]}], "b": ["p"]},
            "patch": {"a": [{"k": "y", "$patch": "delete"}, {"k": "z"}], "b": ["q", "p"],
                      "$deleteFromPrimitiveList/b": ["p"]}});
        all.extend(seeds::encode([custom]));
        all
    },
    check: |bytes| {
        let Some((object, body, args)) = parse_input(bytes) else { return };
        let resource = match str_arg(&args, "resource") {
            "" => object.get("kind").and_then(Value::as_str).unwrap_or("ConfigMap"),
            named => named,
        };
        let info = fp_builtin::resources().iter().find(|info| &*info.kind == resource);
        if let Some(message) = info.and_then(|info| info.proto)
            && let Ok(object) = proto::conform(message, &object, &mut Vec::new())
            && let Ok(patched) = patch::strategic_merge_patch(object, &body, message)
        {
            assert_round_trips(&patched.object);
        }
        let schema = args.get("schema").cloned().unwrap_or_else(|| json!({"type": "object"}));
        let Ok(schema) = Structural::compile(&schema) else { return };
        let meta = &fp_builtin::tables::meta::OBJECT_META;
        if let Ok(patched) =
            patch::strategic_merge_custom(object, &body, meta, &schema.patch_schema())
        {
            assert_round_trips(&patched.object);
        }
    },
};
