//! Splits and parses the input of a fuzz target.

use fp_object::{Object, Value, json};

/// The members that an input of JSON has; what has them not is no input of that target.
pub(super) fn parts(input: &[u8]) -> Option<Object> {
    json::decode(input).ok().map(|decoded| decoded.object)
}

pub(super) fn object(parts: &Object, key: &str) -> Option<Object> {
    parts.get(key).and_then(Value::as_object).cloned()
}

pub(super) fn text<'a>(parts: &'a Object, key: &str) -> &'a str {
    parts.get(key).and_then(Value::as_str).unwrap_or("")
}
