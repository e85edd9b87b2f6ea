//! Lists made from lists: cel-go's list extension, version 3 (`ext/lists.go`).

mod sort;

use super::arguments::{check_cost, int, list};
use super::lists::ORDERED;
use crate::cost::{
    CallEstimate, Estimate, LIST_CREATE, Node, Range, RuntimeCost, STRING_TRAVERSAL,
};
use crate::error::EvalError;
use crate::function::{Function, Overload};
use crate::types::Type;
use crate::value::{List, Val, equal};

const SORT: [&str; 8] = [
    "list_int_sort",
    "list_uint_sort",
    "list_double_sort",
    "list_bool_sort",
    "list_google.protobuf.Duration_sort",
    "list_google.protobuf.Timestamp_sort",
    "list_string_sort",
    "list_bytes_sort",
];
const SORT_BY: [&str; 8] = [
    "list_int_sortByAssociatedKeys",
    "list_uint_sortByAssociatedKeys",
    "list_double_sortByAssociatedKeys",
    "list_bool_sortByAssociatedKeys",
    "list_google.protobuf.Duration_sortByAssociatedKeys",
    "list_google.protobuf.Timestamp_sortByAssociatedKeys",
    "list_string_sortByAssociatedKeys",
    "list_bytes_sortByAssociatedKeys",
];

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("slice", vec![slice_overload()]),
        Function::new("flatten", flatten_overloads()),
        Function::new("sort", sort_overloads()),
        Function::new("@sortByAssociatedKeys", sort_by_overloads()),
        Function::new("lists.range", vec![range_overload()]),
        Function::new("reverse", vec![reverse_overload()]),
        Function::new("distinct", vec![distinct_overload()]),
    ]
}

fn items() -> Type {
    Type::list(Type::Param("T"))
}

fn slice_overload() -> Overload {
    let params = [items(), Type::Int, Type::Int];
    Overload::member("list_slice", &params, items(), |_, args| {
        slice(list(args, 0)?, int(args, 1)?, int(args, 2)?)
    })
    .estimate(|nodes| {
        let [items, start, end] = nodes else { return None };
        let (start, end) = (literal(start, 0), literal(end, items.size().max));
        Some(allocating(1.0, Range::fixed(end.wrapping_sub(start))))
    })
    .cost_if_known(result_cost)
}

fn slice<'a>(list: &List<'a>, start: i64, end: i64) -> Result<Val<'a>, EvalError> {
    let error = |why: &str| Err(EvalError::new(format!("cannot slice({start}, {end}), {why}")));
    let (Ok(from), Ok(to)) = (usize::try_from(start), usize::try_from(end)) else {
        return error("negative indexes not supported");
    };
    if from > to {
        return error("start index must be less than or equal to end index");
    }
    if list.len() < to {
        return error(&format!("list is length {}", list.len()));
    }
    let items: Result<_, _> = (from..to).map(|i| list.get(i)).collect();
    Ok(Val::list(items?))
}

fn flatten_overloads() -> Vec<Overload> {
    let dynamic = Type::list(Type::Dyn);
    let once =
        Overload::member("list_flatten", &[Type::list(items())], items(), |_, args| flat(args, 1));
    let deep =
        Overload::member("list_flatten_int", &[dynamic.clone(), Type::Int], dynamic, |_, args| {
            flat(args, int(args, 1)?)
        });
    [once, deep]
        .map(|overload| {
            let overload = overload.estimate(|nodes| {
                let depth = nodes.get(1).map_or(1, |depth| literal(depth, u64::MAX));
                Some(allocating(depth as f64, nodes.first()?.size()))
            });
            let overload = overload.cost_if_known(|args, _| {
                let depth = if args.len() == 2 { int(args, 1).ok()? } else { 1 };
                // Nothing is walked to a negative depth, for which Go gives cost back.
                let walked = args.first()?.actual_size() as f64 * depth as f64;
                Some((walked as u64).saturating_add(1 + LIST_CREATE))
            });
            // Lists that are flat already may come.
            Overload { guarded: false, ..overload }
        })
        .into()
}

fn flat<'a>(args: &[Val<'a>], depth: i64) -> Result<Val<'a>, EvalError> {
    let Some(Val::List(list)) = args.first() else {
        let types: Vec<_> = args.iter().map(|arg| arg.ty().to_string()).collect();
        let (target, args) = types.split_first().ok_or_else(EvalError::no_such_overload)?;
        let why = format!("no such overload: {target}.flatten({})", args.join(", "));
        return Err(EvalError::new(why));
    };
    let depth = u64::try_from(depth);
    let depth = depth.map_err(|_| EvalError::new("level must be non-negative"))?;
    let mut out = Vec::new();
    flatten_into(&mut out, list, depth)?;
    Ok(Val::list(out))
}

/// The depth is that of a stored object, or of literals.
fn flatten_into<'a>(out: &mut Vec<Val<'a>>, list: &List<'a>, depth: u64) -> Result<(), EvalError> {
    for item in list.iter() {
        match item? {
            Val::List(nested) if depth > 0 => flatten_into(out, &nested, depth - 1)?,
            item => out.push(item),
        }
    }
    Ok(())
}

