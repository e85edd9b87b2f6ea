//! Normalizes responses to the format of the recording. Values that vary between runs are removed,
//! and schemas and descriptions are replaced with digests.

use aws_lc_rs::digest;
use it::Response;
use regex::Regex;
use serde_json::{Value, json};

/// The level of detail at which CRD schemas are compared.
#[derive(Clone, Copy, PartialEq)]
pub enum Depth {
    /// One digest for the whole schema.
    Whole,
    /// An additional digest for each property in the top two levels.
    Properties,
}

/// Extracts the code, reason, message, causes and warnings of a response.
pub fn response(response: &Response) -> Value {
    let mut out = json!({"status": response.code});
    if response.code >= 400 {
        match serde_json::from_slice::<Value>(&response.body) {
            Ok(status) if status.is_object() => {
                out["reason"] = status["reason"].clone();
                out["message"] = scrub(status["message"].as_str().unwrap_or("")).into();
                let causes = status["details"]["causes"].as_array().into_iter().flatten();
                let causes = causes.map(|c| {
                    json!([c["field"], c["reason"], scrub(c["message"].as_str().unwrap_or(""))])
                });
                let causes: Vec<Value> = causes.collect();
                if !causes.is_empty() {
                    out["causes"] = causes.into();
                }
            }
            _ => out["message"] = scrub(&response.text()).into(),
        }
    }
    let warnings = response.headers.iter().filter(|(k, _)| k.eq_ignore_ascii_case("warning"));
    let warnings: Vec<Value> = warnings.map(|(_, v)| scrub(v).into()).collect();
    if !warnings.is_empty() {
        out["warnings"] = warnings.into();
    }
    out
}

/// Replaces long quoted objects and dumps of CRD versions with the placeholders used in the
/// recording. The dumps would differ anyway, because Ferroplane only prints each version's flags.
fn scrub(text: &str) -> String {
    let text = text.trim_end_matches('\n');
    if !text.contains("Invalid value: ") {
        return text.to_owned();
    }
    let object = Regex::new(r#"Invalid value: "\{(?:[^"\\]|\\.)*\}""#).expect("a valid pattern");
    let text = object.replace_all(text, "Invalid value: <long string>");
    let dump = Regex::new(r#"(?s)Invalid value: \[\{"Name":.*?\}\]: "#).expect("a valid pattern");
    dump.replace_all(&text, "Invalid value: <long dump>: ").into_owned()
}

/// Removes the metadata that differs on every run.
pub fn object(mut object: Value) -> Value {
    let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return object;
    };
    for key in ["uid", "resourceVersion", "creationTimestamp"] {
        meta.remove(key);
    }
    for entry in meta.get_mut("managedFields").and_then(Value::as_array_mut).into_iter().flatten() {
        entry.as_object_mut().map(|entry| entry.remove("time"));
    }
    if let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) {
        annotations.remove("kcp.io/cluster");
        if annotations.is_empty() {
            meta.remove("annotations");
        }
    }
    object
}

pub fn crd(crd: Value, depth: Depth) -> Value {
    let mut crd = object(crd);
    for version in crd["spec"]["versions"].as_array_mut().into_iter().flatten() {
        if let Some(schema) = version["schema"].get("openAPIV3Schema") {
            version["schema"] = digests(schema, depth);
        } else {
            version.as_object_mut().expect("a version").remove("schema");
        }
    }
    if let Some(conditions) = crd.pointer_mut("/status/conditions").and_then(Value::as_array_mut) {
        for condition in conditions.iter_mut() {
            condition.as_object_mut().expect("a condition").remove("lastTransitionTime");
        }
        conditions.sort_by_key(|c| c["type"].to_string());
    }
    crd
}

/// Derives the expected response to a CRD write from the established CRD.
pub fn as_written(established: &Value) -> Value {
    let mut crd = established.clone();
    crd.as_object_mut().expect("an object").remove("status");
    for version in crd["spec"]["versions"].as_array_mut().into_iter().flatten() {
        if let Some(whole) = version["schema"].get("").cloned() {
            version["schema"] = json!({"": whole});
        }
    }
    crd
}

fn digests(schema: &Value, depth: Depth) -> Value {
    let mut out = json!({"": digest_of(schema)});
    let properties = |json: &Value| json["properties"].as_object().cloned().unwrap_or_default();
    if depth == Depth::Properties {
        for (key, property) in properties(schema) {
            out[&key] = digest_of(&property).into();
            for (inner, value) in properties(&property) {
                out[format!("{key}.{inner}")] = digest_of(&value).into();
            }
        }
    }
    out
}

/// Returns the first 12 hex digits of the SHA-256 of the value's JSON, with sorted keys.
fn digest_of(value: &Value) -> String {
    // serde_json sorts map keys. It formats numbers as in the recording, except for exponents,
    // which don't occur in these schemas.
    let sum = digest::digest(&digest::SHA256, value.to_string().as_bytes());
    hex::encode(&sum.as_ref()[..6])
}

