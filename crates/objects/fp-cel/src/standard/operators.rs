//! Arithmetic, comparison, container and string operators.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::cost;
use super::signatures::{list_of_a, unsupported_operand};
use crate::error::EvalError;
use crate::function::{Call, Context, Function, Overload};
use crate::types::Type;
use crate::value::time::{MAX_SECS, MIN_SECS};
use crate::value::{Map, MapKey, Timestamp, Val, compare};

type Result<T> = std::result::Result<T, EvalError>;

const NANOS_PER_SEC: i64 = 1_000_000_000;

fn overflow(message: &'static str) -> EvalError {
    EvalError::new(message)
}
const INT_OVERFLOW: &str = "integer overflow";
const UINT_OVERFLOW: &str = "unsigned integer overflow";
const DURATION_OVERFLOW: &str = "duration overflow";
const TIMESTAMP_OVERFLOW: &str = "timestamp overflow";

pub fn arithmetic() -> Vec<Function> {
    use Type::{Bytes, Double, Duration, Int, String, Timestamp, Uint};
    let binary =
        |id, ty: Type, call: Call| Overload::built_in(id, &[ty.clone(), ty.clone()], ty, call);
    let mixed =
        |id, a: Type, b: Type, to: Type, call: Call| Overload::built_in(id, &[a, b], to, call);
    let sized =
        |overload: Overload| overload.estimate(cost::estimate_add).cost_if_resolved(cost::add);
    vec![
        Function::new(
            "_+_",
            vec![
                sized(binary("add_bytes", Bytes, add)),
                binary("add_double", Double, add),
                binary("add_duration_duration", Duration, add),
                mixed("add_duration_timestamp", Duration, Timestamp, Timestamp, add),
                mixed("add_timestamp_duration", Timestamp, Duration, Timestamp, add),
                binary("add_int64", Int, add),
                binary("add_list", list_of_a(), add).estimate(cost::estimate_add_list),
                sized(binary("add_string", String, add)),
                binary("add_uint64", Uint, add),
            ],
        ),
        Function::new(
            "_/_",
            vec![
                binary("divide_double", Double, divide),
                binary("divide_int64", Int, divide),
                binary("divide_uint64", Uint, divide),
            ],
        ),
        Function::new(
            "_%_",
            vec![binary("modulo_int64", Int, modulo), binary("modulo_uint64", Uint, modulo)],
        ),
        Function::new(
            "_*_",
            vec![
                binary("multiply_double", Double, multiply),
                binary("multiply_int64", Int, multiply),
                binary("multiply_uint64", Uint, multiply),
            ],
        ),
        Function::new(
            "-_",
            vec![
                Overload::built_in("negate_double", &[Double], Double, negate),
                Overload::built_in("negate_int64", &[Int], Int, negate),
            ],
        ),
        Function::new(
            "_-_",
            vec![
                binary("subtract_double", Double, subtract),
                binary("subtract_duration_duration", Duration, subtract),
                binary("subtract_int64", Int, subtract),
                mixed("subtract_timestamp_duration", Timestamp, Duration, Timestamp, subtract),
                mixed("subtract_timestamp_timestamp", Timestamp, Timestamp, Duration, subtract),
                binary("subtract_uint64", Uint, subtract),
            ],
        ),
    ]
}

pub fn relations() -> Vec<Function> {
    vec![
        relation("_<_", "less", less),
        relation("_<=_", "less_equals", less_equals),
        relation("_>_", "greater", greater),
        relation("_>=_", "greater_equals", greater_equals),
    ]
}

fn relation(name: &'static str, prefix: &'static str, call: Call) -> Function {
    use Type::{Bool, Bytes, Double, Duration, Int, String, Timestamp, Uint};
    let pairs: [(&str, Type, Type); 14] = [
        ("bool", Bool, Bool),
        ("int64", Int, Int),
        ("int64_double", Int, Double),
        ("int64_uint64", Int, Uint),
        ("uint64", Uint, Uint),
        ("uint64_double", Uint, Double),
        ("uint64_int64", Uint, Int),
        ("double", Double, Double),
        ("double_int64", Double, Int),
        ("double_uint64", Double, Uint),
        ("string", String, String),
        ("bytes", Bytes, Bytes),
        ("timestamp", Timestamp, Timestamp),
        ("duration", Duration, Duration),
    ];
    let overloads = pairs.into_iter().map(|(suffix, a, b)| {
        let by_size = matches!(suffix, "string" | "bytes");
        // Leaking is fine, because each library is built once and lives for the whole process.
        let id = &*Box::leak(format!("{prefix}_{suffix}").into_boxed_str());
        let overload = Overload::built_in(id, &[a, b], Bool, call);
        if by_size {
            overload.estimate(cost::estimate_compare).cost_if_resolved(cost::compare)
        } else {
            overload
        }
    });
    Function::new(name, overloads.collect())
}

fn pair<'v, 'a>(args: &'v [Val<'a>]) -> Result<(&'v Val<'a>, &'v Val<'a>)> {
    let [a, b] = args else { return Err(EvalError::no_such_overload()) };
    Ok((a, b))
}

