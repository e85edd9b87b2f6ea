//! Equality and ordering (`common/types/*.go`, and `valuesunstructured.go` for input JSON).

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use fp_object::Value;

use super::{List, Map, Str, Timestamp, Val, read};
use crate::decl::ListKind;
use crate::error::EvalError;

impl PartialEq for Timestamp {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Timestamp {}

impl PartialOrd for Timestamp {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Timestamp {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.secs, self.nanos).cmp(&(other.secs, other.nanos))
    }
}

/// Returns whether two values are equal. Numbers are compared by value, regardless of their type.
/// As in Kubernetes, comparing a schema-typed list or map with a different type is an error.
pub fn equal<'a>(a: &Val<'a>, b: &Val<'a>) -> Result<bool, EvalError> {
    let same = match (a, b) {
        (Val::Null, Val::Null) => true,
        (Val::Null, _) | (_, Val::Null) => false,
        (Val::Bool(a), Val::Bool(b)) => a == b,
        (Val::String(a), Val::String(b)) => **a == **b,
        (Val::Bytes(a), Val::Bytes(b)) => a == b,
        (Val::Duration(a), Val::Duration(b)) => a == b,
        (Val::Timestamp(a), Val::Timestamp(b)) => a == b,
        (Val::Type(a), Val::Type(b)) => a.name() == b.name(),
        (Val::Opaque(a), Val::Opaque(b)) => {
            return a.equal(&**b).ok_or_else(EvalError::no_such_overload);
        }
        (Val::Opaque(_), _) => return Err(EvalError::no_such_overload()),
        (Val::Optional(a), Val::Optional(b)) => match (a, b) {
            (Some(a), Some(b)) => return equal(a, b),
            (a, b) => a.is_none() && b.is_none(),
        },
        (Val::List(a), Val::List(b)) => return equal_lists(a, b),
        (Val::Map(a), Val::Map(b)) => return equal_maps(a, b),
        (Val::List(list), _) if list.is_typed() => return Err(EvalError::no_such_overload()),
        (Val::Map(map), _) if map.is_typed() => return Err(EvalError::no_such_overload()),
        (Val::Unknown(a), Val::Unknown(b)) => a == b,
        (Val::Unknown(a), b) => is_same_json(a, b),
        (a, b) => compare_numbers(a, b) == Some(Ordering::Equal),
    };
    Ok(same)
}

fn is_same_json(a: &Value, b: &Val<'_>) -> bool {
    match b {
        Val::String(b) => a.as_str() == Some(b),
        Val::Bool(b) => a.as_bool() == Some(*b),
        Val::Int(b) => a.as_i64() == Some(*b),
        Val::Double(b) => a.is_f64() && a.as_f64() == Some(*b),
        Val::List(List::Stored { items, .. }) => a.as_array().is_some_and(|a| a == items),
        Val::Map(Map::Object { members, .. } | Map::Stored { members, .. } | Map::Any(members)) => {
            a.as_object() == Some(members)
        }
        _ => false,
    }
}

