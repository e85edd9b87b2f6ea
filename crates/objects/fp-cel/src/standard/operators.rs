//! Arithmetic, order, containers and strings.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::cost;
use super::signatures::{list_of_a, unknown_to};
use crate::error::EvalError;
use crate::function::{Call, Context, Function, Overload};
use crate::types::Type;
use crate::value::time::{MAX_SECS, MIN_SECS};
use crate::value::{Key, Map, Timestamp, Val, compare};

type Result<T> = std::result::Result<T, EvalError>;

const NANOS: i64 = 1_000_000_000;

fn overflow(what: &'static str) -> EvalError {
    EvalError::new(what)
}
const INT: &str = "integer overflow";
const UINT: &str = "unsigned integer overflow";
const DURATION: &str = "duration overflow";
const TIMESTAMP: &str = "timestamp overflow";

pub fn arithmetic() -> Vec<Function> {
    use Type::{Bytes, Double, Duration, Int, String, Timestamp, Uint};
    let two =
        |id, of: Type, call: Call| Overload::built_in(id, &[of.clone(), of.clone()], of, call);
    let mixed =
        |id, a: Type, b: Type, to: Type, call: Call| Overload::built_in(id, &[a, b], to, call);
    let sized = |overload: Overload| overload.estimate(cost::estimate_add).cost_if_known(cost::add);
    vec![
        Function::new(
            "_+_",
            vec![
                sized(two("add_bytes", Bytes, add)),
                two("add_double", Double, add),
                two("add_duration_duration", Duration, add),
                mixed("add_duration_timestamp", Duration, Timestamp, Timestamp, add),
                mixed("add_timestamp_duration", Timestamp, Duration, Timestamp, add),
                two("add_int64", Int, add),
                two("add_list", list_of_a(), add).estimate(cost::estimate_add_list),
                sized(two("add_string", String, add)),
                two("add_uint64", Uint, add),
            ],
        ),
        Function::new(
            "_/_",
            vec![
                two("divide_double", Double, divide),
                two("divide_int64", Int, divide),
                two("divide_uint64", Uint, divide),
            ],
        ),
        Function::new(
            "_%_",
            vec![two("modulo_int64", Int, modulo), two("modulo_uint64", Uint, modulo)],
        ),
        Function::new(
            "_*_",
            vec![
                two("multiply_double", Double, multiply),
                two("multiply_int64", Int, multiply),
                two("multiply_uint64", Uint, multiply),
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
                two("subtract_double", Double, subtract),
                two("subtract_duration_duration", Duration, subtract),
                two("subtract_int64", Int, subtract),
                mixed("subtract_timestamp_duration", Timestamp, Duration, Timestamp, subtract),
                mixed("subtract_timestamp_timestamp", Timestamp, Timestamp, Duration, subtract),
                two("subtract_uint64", Uint, subtract),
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
        // Declared once per process, and kept as long as it.
        let id = &*Box::leak(format!("{prefix}_{suffix}").into_boxed_str());
        let overload = Overload::built_in(id, &[a, b], Bool, call);
        if by_size {
            overload.estimate(cost::estimate_compare).cost_if_known(cost::compare)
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
        (Val::Int(a), Val::Int(b)) => Val::Int(a.checked_add(*b).ok_or_else(|| overflow(INT))?),
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a.checked_add(*b).ok_or_else(|| overflow(UINT))?),
        (Val::Double(a), Val::Double(b)) => Val::Double(a + b),
        (Val::String(a), Val::String(b)) => {
            let mut text = String::with_capacity(a.len() + b.len());
            text.push_str(a);
            text.push_str(b);
            Val::string(text)
        }
        (Val::Bytes(a), Val::Bytes(b)) => Val::Bytes([&**a, &**b].concat().into()),
        (Val::Duration(a), Val::Duration(b)) => {
            Val::Duration(a.checked_add(*b).ok_or_else(|| overflow(DURATION))?)
        }
        (Val::Timestamp(at), Val::Duration(by)) | (Val::Duration(by), Val::Timestamp(at)) => {
            Val::Timestamp(shifted(*at, *by)?)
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
        _ => return Err(unknown_to("_+_")),
    };
    Ok(sum)
}

fn shifted(at: Timestamp, by: i64) -> Result<Timestamp> {
    let nanos = i64::from(at.nanos) + by % NANOS;
    let carry = nanos.div_euclid(NANOS);
    let secs = at.secs + by / NANOS + carry;
    if !(MIN_SECS..=MAX_SECS).contains(&secs) {
        return Err(overflow(TIMESTAMP));
    }
    Ok(Timestamp { secs, nanos: nanos.rem_euclid(NANOS) as u32, offset_secs: at.offset_secs })
}

pub fn subtract<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let difference = match pair(args)? {
        (Val::Int(a), Val::Int(b)) => Val::Int(a.checked_sub(*b).ok_or_else(|| overflow(INT))?),
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a.checked_sub(*b).ok_or_else(|| overflow(UINT))?),
        (Val::Double(a), Val::Double(b)) => Val::Double(a - b),
        (Val::Duration(a), Val::Duration(b)) => {
            Val::Duration(a.checked_sub(*b).ok_or_else(|| overflow(DURATION))?)
        }
        (Val::Timestamp(at), Val::Duration(by)) => {
            let by = by.checked_neg().ok_or_else(|| overflow(DURATION))?;
            Val::Timestamp(shifted(*at, by)?)
        }
        (Val::Timestamp(a), Val::Timestamp(b)) => {
            let secs = (a.secs - b.secs).checked_mul(NANOS);
            let nanos = i64::from(a.nanos) - i64::from(b.nanos);
            let all = secs.and_then(|s| s.checked_add(nanos));
            // Go takes its integers' word for it here.
            Val::Duration(all.ok_or_else(|| overflow(INT))?)
        }
        (Val::Int(_) | Val::Uint(_) | Val::Double(_) | Val::Duration(_) | Val::Timestamp(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unknown_to("_-_")),
    };
    Ok(difference)
}

pub fn multiply<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let product = match pair(args)? {
        (Val::Int(a), Val::Int(b)) => Val::Int(a.checked_mul(*b).ok_or_else(|| overflow(INT))?),
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a.checked_mul(*b).ok_or_else(|| overflow(UINT))?),
        (Val::Double(a), Val::Double(b)) => Val::Double(a * b),
        (Val::Int(_) | Val::Uint(_) | Val::Double(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unknown_to("_*_")),
    };
    Ok(product)
}

pub fn divide<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let quotient = match pair(args)? {
        (Val::Int(_), Val::Int(0)) | (Val::Uint(_), Val::Uint(0)) => {
            return Err(EvalError::new("division by zero"));
        }
        (Val::Int(a), Val::Int(b)) => Val::Int(a.checked_div(*b).ok_or_else(|| overflow(INT))?),
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a / b),
        (Val::Double(a), Val::Double(b)) => Val::Double(a / b),
        (Val::Int(_) | Val::Uint(_) | Val::Double(_), _) => {
            return Err(EvalError::no_such_overload());
        }
        _ => return Err(unknown_to("_/_")),
    };
    Ok(quotient)
}