pub fn not<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Bool(b)] => Ok(Val::Bool(!b)),
        _ => Err(EvalError::no_such_overload()),
    }
}

pub fn add<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let sum = match pair(args)? {
        (Val::Int(a), Val::Int(b)) => {
            Val::Int(a.checked_add(*b).ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Uint(a), Val::Uint(b)) => {
            Val::Uint(a.checked_add(*b).ok_or_else(|| overflow(UINT_OVERFLOW))?)
        }
        (Val::Double(a), Val::Double(b)) => Val::Double(a + b),
        (Val::String(a), Val::String(b)) => {
            let mut text = String::with_capacity(a.len() + b.len());
            text.push_str(a);
            text.push_str(b);
            Val::string(text)
        }
        (Val::Bytes(a), Val::Bytes(b)) => Val::Bytes([&**a, &**b].concat().into()),
        (Val::Duration(a), Val::Duration(b)) => {
            Val::Duration(a.checked_add(*b).ok_or_else(|| overflow(DURATION_OVERFLOW))?)
        }
        (Val::Timestamp(at), Val::Duration(by)) | (Val::Duration(by), Val::Timestamp(at)) => {
            Val::Timestamp(add_duration(*at, *by)?)
        }
        (Val::List(a), Val::List(b)) => Val::List(a.concat(b)?),
        (
            Val::Int(_)
            | Val::Uint(_)
            | Val::Double(_)
            | Val::String(_)
            | Val::Bytes(_)
            | Val::Duration(_)
            | Val::Timestamp(_)
            | Val::List(_),
            _,
        ) => return Err(EvalError::no_such_overload()),
        _ => return Err(unsupported_operand("_+_")),
    };
    Ok(sum)
}

fn add_duration(at: Timestamp, by: i64) -> Result<Timestamp> {
    let nanos = i64::from(at.nanos) + by % NANOS_PER_SEC;
    let carry = nanos.div_euclid(NANOS_PER_SEC);
    let secs = at.secs + by / NANOS_PER_SEC + carry;
    if !(MIN_SECS..=MAX_SECS).contains(&secs) {
        return Err(overflow(TIMESTAMP_OVERFLOW));
    }
    Ok(Timestamp {
        secs,
        nanos: nanos.rem_euclid(NANOS_PER_SEC) as u32,
        offset_secs: at.offset_secs,
    })
}

pub fn subtract<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let difference = match pair(args)? {
        (Val::Int(a), Val::Int(b)) => {
            Val::Int(a.checked_sub(*b).ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Uint(a), Val::Uint(b)) => {
            Val::Uint(a.checked_sub(*b).ok_or_else(|| overflow(UINT_OVERFLOW))?)
        }
        (Val::Double(a), Val::Double(b)) => Val::Double(a - b),
        (Val::Duration(a), Val::Duration(b)) => {
            Val::Duration(a.checked_sub(*b).ok_or_else(|| overflow(DURATION_OVERFLOW))?)
        }
        (Val::Timestamp(at), Val::Duration(by)) => {
            let by = by.checked_neg().ok_or_else(|| overflow(DURATION_OVERFLOW))?;
            Val::Timestamp(add_duration(*at, by)?)
        }
        (Val::Timestamp(a), Val::Timestamp(b)) => {
            let secs = (a.secs - b.secs).checked_mul(NANOS_PER_SEC);
            let nanos = i64::from(a.nanos) - i64::from(b.nanos);
            let all = secs.and_then(|s| s.checked_add(nanos));
            // cel-go reports an integer overflow here, not a duration overflow.
            Val::Duration(all.ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Int(_) | Val::Uint(_) | Val::Double(_) | Val::Duration(_) | Val::Timestamp(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unsupported_operand("_-_")),
    };
    Ok(difference)
}

pub fn multiply<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let product = match pair(args)? {
        (Val::Int(a), Val::Int(b)) => {
            Val::Int(a.checked_mul(*b).ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Uint(a), Val::Uint(b)) => {
            Val::Uint(a.checked_mul(*b).ok_or_else(|| overflow(UINT_OVERFLOW))?)
        }
        (Val::Double(a), Val::Double(b)) => Val::Double(a * b),
        (Val::Int(_) | Val::Uint(_) | Val::Double(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unsupported_operand("_*_")),
    };
    Ok(product)
}

pub fn divide<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let quotient = match pair(args)? {
        (Val::Int(_), Val::Int(0)) | (Val::Uint(_), Val::Uint(0)) => {
            return Err(EvalError::new("division by zero"));
        }
        (Val::Int(a), Val::Int(b)) => {
            Val::Int(a.checked_div(*b).ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a / b),
        (Val::Double(a), Val::Double(b)) => Val::Double(a / b),
        (Val::Int(_) | Val::Uint(_) | Val::Double(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unsupported_operand("_/_")),
    };
    Ok(quotient)
}

pub fn modulo<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let remainder = match pair(args)? {
        (Val::Int(_), Val::Int(0)) | (Val::Uint(_), Val::Uint(0)) => {
            return Err(EvalError::new("modulus by zero"));
        }
        (Val::Int(a), Val::Int(b)) => {
            Val::Int(a.checked_rem(*b).ok_or_else(|| overflow(INT_OVERFLOW))?)
        }
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a % b),
        (Val::Int(_) | Val::Uint(_), _) => return Err(EvalError::no_such_overload()),
        _ => return Err(unsupported_operand("_%_")),
    };
    Ok(remainder)
}

pub fn negate<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Int(n)] => n.checked_neg().map(Val::Int).ok_or_else(|| overflow(INT_OVERFLOW)),
        [Val::Double(d)] => Ok(Val::Double(-d)),
        [Val::Duration(d)] => {
            d.checked_neg().map(Val::Duration).ok_or_else(|| overflow(DURATION_OVERFLOW))
        }
        [Val::Bool(_) | Val::String(_) | Val::Timestamp(_) | Val::Optional(_)] => {
            Err(EvalError::no_such_overload())
        }
        _ => Err(unsupported_operand("-_")),
    }
}