fn sort_overloads() -> Vec<Overload> {
    let overloads = ORDERED.into_iter().zip(SORT).map(|(ty, id)| {
        let estimate: Estimate = match ty {
            Type::String | Type::Bytes => |nodes| Some(text_pairs(nodes.first()?)),
            _ => |nodes| Some(pairs(nodes.first()?, 2.0)),
        };
        let list_of = Type::list(ty);
        let overload =
            Overload::member(id, std::slice::from_ref(&list_of), list_of.clone(), |_, args| {
                sort_by(args, 0, "sort")
            });
        compared(overload, estimate, |args, _| Some(pairs_cost(args.first()?)))
    });
    overloads.collect()
}

fn sort_by_overloads() -> Vec<Overload> {
    let overloads = ORDERED.into_iter().zip(SORT_BY).map(|(ty, id)| {
        let estimate: Estimate = match ty {
            Type::String | Type::Bytes => |nodes| Some(text_pairs(nodes.get(1)?)),
            _ => |nodes| Some(pairs(nodes.get(1)?, 2.0)),
        };
        let params = [items(), Type::list(ty)];
        let overload = Overload::member(id, &params, items(), |_, args| {
            sort_by(args, 1, "@sortByAssociatedKeys")
        });
        compared(overload, estimate, |args, _| Some(pairs_cost(args.get(1)?)))
    });
    overloads.collect()
}

fn sort_by<'a>(args: &[Val<'a>], keys: usize, function: &str) -> Result<Val<'a>, EvalError> {
    match (args.first(), args.get(keys)) {
        (Some(Val::List(items)), Some(Val::List(keys))) => sort::by_keys(items, keys),
        // These have member functions of their own, among which it is not.
        (Some(Val::String(_) | Val::Timestamp(_) | Val::Duration(_) | Val::Optional(_)), _) => {
            Err(EvalError::no_such_overload())
        }
        _ => Err(EvalError::new(format!("no such overload: {function}"))),
    }
}

/// One implementation serves all the types.
fn compared(overload: Overload, estimate: Estimate, cost: RuntimeCost) -> Overload {
    Overload { guarded: false, ..overload.estimate(estimate).cost_if_known(cost) }
}

/// The longest list that `lists.range` makes (cel-go 0.29, which kcp links).
const RANGE_MAX: i64 = 1_000_000;

fn range_overload() -> Overload {
    Overload::global("lists_range", &[Type::Int], Type::list(Type::Int), |_, args| {
        let n = int(args, 0)?;
        if n < 0 {
            let why = "lists.range: size must be non-negative, got";
            return Err(EvalError::new(format!("{why} {n}")));
        }
        if n > RANGE_MAX {
            let why = format!("lists.range: size {n} exceeds maximum allowed ({RANGE_MAX})");
            return Err(EvalError::new(why));
        }
        Ok(Val::list((0..n).map(Val::Int).collect()))
    })
    .estimate(|nodes| Some(allocating(1.0, Range::fixed(literal(nodes.first()?, u64::MAX)))))
    .cost_if_known(result_cost)
}

fn reverse_overload() -> Overload {
    Overload::member("list_reverse", &[items()], items(), |_, args| {
        let mut items = list(args, 0)?.to_vec()?;
        items.reverse();
        Ok(Val::list(items))
    })
    .estimate(|nodes| Some(allocating(1.0, nodes.first()?.size())))
    .cost_if_known(result_cost)
}

fn distinct_overload() -> Overload {
    Overload::member("list_distinct", &[items()], items(), |_, args| distinct(list(args, 0)?))
        .estimate(|nodes| Some(pairs(nodes.first()?, 2.0)))
        .cost_if_known(|args, _| Some(pairs_cost(args.first()?)))
}

fn distinct<'a>(list: &List<'a>) -> Result<Val<'a>, EvalError> {
    let n_items = list.len() as u64;
    check_cost(n_items.saturating_mul(n_items))?;
    let mut seen: Vec<Val<'a>> = Vec::new();
    for item in list.iter() {
        let item = item?;
        if !seen.iter().any(|other| equal(&item, other) == Ok(true)) {
            seen.push(item);
        }
    }
    Ok(Val::list(seen))
}

/// A literal number, nothing less than zero.
fn literal(node: &Node<'_>, otherwise: u64) -> u64 {
    node.literal_int.map_or(otherwise, |n| u64::try_from(n).unwrap_or(0))
}

/// A list of a size is made, at a cost for each item.
fn allocating(each: f64, size: Range) -> CallEstimate {
    let cost = size.factor(each).plus(Range::fixed(1 + LIST_CREATE));
    CallEstimate { cost, result_size: Some(size) }
}

/// Every item is compared with every other, at a cost for each pair.
fn pairs(items: &Node<'_>, each: f64) -> CallEstimate {
    allocating(each, items.size().times(items.size()))
}

fn text_pairs(items: &Node<'_>) -> CallEstimate {
    pairs(items, 2.0 + STRING_TRAVERSAL)
}

fn pairs_cost(items: &Val<'_>) -> u64 {
    let Val::List(list) = items else { return 1 + LIST_CREATE };
    let is_text = matches!(list.get(0), Ok(Val::String(_) | Val::Bytes(_)));
    let each = if is_text { 2.0 + STRING_TRAVERSAL } else { 2.0 };
    let n_items = list.len() as u64;
    (n_items.saturating_mul(n_items) as f64 * each) as u64 + 1 + LIST_CREATE
}

fn result_cost(_: &[Val<'_>], result: Option<&Val<'_>>) -> Option<u64> {
    Some(result.map_or(1, Val::actual_size).saturating_add(1 + LIST_CREATE))
}
