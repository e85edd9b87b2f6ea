//! Deduplicates the parameters that many operations share
//! (`kube-openapi/pkg/builder/parameters.go`).

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use fp_object::{Object, Value};
use serde_json::json;

/// Replaces the shareable parameters of all paths with references, and returns their definitions.
pub fn extract_parameters(paths: &mut Object) -> Object {
    let mut shared = Object::new();
    let mut names: BTreeMap<String, String> = BTreeMap::new();
    for item in paths.values_mut().filter_map(Value::as_object_mut) {
        for (key, part) in item {
            let list = if key == "parameters" { Some(part) } else { part.get_mut("parameters") };
            let Some(Value::Array(list)) = list else { continue };
            for parameter in list.iter_mut().filter(|p| is_shareable(p)) {
                let text = parameter.to_string();
                let name = names.entry(text).or_insert_with_key(|text| {
                    let name = parameter["name"].as_str().unwrap_or("param");
                    let mut name = format!("{name}-{}", hash(text));
                    while shared.contains_key(&name) {
                        name.push('-');
                    }
                    shared.insert(name.clone(), parameter.clone());
                    name
                });
                *parameter = json!({"$ref": format!("#/parameters/{name}")});
            }
        }
    }
    shared
}

/// Returns whether a parameter can be shared. Kind-specific parameters cannot, nor can the ones
/// that kubectl expects inline.
fn is_shareable(parameter: &Value) -> bool {
    let name = parameter["name"].as_str().unwrap_or("");
    match parameter["in"].as_str() {
        Some("body") => {
            let target = parameter["schema"]["$ref"].as_str().unwrap_or("");
            target.starts_with("#/definitions/io.k8s.apimachinery")
        }
        Some("query") => !matches!(name, "name" | "fieldValidation" | "dryRun"),
        _ => name != "name",
    }
}

/// Returns the first six bytes of the 64-bit FNV-1 hash in base64, which is enough to distinguish a
/// few dozen parameters.
fn hash(text: &str) -> String {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    let hash = text.bytes().fold(OFFSET, |hash, b| hash.wrapping_mul(PRIME) ^ u64::from(b));
    URL_SAFE.encode(&hash.to_be_bytes()[..6])
}