fn compare_with<'a>(
    function: &str,
    args: &[Val<'a>],
    predicate: fn(Ordering) -> bool,
) -> Result<Val<'a>> {
    let (a, b) = pair(args)?;
    if !a.is_ordered() {
        return Err(unsupported_operand(function));
    }
    compare(a, b).map(|order| Val::Bool(predicate(order)))
}

pub fn less<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    compare_with("_<_", args, Ordering::is_lt)
}

pub fn less_equals<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    compare_with("_<=_", args, Ordering::is_le)
}

pub fn greater<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    compare_with("_>_", args, Ordering::is_gt)
}

pub fn greater_equals<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    compare_with("_>=_", args, Ordering::is_ge)
}

pub fn size<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [val @ (Val::String(_) | Val::Bytes(_) | Val::List(_) | Val::Map(_))] => {
            Ok(Val::Int(val.actual_size() as i64))
        }
        _ => Err(unsupported_operand("size")),
    }
}

pub fn is_in<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match pair(args)? {
        (item, Val::List(list)) => list.contains(item).map(Val::Bool),
        (key, Val::Map(map)) => map.find(key).map(|found| Val::Bool(found.is_some())),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn string_pair<'v>(args: &'v [Val<'_>]) -> Result<(&'v str, &'v str)> {
    let (a, b) = pair(args)?;
    a.as_str().zip(b.as_str()).ok_or_else(EvalError::no_such_overload)
}

pub fn contains<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    string_pair(args).map(|(text, part)| Val::Bool(text.contains(part)))
}

pub fn starts_with<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    string_pair(args).map(|(text, part)| Val::Bool(text.starts_with(part)))
}

pub fn ends_with<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    string_pair(args).map(|(text, part)| Val::Bool(text.ends_with(part)))
}

pub fn matches<'a>(context: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let (text, pattern) = pair(args)?;
    let Some(text) = text.as_str() else { return Err(unsupported_operand("matches")) };
    let pattern = pattern.as_str().ok_or_else(EvalError::no_such_overload)?;
    let regex = context.patterns.compile(pattern).map_err(EvalError::new)?;
    Ok(Val::Bool(regex.is_match(text, context.patterns.budget())?))
}

/// Inserts a key and value, or all entries of another map, into a copy of a map. Fails on a
/// duplicate key. Where it can, the evaluator bypasses this function and inserts in place.
pub fn insert<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Map(map), key, value] => {
            let mut entries = entries(map)?;
            put(&mut entries, key, value)?;
            Ok(Val::Map(Map::Owned(entries)))
        }
        [Val::Map(map), Val::Map(more)] => {
            let mut all = entries(map)?;
            for key in more.keys() {
                if let Some(value) = more.find(&key)? {
                    put(&mut all, &key, &value)?;
                }
            }
            Ok(Val::Map(Map::Owned(all)))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}

type Entries<'a> = Arc<BTreeMap<MapKey<'a>, (Val<'a>, Val<'a>)>>;

fn entries<'a>(map: &Map<'a>) -> Result<Entries<'a>> {
    if let Map::Owned(entries) = map {
        return Ok(entries.clone());
    }
    let mut all = Arc::default();
    for key in map.keys() {
        if let Some(value) = map.find(&key)? {
            put(&mut all, &key, &value)?;
        }
    }
    Ok(all)
}

/// Inserts an entry. Fails if the key already exists.
pub fn put<'a>(entries: &mut Entries<'a>, key: &Val<'a>, value: &Val<'a>) -> Result<()> {
    let Some(map_key) = MapKey::new(key) else { return Err(EvalError::no_such_overload()) };
    if entries.contains_key(&map_key) {
        return Err(EvalError::new(format!(
            "insert failed: key {} already exists",
            key.to_go_string()
        )));
    }
    Arc::make_mut(entries).insert(map_key, (key.clone(), value.clone()));
    Ok(())
}
