//! Equality and order (`common/types/*.go`; of stored values `valuesunstructured.go`).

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

/// Whether two values are equal; numbers of all types are compared by value. A stored list or map
/// beside what is none is an error, as in Kubernetes.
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

/// `None`: not both numbers, or NaN.
pub fn compare_numbers(a: &Val<'_>, b: &Val<'_>) -> Option<Ordering> {
    match (a, b) {
        (Val::Int(a), Val::Int(b)) => Some(a.cmp(b)),
        (Val::Uint(a), Val::Uint(b)) => Some(a.cmp(b)),
        (Val::Int(a), Val::Uint(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        (Val::Uint(a), Val::Int(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        // Integers are compared with doubles as doubles, whose range they keep within.
        (Val::Double(a), Val::Double(b)) => a.partial_cmp(b),
        (Val::Double(a), Val::Int(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Double(a), Val::Uint(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Int(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        (Val::Uint(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        _ => None,
    }
}

/// The order of two values of one type, or two numbers.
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
                // An item that does not compare is passed over by cel-go's lists.
                let (mine, other) = (a.get(at), b.get(at));
                if mine.and_then(|mine| equal(&mine, &other?)) == Ok(false) {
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
                let Some(mine) = by_key.get(&map_key(&item, names)?) else { return Ok(false) };
                if !equal(mine, &item)? {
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

/// A scalar as a key of a set: what Go compares as interface values, type and value.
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

/// The values of an item's keys; `None`: it cannot be an item of the list.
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
            Map::Made(_) => map.find(&Val::String(Str::Shared((**name).into())))?,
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
                let Some(field) = decl.stored(name) else {
                    // Not of the schema: compared as JSON, if the other has it at all.
                    let Map::Object { members: others, .. } = b else {
                        return Err(EvalError::no_such_overload());
                    };
                    if others.get(name).is_some_and(|other| other != value) {
                        return Ok(false);
                    }
                    continue;
                };
                let escaped = field.escaped.as_deref().unwrap_or(name);
                let mine = if value.is_null() { None } else { Some(read(value, &field.decl)?) };
                let other = match b {
                    Map::Object { members, decl } => match decl.stored(name) {
                        Some(field) => match members.get(name) {
                            None | Some(Value::Null) => None,
                            Some(value) => Some(read(value, &field.decl)?),
                        },
                        None => None,
                    },
                    _ => b.find(&Val::String(Str::Shared(escaped.into())))?,
                };
                match (mine, other) {
                    (None, None) => {}
                    (Some(mine), Some(other)) => {
                        if !equal(&mine, &other)? {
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
        Map::Any(_) | Map::Made(_) => {
            for key in a.keys() {
                let Ok(Some(mine)) = a.find(&key) else { continue };
                match b.find(&key) {
                    Ok(None) => return Ok(false),
                    // As in lists, what does not compare is passed over.
                    Ok(Some(other)) if equal(&mine, &other) == Ok(false) => return Ok(false),
                    _ => {}
                }
            }
            Ok(true)
        }
    }
}
