//! Converts JSON to CEL values according to its declaration
//! (`apiserver/pkg/cel/common/valuesunstructured.go`).

use std::cell::Cell;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use fp_object::Value;

use super::{List, Map, Val, time};
use crate::decl::{Decl, DeclKind, ListKind};
use crate::error::EvalError;

/// Converts a JSON value to a CEL value that borrows from it.
pub fn read<'a>(value: &'a Value, decl: &'a Decl) -> Result<Val<'a>, EvalError> {
    if value.is_null() && !matches!(decl.kind, DeclKind::Any) {
        return if decl.nullable {
            Ok(Val::Null)
        } else {
            Err(EvalError::new("invalid data, got null for schema with nullable=false"))
        };
    }
    let val = match (&decl.kind, value) {
        (DeclKind::Any, value) => return Ok(read_any(value)),
        (DeclKind::IntOrString, value) => match value {
            Value::String(s) => Val::string(s.as_str()),
            _ => Val::Int(value.as_i64().ok_or_else(|| {
                invalid("XIntOrString value to be either a string or integer", None)
            })?),
        },
        (DeclKind::Object(object), Value::Object(members)) => {
            Val::Map(Map::Object { members, decl: object })
        }
        (DeclKind::Map(values), Value::Object(members)) => {
            Val::Map(Map::Stored { members, decl: values })
        }
        (DeclKind::Object(_) | DeclKind::Map(_), _) => {
            return Err(invalid("a map for the provided schema with type=object", None));
        }
        (DeclKind::List(kind, Some(decl)), Value::Array(items)) => {
            Val::List(List::Stored { items, kind, decl })
        }
        (DeclKind::List(..), Value::Array(_)) => {
            return Err(EvalError::new(
                "invalid array type, expected Items with a non-empty Schema",
            ));
        }
        (DeclKind::List(..), _) => {
            return Err(invalid("an array for the provided schema with type=array", None));
        }
        (DeclKind::Bool, Value::Bool(b)) => Val::Bool(*b),
        (DeclKind::Bool, _) => return Err(invalid("bool", Some(value))),
        (DeclKind::Int, Value::Number(n)) => {
            Val::Int(n.as_i64().ok_or_else(|| invalid("int", Some(value)))?)
        }
        (DeclKind::Int, _) => return Err(invalid("int", Some(value))),
        (DeclKind::Double, Value::Number(n)) => Val::Double(n.as_f64().unwrap_or_default()),
        (DeclKind::Double, _) => return Err(invalid("float", Some(value))),
        (DeclKind::Unknown, value) => Val::Unknown(value),
        (DeclKind::Unreadable(name), _) => {
            let reason = "invalid type, expected object, array, number, integer, boolean or string, \
                       or no type with x-kubernetes-int-or-string or \
                       x-kubernetes-preserve-unknown-fields is true, got";
            return Err(EvalError::new(format!("{reason} {name}")));
        }
        (kind, Value::String(text)) => return read_text(kind, text),
        _ => return Err(invalid("string", Some(value))),
    };
    Ok(val)
}

thread_local! {
    /// Reading a value parses its text again each time. Many places read values, and none of them
    /// has the budget, so the evaluator collects this count instead.
    static N_PARSED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Returns how much text this thread has parsed as times or bytes since the last call.
pub(crate) fn take_parsed_bytes() -> usize {
    N_PARSED_BYTES.take()
}

fn read_text<'a>(kind: &DeclKind, text: &'a str) -> Result<Val<'a>, EvalError> {
    if matches!(kind, DeclKind::Duration | DeclKind::Date | DeclKind::DateTime | DeclKind::Bytes) {
        N_PARSED_BYTES.set(N_PARSED_BYTES.get().saturating_add(text.len()));
    }
    let malformed = |what: &str| EvalError::new(format!("Invalid {what} {text}"));
    match kind {
        DeclKind::Duration => {
            time::parse_loose_duration(text).map(Val::Duration).ok_or_else(|| {
                EvalError::new(format!(
                    "Invalid duration {text}: unable to parse {text} as duration"
                ))
            })
        }
        DeclKind::Date => time::parse_date(text)
            .map(Val::Timestamp)
            .ok_or_else(|| malformed("date formatted string")),
        DeclKind::DateTime => time::parse_date_time(text)
            .map(Val::Timestamp)
            .ok_or_else(|| malformed("date-time formatted string")),
        // Go's base64 decoder ignores line breaks.
        DeclKind::Bytes => URL_SAFE
            .decode(text.replace(['\r', '\n'], ""))
            .map(|bytes| Val::Bytes(bytes.into()))
            .map_err(|_| malformed("byte formatted string")),
        _ => Ok(Val::string(text)),
    }
}

/// Reads a value without a schema.
pub fn read_any(value: &Value) -> Val<'_> {
    static ANY: Decl = Decl { kind: DeclKind::Any, nullable: true, max_elements: 0, min_bytes: 1 };
    match value {
        Value::Null => Val::Null,
        Value::Bool(b) => Val::Bool(*b),
        Value::Number(n) => match n.as_i64() {
            Some(n) => Val::Int(n),
            None => Val::Double(n.as_f64().unwrap_or_default()),
        },
        Value::String(s) => Val::string(s.as_str()),
        Value::Array(items) => {
            Val::List(List::Stored { items, kind: &ListKind::Atomic, decl: &ANY })
        }
        Value::Object(members) => Val::Map(Map::Any(members)),
    }
}

/// Returns a type mismatch error that uses the Go type name of `got`.
fn invalid(expected: &str, got: Option<&Value>) -> EvalError {
    let Some(got) = got else {
        return EvalError::new(format!("invalid data, expected {expected}"));
    };
    let name = fp_go::type_of(got);
    EvalError::new(format!("invalid data, expected {expected}, got {name}"))
}
