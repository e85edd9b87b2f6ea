//! Normalizes objects for comparison by replacing random values with placeholders and schemas with
//! digests.

use aws_lc_rs::digest;
use regex::Regex;
use serde_json::{Map, Value};

/// Keys that are not compared. Most differ on every server. The others are managedFields, which
/// weren't recorded, an annotation that only kcp's bootstrap writes, and a free-text description.
const IGNORED_KEYS: [&str; 9] = [
    "uid",
    "UID",
    "resourceVersion",
    "creationTimestamp",
    "lastTransitionTime",
    "managedFields",
    "bootstrap.kcp.io/create-only",
    "kubernetes.io/description",
    // The day on which a server first started.
    "since",
];

/// Replaces one server's random values with placeholders.
pub struct Normalizer {
    random: Vec<(String, &'static str)>,
    patterns: Vec<(Regex, &'static str)>,
}

impl Normalizer {
    pub fn new<const N: usize>(random: [(String, &'static str); N]) -> Self {
        let pattern = |text: &str| Regex::new(text).expect("a constant pattern");
        let patterns = vec![
            (pattern(r"((?:tenancy|topology)\.kcp\.io)-[a-z0-9]{5}\b"), "$1-<suffix>"),
            (pattern(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"), "<uid>"),
            (pattern(r"\b[0-9a-f]{64}\b"), "<identity>"),
            (pattern(r"(?s)-----BEGIN CERTIFICATE.*"), "<CA PEM>"),
        ];
        Self { random: random.into(), patterns }
    }

    pub fn text(&self, text: &str) -> String {
        let text = self.random.iter().fold(text.to_owned(), |t, (from, to)| t.replace(from, to));
        self.patterns.iter().fold(text, |t, (from, to)| from.replace_all(&t, *to).into_owned())
    }

    /// Returns this server's logical cluster name for a workspace path. Other names are returned
    /// unchanged.
    pub fn cluster(&self, name: &str) -> String {
        let found = self
            .random
            .iter()
            .find(|(_, placeholder)| placeholder.get(1..placeholder.len() - 1) == Some(name));
        found.map_or(name, |(cluster, _)| cluster).to_owned()
    }

    pub fn object(&self, value: &Value) -> Value {
        match value {
            Value::Object(map) => {
                let secret = map.get("kind").is_some_and(|kind| kind == "Secret");
                let kept = map.iter().filter(|(key, value)| {
                    !IGNORED_KEYS.contains(&key.as_str()) && !is_description(key, value)
                });
                let entry = |(key, value): (&String, &Value)| {
                    let value = match key.as_str() {
                        "openAPIV3Schema" if value.is_object() => {
                            format!("sha256:{}", digest_of(&without_descriptions(value))).into()
                        }
                        "data" if secret => redacted(value),
                        // The order depends on when the definitions were established. It is random
                        // in Go kcp too.
                        "boundResources" => sorted(self.object(value)),
                        _ => self.object(value),
                    };
                    (self.text(key), value)
                };
                kept.map(entry).collect::<Map<String, Value>>().into()
            }
            Value::Array(list) => list.iter().map(|item| self.object(item)).collect(),
            Value::String(text) => self.text(text).into(),
            other => other.clone(),
        }
    }
}

/// Returns whether an entry is the description of a schema or column, which the golden files omit.
/// A property with that name is an object, not a string.
fn is_description(key: &str, value: &Value) -> bool {
    key == "description" && value.is_string()
}

fn without_descriptions(value: &Value) -> Value {
    match value {
        Value::Object(map) => map
            .iter()
            .filter(|(key, value)| !is_description(key, value))
            .map(|(key, value)| (key.clone(), without_descriptions(value)))
            .collect::<Map<String, Value>>()
            .into(),
        Value::Array(list) => list.iter().map(without_descriptions).collect(),
        other => other.clone(),
    }
}

fn sorted(mut list: Value) -> Value {
    if let Some(list) = list.as_array_mut() {
        list.sort_by_key(Value::to_string);
    }
    list
}

fn redacted(data: &Value) -> Value {
    let keys = data.as_object().into_iter().flatten();
    keys.map(|(key, _)| (key.clone(), Value::from("<redacted>"))).collect::<Map<_, _>>().into()
}

/// Returns the first 16 hex digits of the SHA-256 of the value's JSON, with sorted keys.
pub fn digest_of(value: &Value) -> String {
    // serde_json's maps are sorted.
    let sum = digest::digest(&digest::SHA256, value.to_string().as_bytes());
    hex::encode(&sum.as_ref()[..8])
}

/// Appends a line to `out` for each path at which the values differ.
pub fn diff_values(
    path: &str,
    actual: Option<&Value>,
    expected: Option<&Value>,
    out: &mut Vec<String>,
) {
    match (actual, expected) {
        (Some(Value::Object(a)), Some(Value::Object(b))) => {
            let keys: std::collections::BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for key in keys {
                diff_values(&format!("{path}/{key}"), a.get(key), b.get(key), out);
            }
        }
        (Some(Value::Array(a)), Some(Value::Array(b))) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                diff_values(&format!("{path}/{index}"), Some(a), Some(b), out);
            }
        }
        _ if actual != expected => {
            let show = |value: Option<&Value>| value.map_or("nothing".into(), Value::to_string);
            out.push(format!("{path}: {}, Go kcp {}", show(actual), show(expected)));
        }
        _ => {}
    }
}
