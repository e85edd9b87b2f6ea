//! Tests the conversion of custom resource schemas to merge types.

use expect_test::{Expect, expect};
use serde_json::json;

use super::*;

fn no_component(_: &str) -> Option<&'static Value> {
    None
}

/// Prints one line per path, listing the types allowed there.
fn print(schema: &Schema, id: TypeId, path: &str, depth: usize, out: &mut String) {
    let node = schema.node(id);
    let mut types = Vec::new();
    if let Some(scalar) = node.scalar {
        types.push(format!("{scalar:?}"));
    }
    if let Some(list) = &node.list {
        types.push(format!("list {:?}", list.kind));
    }
    if let Some(map) = &node.map {
        types.push(format!("map atomic={} rest={}", map.atomic, map.additional.is_some()));
    }
    out.push_str(&format!("{path}: {}\n", types.join(" | ")));
    if depth > 3 || id == TypeId::DEDUCED || id == TypeId::ATOMIC {
        return;
    }
    if let Some(list) = &node.list {
        print(schema, list.item, &format!("{path}[]"), depth + 1, out);
    }
    for field in node.map.iter().flat_map(|map| map.fields.iter()) {
        print(schema, field.id, &format!("{path}.{}", field.name), depth + 1, out);
    }
}

fn check(schema: Value, want: Expect) {
    let schema = Schema::custom(&schema, &no_component);
    let mut out = String::new();
    print(&schema, schema.root(), "", 0, &mut out);
    want.assert_eq(&out);
}

#[test]
fn extensions_decide_how_lists_and_maps_merge() {
    check(
        json!({"type": "object", "properties": {"spec": {"type": "object", "properties": {
            "ports": {"type": "array", "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["port"], "items": {"type": "object", "properties": {"port": {"type": "integer", "default": 1}}}},
            "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
            "args": {"type": "array", "items": {"type": "string"}},
            "selector": {"type": "object", "x-kubernetes-map-type": "atomic", "additionalProperties": {"type": "string"}},
            "any": {"x-kubernetes-int-or-string": true},
            "when": {"type": "string", "format": "date-time"},
        }}}}),
        expect![[r#"
            : map atomic=false rest=false
            .apiVersion: String
            .kind: String
            .metadata: Untyped | list Atomic | map atomic=false rest=true
            .spec: map atomic=false rest=false
            .spec.any: Untyped | list Atomic | map atomic=false rest=true
            .spec.any[]: Untyped | list Atomic | map atomic=true rest=true
            .spec.args: list Atomic
            .spec.args[]: String
            .spec.ports: list Map(["port"])
            .spec.ports[]: map atomic=false rest=false
            .spec.ports[].port: Numeric
            .spec.selector: map atomic=true rest=true
            .spec.tags: list Set
            .spec.tags[]: String
            .spec.when: Untyped
        "#]],
    );
}

#[test]
fn preserve_unknown_fields_is_inherited() {
    check(
        json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {
            "spec": {"type": "object", "properties": {"x": {"type": "boolean"}}},
            "open": {"type": "object"},
            "shut": {"type": "object", "additionalProperties": false},
            "template": {"type": "object", "x-kubernetes-embedded-resource": true},
        }}),
        expect![[r#"
            : map atomic=false rest=true
            .apiVersion: String
            .kind: String
            .metadata: Untyped | list Atomic | map atomic=false rest=true
            .open: map atomic=false rest=true
            .shut: map atomic=false rest=false
            .spec: map atomic=false rest=true
            .spec.x: Boolean
            .template: map atomic=false rest=true
            .template.apiVersion: String
            .template.kind: String
            .template.metadata: Untyped | list Atomic | map atomic=false rest=true
        "#]],
    );
}