pub fn modulo<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let rest = match pair(args)? {
        (Val::Int(_), Val::Int(0)) | (Val::Uint(_), Val::Uint(0)) => {
            return Err(EvalError::new("modulus by zero"));
        }
        (Val::Int(a), Val::Int(b)) => Val::Int(a.checked_rem(*b).ok_or_else(|| overflow(INT))?),
        (Val::Uint(a), Val::Uint(b)) => Val::Uint(a % b),
        (Val::Int(_) | Val::Uint(_), _) => return Err(EvalError::no_such_overload()),
        _ => return Err(unknown_to("_%_")),
    };
    Ok(rest)
}

pub fn negate<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Int(n)] => n.checked_neg().map(Val::Int).ok_or_else(|| overflow(INT)),
        [Val::Double(d)] => Ok(Val::Double(-d)),
        [Val::Duration(d)] => d.checked_neg().map(Val::Duration).ok_or_else(|| overflow(DURATION)),
        [Val::Bool(_) | Val::String(_) | Val::Timestamp(_) | Val::Optional(_)] => {
            Err(EvalError::no_such_overload())
        }
        _ => Err(unknown_to("-_")),
    }
}

fn ordered<'a>(function: &str, args: &[Val<'a>], holds: fn(Ordering) -> bool) -> Result<Val<'a>> {
    let (a, b) = pair(args)?;
    if !a.is_ordered() {
        return Err(unknown_to(function));
    }
    compare(a, b).map(|order| Val::Bool(holds(order)))
}

