//! Compares root's OpenAPI v2 and v3 documents, their descriptions and the list of served paths.
//! Each part is reduced to a line with a digest.

use std::collections::{BTreeMap, HashSet};

use it::Server;
use serde_json::Value;

use super::normalize::digest_of;
use super::{diff_lines, get, read_golden_file};

pub fn differences(server: &Server) -> Vec<String> {
    let mut actual = Vec::new();
    let mut descriptions = BTreeMap::new();
    let index = get(server, "root", "/openapi/v3");
    for path in index["paths"].as_object().expect("an index").keys() {
        actual.push(format!("index {path}"));
        let mut document = get(server, "root", &format!("/openapi/v3/{path}"));
        let schemas = document["components"]["schemas"].as_object().into_iter().flatten();
        descriptions.extend(
            schemas.filter_map(|(name, schema)| {
                Some((name.clone(), description_digest(name, schema)?))
            }),
        );
        strip(&mut document);
        push_digest_lines(path, document, &mut actual);
    }
    actual.sort();
    actual.dedup();
    let expected = read_golden_file("openapi.txt").lines().map(str::to_owned).collect();
    let mut out = diff_lines("openapi", actual, expected);

    let descriptions =
        descriptions.into_iter().map(|(name, digest)| format!("{name} {digest}")).collect();
    let expected = read_golden_file("descriptions.txt").lines().map(str::to_owned).collect();
    out.extend(diff_lines("description", descriptions, expected));

    out.extend(v2_differences(server));

    let paths = get(server, "system:admin", "/");
    let paths = paths["paths"].as_array().expect("a list").iter().filter_map(Value::as_str);
    let expected = read_golden_file("paths.txt").lines().map(str::to_owned).collect();
    out.extend(diff_lines("path", paths.map(str::to_owned).collect(), expected));
    out
}

/// Returns the number of descriptions in a schema and their digest. Returns `None` for schemas that
/// weren't recorded, which are those that neither describe a kind nor come from Kubernetes.
fn description_digest(name: &str, schema: &Value) -> Option<String> {
    let fields = schema["properties"].as_object();
    let has = |field: &str| fields.is_some_and(|fields| fields.contains_key(field));
    let known: Option<&[&str]> = if has("items") {
        Some(&["apiVersion", "kind"])
    } else if name.starts_with("io.k8s.") {
        None
    } else {
        ["apiVersion", "kind", "metadata"].iter().all(|f| has(f)).then_some(())?;
        Some(&["apiVersion", "kind", "metadata"])
    };
    let own = std::iter::once(("", schema));
    let parts = own.chain(fields.into_iter().flatten().map(|(name, part)| (name.as_str(), part)));
    let descriptions: serde_json::Map<String, Value> = parts
        .filter(|(field, _)| known.is_none_or(|known| known.contains(field)))
        .filter_map(|(field, part)| Some((field.to_owned(), part["description"].as_str()?.into())))
        .collect();
    Some(format!("{} {}", descriptions.len(), digest_of(&descriptions.into())))
}

/// Compares the OpenAPI v2 entries that Go kcp has. It only includes built-in resources, while
/// Ferroplane also includes custom ones.
fn v2_differences(server: &Server) -> Vec<String> {
    let mut document = get(server, "root", "/openapi/v2");
    let mut take = |key: &str| document.as_object_mut().and_then(|map| map.remove(key));
    let (paths, definitions) = (take("paths"), take("definitions"));
    let parameters = take("parameters").unwrap_or_default();
    let mut actual = Vec::new();
    for (kind, members) in [("path", paths), ("definition", definitions)] {
        let Some(Value::Object(members)) = members else { continue };
        for (name, mut member) in members {
            resolve(&mut member, &parameters);
            strip(&mut member);
            actual.push(format!("{kind} {name} {}", digest_of(&member)));
        }
    }
    strip(&mut document);
    actual.push(format!("head v2 {}", digest_of(&document)));
    let expected: Vec<String> =
        read_golden_file("openapi-v2.txt").lines().map(str::to_owned).collect();
    let name = |line: &str| line.rsplit_once(' ').map(|(name, _)| name.to_owned());
    let known: HashSet<_> = expected.iter().map(|line| name(line)).collect();
    actual.retain(|line| known.contains(&name(line)));
    diff_lines("openapi v2", actual, expected)
}

/// Inlines parameter references and sorts media types.
fn resolve(value: &mut Value, parameters: &Value) {
    let target = value.get("$ref").and_then(Value::as_str);
    if let Some(name) = target.and_then(|target| target.strip_prefix("#/parameters/")) {
        *value = parameters[name].clone();
    }
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                if let (true, Some(list)) =
                    (matches!(key.as_str(), "produces" | "consumes"), value.as_array_mut())
                {
                    list.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
                }
                resolve(value, parameters);
            }
        }
        Value::Array(list) => list.iter_mut().for_each(|item| resolve(item, parameters)),
        _ => {}
    }
}

fn push_digest_lines(path: &str, mut document: Value, out: &mut Vec<String>) {
    let mut take = |key: &str| document.as_object_mut().and_then(|map| map.remove(key));
    let (paths, components) = (take("paths"), take("components"));
    out.push(format!("head {path} {}", digest_of(&document)));
    for (route, operations) in paths.as_ref().and_then(Value::as_object).into_iter().flatten() {
        out.push(format!("path {route} {}", digest_of(operations)));
    }
    let schemas = components.as_ref().and_then(|c| c["schemas"].as_object());
    let names: Value = schemas.into_iter().flatten().map(|(name, _)| name.as_str()).collect();
    let n_names = names.as_array().map_or(0, Vec::len);
    out.push(format!("schemas {path} {n_names} {}", digest_of(&names)));
    for (name, schema) in schemas.into_iter().flatten() {
        out.push(format!("schema {name} {}", digest_of(schema)));
    }
}

/// Removes descriptions and `managedFields`, which the golden files omit.
fn strip(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|key, value| {
                key != "managedFields" && (key != "description" || !value.is_string())
            });
            map.values_mut().for_each(strip);
        }
        Value::Array(list) => list.iter_mut().for_each(strip),
        _ => {}
    }
}