/// Returns `None` if either value is NaN or is not numeric.
pub fn compare_numbers(a: &Val<'_>, b: &Val<'_>) -> Option<Ordering> {
    match (a, b) {
        (Val::Int(a), Val::Int(b)) => Some(a.cmp(b)),
        (Val::Uint(a), Val::Uint(b)) => Some(a.cmp(b)),
        (Val::Int(a), Val::Uint(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        (Val::Uint(a), Val::Int(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        // Mixed comparisons convert the integer to a double, which cannot overflow.
        (Val::Double(a), Val::Double(b)) => a.partial_cmp(b),
        (Val::Double(a), Val::Int(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Double(a), Val::Uint(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Int(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        (Val::Uint(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        _ => None,
    }
}

/// Orders two values of the same type, or any two numbers.
pub fn compare(a: &Val<'_>, b: &Val<'_>) -> Result<Ordering, EvalError> {
    let order = match (a, b) {
        (Val::Bool(a), Val::Bool(b)) => a.cmp(b),
        (Val::String(a), Val::String(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Val::Bytes(a), Val::Bytes(b)) => a.cmp(b),
        (Val::Duration(a), Val::Duration(b)) => a.cmp(b),
        (Val::Timestamp(a), Val::Timestamp(b)) => a.cmp(b),
        (
            Val::Int(_) | Val::Uint(_) | Val::Double(_),
            Val::Int(_) | Val::Uint(_) | Val::Double(_),
        ) => {
            return compare_numbers(a, b)
                .ok_or_else(|| EvalError::new("NaN values cannot be ordered"));
        }
        _ => return Err(EvalError::no_such_overload()),
    };
    Ok(order)
}

fn equal_lists<'a>(a: &List<'a>, b: &List<'a>) -> Result<bool, EvalError> {
    if a.len() != b.len() {
        return Ok(false);
    }
    let kind = match a {
        List::Stored { kind, .. } | List::Joined { kind, .. } if a.is_typed() => *kind,
        _ => {
            for at in 0..a.len() {
                // cel-go's lists ignore items that cannot be compared.
                let (left, other) = (a.get(at), b.get(at));
                if left.and_then(|left| equal(&left, &other?)) == Ok(false) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
    };
    match kind {
        ListKind::Set => {
            let keys: Result<HashSet<_>, _> = a.iter().map(|item| scalar_key(&item?)).collect();
            let keys = keys?;
            for item in b.iter() {
                if !keys.contains(&scalar_key(&item?)?) {
                    return Ok(false);
                }
            }
        }
        ListKind::Map(names) => {
            let mut by_key = HashMap::with_capacity(a.len());
            for item in a.iter() {
                let item = item?;
                by_key.insert(map_key(&item, names)?, item);
            }
            for item in b.iter() {
                let item = item?;
                let Some(left) = by_key.get(&map_key(&item, names)?) else { return Ok(false) };
                if !equal(left, &item)? {
                    return Ok(false);
                }
            }
        }
        ListKind::Atomic => {
            for i in 0..a.len() {
                if !equal(&a.get(i)?, &b.get(i)?)? {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}

/// Encodes a scalar as a set key. The key includes the type, to match how Go compares interface
/// values.
pub(super) fn scalar_key(val: &Val<'_>) -> Result<String, EvalError> {
    Ok(match val {
        Val::String(s) => format!("s{}", &**s),
        Val::Bool(b) => format!("b{b}"),
        Val::Int(n) => format!("i{n}"),
        Val::Uint(n) => format!("u{n}"),
        Val::Double(d) => format!("d{d}"),
        Val::Bytes(b) => format!("x{b:?}"),
        Val::Duration(d) => format!("t{d}"),
        Val::Timestamp(at) => format!("m{}.{}", at.secs, at.nanos),
        _ => return Err(EvalError::no_such_overload()),
    })
}

/// Encodes the key fields of an item in a list of type `map`. Returns `None` if the value cannot be
/// an item of such a list.
pub(super) fn map_key<'a>(item: &Val<'a>, names: &[Box<str>]) -> Result<Option<String>, EvalError> {
    let Val::Map(map) = item else { return Ok(None) };
    let mut key = String::new();
    for name in names {
        let member = match map {
            Map::Object { members, .. } | Map::Stored { members, .. } | Map::Any(members) => {
                match members.get(&**name) {
                    Some(value) => key.push_str(&fp_object::json::to_string(value)),
                    None => key.push('-'),
                }
                key.push('\0');
                continue;
            }
            Map::Owned(_) => map.find(&Val::String(Str::Shared((**name).into())))?,
        };
        match member {
            Some(Val::String(s)) => {
                key.push_str(&fp_object::json::to_string(&Value::String((*s).to_owned())));
            }
            Some(Val::Bool(b)) => key.push_str(if b { "true" } else { "false" }),
            Some(Val::Int(n)) => key.push_str(&n.to_string()),
            Some(_) => return Ok(None),
            None => key.push('-'),
        }
        key.push('\0');
    }
    Ok(Some(key))
}

fn equal_maps<'a>(a: &Map<'a>, b: &Map<'a>) -> Result<bool, EvalError> {
    if a.len() != b.len() {
        return Ok(false);
    }
    match a {
        Map::Object { members, decl } => {
            for (name, value) in *members {
                let Some(field) = decl.by_json_name(name) else {
                    // A field outside the schema is compared as JSON, but only if both objects have
                    // it.
                    let Map::Object { members: others, .. } = b else {
                        return Err(EvalError::no_such_overload());
                    };
                    if others.get(name).is_some_and(|other| other != value) {
                        return Ok(false);
                    }
                    continue;
                };
                let escaped = field.escaped.as_deref().unwrap_or(name);
                let left = if value.is_null() { None } else { Some(read(value, &field.decl)?) };
                let other = match b {
                    Map::Object { members, decl } => match decl.by_json_name(name) {
                        Some(field) => match members.get(name) {
                            None | Some(Value::Null) => None,
                            Some(value) => Some(read(value, &field.decl)?),
                        },
                        None => None,
                    },
                    _ => b.find(&Val::String(Str::Shared(escaped.into())))?,
                };
                match (left, other) {
                    (None, None) => {}
                    (Some(left), Some(other)) => {
                        if !equal(&left, &other)? {
                            return Ok(false);
                        }
                    }
                    _ => return Ok(false),
                }
            }
            Ok(true)
        }
        Map::Stored { members, decl } => {
            for (name, value) in *members {
                let Some(other) = b.find(&Val::string(name.as_str()))? else { return Ok(false) };
                if !equal(&read(value, decl)?, &other)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        Map::Any(_) | Map::Owned(_) => {
            for key in a.keys() {
                let Ok(Some(left)) = a.find(&key) else { continue };
                match b.find(&key) {
                    Ok(None) => return Ok(false),
                    // As in lists, values that cannot be compared are ignored.
                    Ok(Some(other)) if equal(&left, &other) == Ok(false) => return Ok(false),
                    _ => {}
                }
            }
            Ok(true)
        }
    }
}