pub fn less<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    ordered("_<_", args, Ordering::is_lt)
}

pub fn less_equals<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    ordered("_<=_", args, Ordering::is_le)
}

pub fn greater<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    ordered("_>_", args, Ordering::is_gt)
}

pub fn greater_equals<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    ordered("_>=_", args, Ordering::is_ge)
}

pub fn size<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [val @ (Val::String(_) | Val::Bytes(_) | Val::List(_) | Val::Map(_))] => {
            Ok(Val::Int(val.actual_size() as i64))
        }
        _ => Err(unknown_to("size")),
    }
}

pub fn within<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match pair(args)? {
        (item, Val::List(list)) => list.contains(item).map(Val::Bool),
        (key, Val::Map(map)) => map.find(key).map(|found| Val::Bool(found.is_some())),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn texts<'v>(args: &'v [Val<'_>]) -> Result<(&'v str, &'v str)> {
    let (a, b) = pair(args)?;
    a.as_str().zip(b.as_str()).ok_or_else(EvalError::no_such_overload)
}

pub fn contains<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    texts(args).map(|(text, part)| Val::Bool(text.contains(part)))
}

pub fn starts_with<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    texts(args).map(|(text, part)| Val::Bool(text.starts_with(part)))
}

pub fn ends_with<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    texts(args).map(|(text, part)| Val::Bool(text.ends_with(part)))
}

pub fn matches<'a>(context: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    let (text, pattern) = pair(args)?;
    let Some(text) = text.as_str() else { return Err(unknown_to("matches")) };
    let pattern = pattern.as_str().ok_or_else(EvalError::no_such_overload)?;
    let regex = context.patterns.compile(pattern).map_err(EvalError::new)?;
    Ok(Val::Bool(regex.is_match(text, context.patterns.budget())?))
}

/// Puts a key and value, or another map, into a map; a key must be new. The first argument is given
/// away by the evaluator where it can be, so that the map grows in place.
pub fn insert<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Map(map), key, value] => {
            let mut entries = entries(map)?;
            put(&mut entries, key, value)?;
            Ok(Val::Map(Map::Made(entries)))
        }
        [Val::Map(map), Val::Map(more)] => {
            let mut all = entries(map)?;
            for key in more.keys() {
                if let Some(value) = more.find(&key)? {
                    put(&mut all, &key, &value)?;
                }
            }
            Ok(Val::Map(Map::Made(all)))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}

type Entries<'a> = Arc<BTreeMap<Key<'a>, (Val<'a>, Val<'a>)>>;

fn entries<'a>(map: &Map<'a>) -> Result<Entries<'a>> {
    if let Map::Made(entries) = map {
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

/// Adds an entry whose key must be new.
pub fn put<'a>(entries: &mut Entries<'a>, key: &Val<'a>, value: &Val<'a>) -> Result<()> {
    let Some(by) = Key::new(key) else { return Err(EvalError::no_such_overload()) };
    if entries.contains_key(&by) {
        return Err(EvalError::new(format!("insert failed: key {} already exists", key.show())));
    }
    Arc::make_mut(entries).insert(by, (key.clone(), value.clone()));
    Ok(())
}
