//! Builds a single OpenAPI v2 (Swagger 2.0) document for everything that a cluster serves. Helm 3,
//! older kubectl versions and client generators use it (`kube-openapi/pkg/{builder,handler}`,
//! `apiextensions/pkg/controller/openapi/v2`).
//!
//! It is derived from the v3 paths and components. It omits defaults and any parts of custom
//! resource schemas that older kubectl versions cannot handle.

pub mod gnostic;
mod schema;
mod shared;

use std::collections::BTreeSet;

use fp_base::Gv;
use fp_object::{Object, Value};
use serde_json::json;

use super::{Listing, add_components, paths};
use crate::resource::SchemaSource;
use crate::{ResourceInfo, canceled};

const METHODS: [&str; 4] = ["get", "put", "post", "delete"];

/// Builds the document for a cluster's resources and non-resource endpoints. `component` looks up
/// built-in schemas by name.
pub fn document(
    infos: &[&ResourceInfo],
    listings: &[Listing],
    component: &dyn Fn(&str) -> Option<Value>,
) -> Value {
    let mut items = Object::new();
    // Custom resource schemas, already reduced for v2 but still using v3 references.
    let mut custom = Object::new();
    for info in infos {
        for version in info.versions.iter().filter(|v| v.served) {
            if canceled::is_set() {
                return Value::Null;
            }
            let gv = Gv::new(&info.gr.group, &version.name);
            match &version.openapi {
                SchemaSource::Builtin(_) => paths::insert_root(&gv, &mut items),
                SchemaSource::None if info.is_builtin() => continue,
                SchemaSource::Crd(crd_schema) => {
                    schema::insert(info, version, Some(crd_schema), &mut custom)
                }
                SchemaSource::None => schema::insert(info, version, None, &mut custom),
            }
            paths::insert(&gv, info, version, &mut items);
        }
    }
    for listing in listings {
        let mut document = listing.document(&|_| None);
        if let Some(Value::Object(paths)) = document.get_mut("paths").map(Value::take) {
            items.extend(paths);
        }
    }
    // Built-in components take precedence, so that a custom resource cannot redefine them.
    let mut schemas = Object::new();
    add_components(&items, &mut schemas, component);
    add_components(&custom, &mut schemas, component);
    let builtin: BTreeSet<String> = schemas.keys().cloned().collect();
    schemas.extend(custom.into_iter().filter(|(name, _)| !builtin.contains(name)));
    let definitions: Object =
        schemas.into_iter().map(|(name, schema)| (name, schema::to_v2(schema))).collect();

    let mut paths: Object =
        items.into_iter().map(|(path, i)| (path, convert_path_item(i))).collect();
    let parameters = shared::extract_parameters(&mut paths);
    json!({
        "swagger": "2.0",
        "info": super::builtin_info(),
        "paths": paths,
        "definitions": definitions,
        "parameters": parameters,
        "securityDefinitions": {"BearerToken": {
            "description": "Bearer Token authentication",
            "type": "apiKey", "name": "authorization", "in": "header",
        }},
        "security": [{"BearerToken": []}],
    })
}

fn convert_path_item(item: Value) -> Value {
    let Value::Object(item) = item else { return item };
    let convert = |(key, value): (String, Value)| {
        let value = if key == "parameters" {
            convert_parameters(value)
        } else {
            convert_operation(&key, value)
        };
        (key, value)
    };
    Value::Object(item.into_iter().map(convert).collect())
}

fn convert_parameters(list: Value) -> Value {
    let Value::Array(list) = list else { return list };
    list.into_iter().map(convert_parameter).collect()
}

/// Converts a parameter to v2, which inlines the fields of its schema.
fn convert_parameter(mut parameter: Value) -> Value {
    let Some(object) = parameter.as_object_mut() else { return parameter };
    if let Some(Value::Object(schema)) = object.remove("schema") {
        object.extend(schema);
    }
    parameter
}

fn convert_operation(method: &str, operation: Value) -> Value {
    let Value::Object(mut operation) = operation else { return operation };
    let mut params = match operation.remove("parameters") {
        Some(Value::Array(list)) => list.into_iter().map(self::convert_parameter).collect(),
        _ => Vec::new(),
    };
    let mut produces = Vec::new();
    if let Some(Value::Object(responses)) = operation.get_mut("responses") {
        for response in responses.values_mut() {
            let (media, schema) = take_content(response);
            if !media.is_empty() {
                produces = media;
            }
            if let Some(schema) = schema {
                response["schema"] = schema;
            }
        }
    }
    let builtin = produces.iter().any(|media| media == "application/vnd.kubernetes.protobuf");
    let mut consumes: Vec<Value> = match operation.contains_key("x-kubernetes-action") {
        // Built-ins share one handler that accepts any media type.
        true if builtin => vec!["*/*".into()],
        _ => produces.clone(),
    };
    if let Some(mut request) = operation.remove("requestBody") {
        let required = request["required"] == true;
        let (media, schema) = take_content(&mut request);
        let mut body = json!({"in": "body", "name": "body"});
        if required {
            body["required"] = true.into();
        }
        if let Some(schema) = schema {
            body["schema"] = schema;
        }
        params.insert(0, body);
        if !METHODS.contains(&method) || !builtin {
            consumes = media;
        }
    }
    if !params.is_empty() {
        params.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
        operation.insert("parameters".into(), params.into());
    }
    operation.insert("consumes".into(), consumes.into());
    operation.insert("produces".into(), produces.into());
    operation.insert("schemes".into(), json!(["https"]));
    Value::Object(operation)
}

/// Removes `content` from a request or response. Returns its media types and the schema they share.
fn take_content(body: &mut Value) -> (Vec<Value>, Option<Value>) {
    let content = body.as_object_mut().and_then(|body| body.remove("content"));
    let Some(Value::Object(content)) = content else { return (Vec::new(), None) };
    let mut schema = None;
    let mut media = Vec::with_capacity(content.len());
    for (name, mut media_type) in content {
        schema = schema.or_else(|| media_type.get_mut("schema").map(Value::take));
        media.push(name.into());
    }
    (media, schema.map(schema::to_v2))
}

#[cfg(test)]
mod tests;
