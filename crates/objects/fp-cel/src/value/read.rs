//! Stored JSON as values, by declaration (`apiserver/pkg/cel/common/valuesunstructured.go`).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use fp_object::Value;

use super::{List, Map, Val, time};
use crate::decl::{Decl, Kind, ListKind};
use crate::error::EvalError;

/// Reads a stored value where it lies.
pub fn read<'a>(value: &'a Value, decl: &'a Decl) -> Result<Val<'a>, EvalError> {
    if value.is_null() && !matches!(decl.kind, Kind::Any) {
        return if decl.nullable {
            Ok(Val::Null)
        } else {
            Err(EvalError::new("invalid data, got null for schema with nullable=false"))
        };
    }
    let val = match (&decl.kind, value) {
        (Kind::Any, value) => return Ok(read_any(value)),
        (Kind::IntOrString, value) => match value {
            Value::String(s) => Val::string(s.as_str()),
            _ => Val::Int(value.as_i64().ok_or_else(|| {
                invalid("XIntOrString value to be either a string or integer", None)
            })?),
        },
        (Kind::Object(object), Value::Object(members)) => {
            Val::Map(Map::Object { members, decl: object })
        }
        (Kind::Map(values), Value::Object(members)) => {
            Val::Map(Map::Stored { members, decl: values })
        }
        (Kind::Object(_) | Kind::Map(_), _) => {
            return Err(invalid("a map for the provided schema with type=object", None));
        }
        (Kind::List(kind, Some(decl)), Value::Array(items)) => {
            Val::List(List::Stored { items, kind, decl })
        }
        (Kind::List(..), Value::Array(_)) => {
            return Err(EvalError::new(
                "invalid array type, expected Items with a non-empty Schema",
            ));
        }
        (Kind::List(..), _) => {
            return Err(invalid("an array for the provided schema with type=array", None));
        }
        (Kind::Bool, Value::Bool(b)) => Val::Bool(*b),
        (Kind::Bool, _) => return Err(invalid("bool", Some(value))),
        (Kind::Int, Value::Number(n)) => {
            Val::Int(n.as_i64().ok_or_else(|| invalid("int", Some(value)))?)
        }
        (Kind::Int, _) => return Err(invalid("int", Some(value))),
        (Kind::Double, Value::Number(n)) => Val::Double(n.as_f64().unwrap_or_default()),
        (Kind::Double, _) => return Err(invalid("float", Some(value))),
        (Kind::Unknown, value) => Val::Unknown(value),
        (Kind::Unreadable(name), _) => {
            let why = "invalid type, expected object, array, number, integer, boolean or string, \
                       or no type with x-kubernetes-int-or-string or \
                       x-kubernetes-preserve-unknown-fields is true, got";
            return Err(EvalError::new(format!("{why} {name}")));
        }
        (kind, Value::String(text)) => return read_text(kind, text),
        _ => return Err(invalid("string", Some(value))),
    };
    Ok(val)
}

fn read_text<'a>(kind: &Kind, text: &'a str) -> Result<Val<'a>, EvalError> {
    let malformed = |what: &str| EvalError::new(format!("Invalid {what} {text}"));
    match kind {
        Kind::Duration => time::parse_loose_duration(text).map(Val::Duration).ok_or_else(|| {
            EvalError::new(format!("Invalid duration {text}: unable to parse {text} as duration"))
        }),
        Kind::Date => time::parse_date(text)
            .map(Val::Timestamp)
            .ok_or_else(|| malformed("date formatted string")),
        Kind::DateTime => time::parse_date_time(text)
            .map(Val::Timestamp)
            .ok_or_else(|| malformed("date-time formatted string")),
        // Go reads what lines base64 is broken into.
        Kind::Bytes => URL_SAFE
            .decode(text.replace(['\r', '\n'], ""))
            .map(|bytes| Val::Bytes(bytes.into()))
            .map_err(|_| malformed("byte formatted string")),
        _ => Ok(Val::string(text)),
    }
}

/// Reads a value without a schema.
pub fn read_any(value: &Value) -> Val<'_> {
    static ANY: Decl = Decl { kind: Kind::Any, nullable: true, max_elements: 0, min_bytes: 1 };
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

/// With the name that Go has for the type of what is stored.
fn invalid(expected: &str, got: Option<&Value>) -> EvalError {
    let Some(got) = got else {
        return EvalError::new(format!("invalid data, expected {expected}"));
    };
    let name = fp_go::type_of(got);
    EvalError::new(format!("invalid data, expected {expected}, got {name}"))
}