pub fn table(table: &Value) -> Value {
    let list = |key: &str| table[key].as_array().cloned().unwrap_or_default();
    let columns = list("columnDefinitions");
    let time = Regex::new(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$").expect("a valid pattern");
    let cell = |index: usize, cell: &Value| {
        let date = columns.get(index).is_some_and(|c| c["type"] == "date") && !cell.is_null();
        if date || cell.as_str().is_some_and(|text| time.is_match(text)) {
            json!("<date>")
        } else {
            cell.clone()
        }
    };
    let row = |row: &Value| -> Value {
        let cells = row["cells"].as_array().into_iter().flatten();
        cells.enumerate().map(|(index, c)| cell(index, c)).collect()
    };
    let rows: Vec<Value> = list("rows").iter().map(row).collect();
    let columns: Vec<Value> = columns
        .iter()
        .map(|c| {
            json!([c["name"], c["type"], c["format"], c["priority"], digest_of(&c["description"])])
        })
        .collect();
    json!({"columns": columns, "rows": rows})
}

/// Describes how `got` differs from the recorded `want`.
pub fn differences(want: &Value, got: &Value) -> Vec<String> {
    // Go kcp panicked and dropped the connection, so accept any clean rejection.
    if want["panics"] == true {
        let clean = matches!(got["status"].as_u64(), Some(400 | 422));
        return if clean {
            Vec::new()
        } else {
            vec![format!("status {}, expected 400 or 422", got["status"])]
        };
    }
    let mut out = Vec::new();
    for key in ["status", "reason"] {
        if want[key] != got[key] {
            out.push(format!("{key} {}, expected {} ({})", got[key], want[key], got["message"]));
        }
    }
    if !out.is_empty() {
        return out;
    }
    if !same_message(want, got) {
        out.push(format!("message\n    {}\n  expected\n    {}", got["message"], want["message"]));
    }
    for key in ["causes", "warnings"] {
        let (want, got) = (sorted(&want[key]), sorted(&got[key]));
        if want != got {
            out.push(format!("{key} {got:?}, expected {want:?}"));
        }
    }
    let stored = want.get("stored").cloned().map(object);
    let mut found = got.get("stored").cloned();
    // The recording omits managed fields for CRDs and for objects that were read after other
    // writes.
    let is_recorded = stored.as_ref().is_some_and(|s| s["metadata"]["managedFields"].is_array());
    if !is_recorded && let Some(meta) = found.as_mut().and_then(|s| s["metadata"].as_object_mut()) {
        meta.remove("managedFields");
    }
    diff(stored.as_ref(), found.as_ref(), "stored", &mut out);
    diff(want.get("table"), got.get("table"), "table", &mut out);
    out
}

/// Compares error messages, ignoring the order of multiple causes.
fn same_message(want: &Value, got: &Value) -> bool {
    let start = |json: &Value| {
        let message = json["message"].as_str().unwrap_or("");
        message.split(" is invalid: ").next().unwrap_or("").to_owned()
    };
    let several = want["causes"].as_array().is_some_and(|c| c.len() > 1);
    // Go reports apply errors one per line, in random map order.
    let lines = |json: &Value| {
        let message = json["message"].as_str().unwrap_or("");
        let mut lines: Vec<String> = message.lines().map(|line| line.trim().to_owned()).collect();
        lines.sort_unstable();
        lines
    };
    lines(want) == lines(got) || several && start(want) == start(got)
}

fn sorted(list: &Value) -> Vec<String> {
    let mut out: Vec<String> =
        list.as_array().into_iter().flatten().map(Value::to_string).collect();
    out.sort();
    out
}

fn diff(want: Option<&Value>, got: Option<&Value>, path: &str, out: &mut Vec<String>) {
    match (want, got) {
        (Some(Value::Object(w)), Some(Value::Object(g))) => {
            let keys: std::collections::BTreeSet<&String> = w.keys().chain(g.keys()).collect();
            for key in keys {
                diff(w.get(key), g.get(key), &format!("{path}.{key}"), out);
            }
        }
        (Some(Value::Array(w)), Some(Value::Array(g))) if w.len() == g.len() => {
            for (index, (w, g)) in w.iter().zip(g).enumerate() {
                diff(Some(w), Some(g), &format!("{path}[{index}]"), out);
            }
        }
        _ if want == got => {}
        _ => out.push(format!("{path}: {}, expected {}", abbreviate(got), abbreviate(want))),
    }
}

fn abbreviate(value: Option<&Value>) -> String {
    let Some(value) = value else { return "nothing".into() };
    let text = value.to_string();
    if text.len() <= 300 {
        text
    } else {
        format!("{}...", text.chars().take(300).collect::<String>())
    }
}
