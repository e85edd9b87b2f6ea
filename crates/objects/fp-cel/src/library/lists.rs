//! The list functions `isSorted`, `sum`, `min`, `max`, `indexOf` and `lastIndexOf`
//! (`library/lists.go`).

use std::cmp::Ordering;

use super::arguments::list;
use super::costs::scan;
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::{Val, compare, equal};

/// The comparable types, in the order in which Kubernetes declares their overloads.
pub(super) const ORDERED: [Type; 8] = [
    Type::Int,
    Type::Uint,
    Type::Double,
    Type::Bool,
    Type::Duration,
    Type::Timestamp,
    Type::String,
    Type::Bytes,
];
const SORTED: [&str; 8] = [
    "list_int_is_sorted_bool",
    "list_uint_is_sorted_bool",
    "list_double_is_sorted_bool",
    "list_bool_is_sorted_bool",
    "list_duration_is_sorted_bool",
    "list_timestamp_is_sorted_bool",
    "list_string_is_sorted_bool",
    "list_bytes_is_sorted_bool",
];
const MAX: [&str; 8] = [
    "list_int_max_int",
    "list_uint_max_uint",
    "list_double_max_double",
    "list_bool_max_bool",
    "list_duration_max_duration",
    "list_timestamp_max_timestamp",
    "list_string_max_string",
    "list_bytes_max_bytes",
];
const MIN: [&str; 8] = [
    "list_int_min_int",
    "list_uint_min_uint",
    "list_double_min_double",
    "list_bool_min_bool",
    "list_duration_min_duration",
    "list_timestamp_min_timestamp",
    "list_string_min_string",
    "list_bytes_min_bytes",
];

pub fn functions() -> Vec<Function> {
    let item = Type::Param("A");
    let index = |name, id, call: Call| {
        let params = [Type::list(item.clone()), item.clone()];
        Function::new(name, vec![scan(Overload::member(id, &params, Type::Int, call))])
    };
    let each = |ids: [&'static str; 8], call: Call| {
        let overloads = ORDERED.into_iter().zip(ids);
        overloads.map(|(ty, id)| list_overload(id, &ty, ty.clone(), call)).collect()
    };
    let sorted = ORDERED.into_iter().zip(SORTED);
    let sorted =
        sorted.map(|(ty, id)| list_overload(id, &ty, Type::Bool, |_, args| is_sorted(args)));
    let sums: [(Type, &'static str, Call); 4] = [
        (Type::Int, "list_int_sum_int", |_, args| sum(args, Val::Int(0))),
        (Type::Uint, "list_uint_sum_uint", |_, args| sum(args, Val::Uint(0))),
        (Type::Double, "list_double_sum_double", |_, args| sum(args, Val::Double(0.0))),
        (Type::Duration, "list_duration_sum_duration", |_, args| sum(args, Val::Duration(0))),
    ];
    let sums = sums.map(|(ty, id, call)| list_overload(id, &ty, ty.clone(), call));
    vec![
        Function::new("isSorted", sorted.collect()),
        Function::new("sum", sums.into()),
        Function::new("max", each(MAX, |_, args| extremum(args, "max", Ordering::Less))),
        Function::new("min", each(MIN, |_, args| extremum(args, "min", Ordering::Greater))),
        index("indexOf", "list_a_index_of_int", |_, args| position(args, false)),
        index("lastIndexOf", "list_a_last_index_of_int", |_, args| position(args, true)),
    ]
}

fn list_overload(id: &'static str, item: &Type, result: Type, call: Call) -> Overload {
    scan(Overload::member(id, &[Type::list(item.clone())], result, call))
}

/// Returns the item, or an error if its type has no ordering.
fn require_ordered(item: Val<'_>) -> Result<Val<'_>, EvalError> {
    if item.is_ordered() { Ok(item) } else { Err(EvalError::no_such_overload()) }
}

/// Items that cannot be compared with each other count as sorted.
fn is_sorted<'a>(args: &[Val<'a>]) -> Result<Val<'a>, EvalError> {
    let mut previous: Option<Val<'a>> = None;
    for item in list(args, 0)?.iter() {
        let item = require_ordered(item?)?;
        if previous.is_some_and(|p| compare(&p, &item) == Ok(Ordering::Greater)) {
            return Ok(Val::Bool(false));
        }
        previous = Some(item);
    }
    Ok(Val::Bool(true))
}

/// Returns the minimum or maximum, preferring the first of equal items. The current best is
/// replaced when it compares as `worse` to a later item.
fn extremum<'a>(args: &[Val<'a>], name: &str, worse: Ordering) -> Result<Val<'a>, EvalError> {
    let mut best: Option<Val<'a>> = None;
    for item in list(args, 0)?.iter() {
        let item = require_ordered(item?)?;
        if best.as_ref().is_none_or(|best| compare(best, &item) == Ok(worse)) {
            best = Some(item);
        }
    }
    best.ok_or_else(|| EvalError::new(format!("{name} called on empty list")))
}

fn sum<'a>(args: &[Val<'a>], zero: Val<'a>) -> Result<Val<'a>, EvalError> {
    let overflow = |message: &'static str| EvalError::new(message);
    list(args, 0)?.iter().try_fold(zero, |sum, item| match (sum, item?) {
        (Val::Int(a), Val::Int(b)) => {
            a.checked_add(b).map(Val::Int).ok_or_else(|| overflow("integer overflow"))
        }
        (Val::Uint(a), Val::Uint(b)) => {
            a.checked_add(b).map(Val::Uint).ok_or_else(|| overflow("unsigned integer overflow"))
        }
        (Val::Double(a), Val::Double(b)) => Ok(Val::Double(a + b)),
        (Val::Duration(a), Val::Duration(b)) => {
            a.checked_add(b).map(Val::Duration).ok_or_else(|| overflow("duration overflow"))
        }
        _ => Err(EvalError::no_such_overload()),
    })
}

/// Returns the index of the first or last equal item, or -1. A failed comparison counts as unequal.
fn position<'a>(args: &[Val<'a>], last: bool) -> Result<Val<'a>, EvalError> {
    let (list, needle) = (list(args, 0)?, args.get(1).ok_or_else(EvalError::no_such_overload)?);
    let matches = |i: &usize| list.get(*i).and_then(|item| equal(&item, needle)) == Ok(true);
    let mut indices = 0..list.len();
    let found = if last { indices.rfind(matches) } else { indices.find(matches) };
    Ok(Val::Int(found.map_or(-1, |i| i as i64)))
}
