//! Builds the OpenAPI components for a custom resource's kind and list kind.

use fp_object::{Object, Value};
use serde_json::json;

use super::docs;
use super::names::{component_name, meta_v1, reference};
use crate::{ResourceInfo, VersionInfo};

const SELECTABLE: &str = "x-kubernetes-selectable-fields";

pub fn insert(
    info: &ResourceInfo,
    version: &VersionInfo,
    schema: Option<&Value>,
    into: &mut Object,
) {
    let group = &*info.gr.group;
    let name = component_name(group, &version.name, &info.kind);
    let gvk = |kind: &str| json!([{"group": group, "kind": kind, "version": &*version.name}]);
    let mut list = json!({
        "type": "object",
        "required": ["items"],
        "properties": {"items": {"type": "array", "items": reference(&name)}},
        "x-kubernetes-group-version-kind": gvk(&info.list_kind),
    });
    let text = json!({"type": "string"});
    for (name, mut field) in [
        ("apiVersion", text.clone()),
        ("kind", text),
        ("metadata", json!({"allOf": [meta_v1("ListMeta")]})),
    ] {
        docs::describe(&mut field, docs::list(name));
        list["properties"][name] = field;
    }
    let fields: Option<Value> = (!version.selectable.is_empty()).then(|| {
        let field = |path: &String| json!({"fieldPath": path.trim_start_matches('.')});
        version.selectable.iter().map(field).collect()
    });
    if let Some(fields) = &fields {
        list[SELECTABLE] = fields.clone();
    }
    into.insert(component_name(group, &version.name, &info.list_kind), list);

    let mut root = match schema {
        Some(schema) => to_published(schema, true),
        // Omit `properties` so that clients don't reject unlisted fields.
        None => json!({"type": "object"}),
    };
    if let Some(object) = root.as_object_mut() {
        object.insert("x-kubernetes-group-version-kind".into(), gvk(&info.kind));
        if let Some(fields) = fields {
            object.insert(SELECTABLE.into(), fields);
        }
    }
    into.insert(name, root);
}

/// Converts a schema to its published form. Adds `apiVersion`, `kind` and `metadata` to resources,
/// and expresses `x-kubernetes-int-or-string` in standard OpenAPI as well.
fn to_published(schema: &Value, resource: bool) -> Value {
    let Some(schema) = schema.as_object() else { return json!({}) };
    let mut out = Object::new();
    for (key, value) in schema {
        let value = match (&**key, value) {
            ("properties", Value::Object(map)) => map
                .iter()
                .map(|(name, child)| (name.clone(), to_published(child, false)))
                .collect::<Object>()
                .into(),
            ("items" | "additionalProperties" | "not", Value::Object(_)) => {
                to_published(value, false)
            }
            _ => value.clone(),
        };
        out.insert(key.clone(), value);
    }
    // Older clients only recognize a list's key under this name.
    if let Some(key) = schema.get("x-kubernetes-list-map-keys").and_then(|keys| keys.get(0)) {
        out.insert("x-kubernetes-patch-merge-key".into(), key.clone());
    }
    if schema.get("x-kubernetes-int-or-string") == Some(&Value::Bool(true)) {
        expand_int_or_string(&mut out);
    }
    let embedded = schema.get("x-kubernetes-embedded-resource") == Some(&Value::Bool(true));
    if resource || embedded {
        let properties = out.entry("properties").or_insert_with(|| json!({}));
        for name in ["apiVersion", "kind"] {
            let mut field = json!({"type": "string"});
            // Go's descriptions for embedded resources are not available in any dependency.
            docs::describe(&mut field, if resource { docs::object(name) } else { "" });
            properties[name] = field;
        }
        let mut metadata = json!({"allOf": [meta_v1("ObjectMeta")]});
        docs::describe(&mut metadata, docs::object("metadata"));
        properties["metadata"] = metadata;
    }
    if embedded {
        require(&mut out, "kind");
        require(&mut out, "apiVersion");
    }
    Value::Object(out)
}

fn expand_int_or_string(schema: &mut Object) {
    let types = json!([{"type": "integer"}, {"type": "string"}]);
    let in_all_of = schema.get("allOf").is_some_and(|all| all[0]["anyOf"] == types);
    match schema.get("anyOf") {
        Some(any) if *any == types => {}
        _ if in_all_of => {}
        None | Some(Value::Null) => {
            schema.insert("anyOf".into(), types);
        }
        Some(_) => {
            let all = schema.entry("allOf").or_insert_with(|| json!([]));
            if let Some(all) = all.as_array_mut() {
                all.insert(0, json!({"anyOf": types}));
            }
        }
    }
}

fn require(schema: &mut Object, name: &str) {
    let required = schema.entry("required").or_insert_with(|| json!([]));
    if let Some(required) = required.as_array_mut().filter(|r| !r.contains(&name.into())) {
        required.push(name.into());
    }
}
