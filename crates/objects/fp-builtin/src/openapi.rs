//! OpenAPI v3 schemas of the built-in kinds, keyed by component name.
//!
//! The data file contains the structure of the published API: types, required fields, list types,
//! patch strategies and group-version-kinds. Descriptions come from `k8s-openapi`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use fp_object::{Object, Value};

use crate::docs;

static COMPONENTS: LazyLock<Object> = LazyLock::new(|| {
    let text = include_str!("../data/openapi.json");
    serde_json::from_str(text).expect("the embedded data file is a JSON object")
});

const REF_PREFIX: &str = "#/components/schemas/";

/// Returns the schema of a component, such as `io.k8s.api.core.v1.ConfigMap`.
pub fn component(name: &str) -> Option<&'static Value> {
    COMPONENTS.get(name)
}

/// Returns a component with its descriptions added, ready to be published.
pub fn component_with_docs(name: &str) -> Option<Value> {
    let mut component = component(name)?.clone();
    docs::describe(name, &mut component);
    Some(component)
}

/// Returns the names of a component and of all components that it transitively references.
pub fn component_refs(name: &str) -> BTreeSet<&'static str> {
    let mut visited = BTreeSet::new();
    let mut pending: Vec<&'static str> =
        COMPONENTS.get_key_value(name).map(|(k, _)| k.as_str()).into_iter().collect();
    while let Some(name) = pending.pop() {
        if visited.insert(name) {
            collect_refs(&COMPONENTS[name], &mut pending);
        }
    }
    visited
}

fn collect_refs(schema: &'static Value, out: &mut Vec<&'static str>) {
    match schema {
        Value::Object(map) => {
            if let Some(target) = map.get("$ref").and_then(Value::as_str) {
                out.extend(target.strip_prefix(REF_PREFIX).filter(|n| COMPONENTS.contains_key(*n)));
            }
            map.values().for_each(|child| collect_refs(child, out));
        }
        Value::Array(items) => items.iter().for_each(|child| collect_refs(child, out)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Types and fields that have no description upstream.
    const UNDOCUMENTED: [&str; 11] = [
        "CertificateSigningRequest.metadata",
        // `k8s-openapi` describes these differently.
        "WatchEvent",
        "WatchEvent.object",
        "WatchEvent.type",
        "Info.buildDate",
        "Info.compiler",
        "Info.gitCommit",
        "Info.gitTreeState",
        "Info.gitVersion",
        "Info.goVersion",
        "Info.platform",
    ];

    #[test]
    fn every_type_and_field_is_described() {
        let mut undocumented = Vec::new();
        for (name, bare) in COMPONENTS.iter() {
            let short = name.rsplit('.').next().unwrap();
            let described = component_with_docs(name).unwrap();
            let is_list = bare["properties"].get("items").is_some();
            if described.get("description").is_none() && !is_list {
                undocumented.push(short.to_owned());
            }
            for (field, schema) in described["properties"].as_object().into_iter().flatten() {
                let is_exempt = is_list && ["items", "metadata"].contains(&field.as_str());
                if schema.get("description").is_none() && !is_exempt {
                    undocumented.push(format!("{short}.{field}"));
                }
            }
        }
        assert_eq!(undocumented, UNDOCUMENTED);
    }
}
