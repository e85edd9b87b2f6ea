//! Splits and parses the input of a fuzz target.

use fp_object::{Object, Value, json};

/// Parses an input as a JSON object whose fields are the target's arguments. Targets skip any other
/// input.
pub(super) fn parse_args(input: &[u8]) -> Option<Object> {
    json::decode(input).ok().map(|decoded| decoded.object)
}

pub(super) fn object_arg(args: &Object, key: &str) -> Option<Object> {
    args.get(key).and_then(Value::as_object).cloned()
}

pub(super) fn str_arg<'a>(args: &'a Object, key: &str) -> &'a str {
    args.get(key).and_then(Value::as_str).unwrap_or("")
}
