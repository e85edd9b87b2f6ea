//! cel-go's list extension, version 3 (`ext/lists.go`): `slice`, `flatten`, `sort` and related
//! functions.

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

fn list_of_t() -> Type {
    Type::list(Type::Param("T"))
}

fn slice_overload() -> Overload {
    let params = [list_of_t(), Type::Int, Type::Int];
    Overload::member("list_slice", &params, list_of_t(), |_, args| {
        slice(list(args, 0)?, int(args, 1)?, int(args, 2)?)
    })
    .estimate(|nodes| {
        let [items, start, end] = nodes else { return None };
        let (start, end) = (literal_or(start, 0), literal_or(end, items.size().max));
        Some(estimate_new_list(1.0, Range::fixed(end.wrapping_sub(start))))
    })
    .cost_if_resolved(result_cost)
}

fn slice<'a>(list: &List<'a>, start: i64, end: i64) -> Result<Val<'a>, EvalError> {
    let error =
        |reason: &str| Err(EvalError::new(format!("cannot slice({start}, {end}), {reason}")));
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
        Overload::member("list_flatten", &[Type::list(list_of_t())], list_of_t(), |_, args| {
            flatten(args, 1)
        });
    let deep =
        Overload::member("list_flatten_int", &[dynamic.clone(), Type::Int], dynamic, |_, args| {
            flatten(args, int(args, 1)?)
        });
    [once, deep]
        .map(|overload| {
            let overload = overload.estimate(|nodes| {
                let depth = nodes.get(1).map_or(1, |depth| literal_or(depth, u64::MAX));
                Some(estimate_new_list(depth as f64, nodes.first()?.size()))
            });
            let overload = overload.cost_if_resolved(|args, _| {
                let depth = if args.len() == 2 { int(args, 1).ok()? } else { 1 };
                // A negative depth costs nothing here, whereas in Go it reduces the total cost.
                let traversed = args.first()?.actual_size() as f64 * depth as f64;
                Some((traversed as u64).saturating_add(1 + LIST_CREATE))
            });
            // Skip the type check, because the list may already be flat.
            Overload { guarded: false, ..overload }
        })
        .into()
}

fn flatten<'a>(args: &[Val<'a>], depth: i64) -> Result<Val<'a>, EvalError> {
    let Some(Val::List(list)) = args.first() else {
        let types: Vec<_> = args.iter().map(|arg| arg.ty().to_string()).collect();
        let (target, args) = types.split_first().ok_or_else(EvalError::no_such_overload)?;
        let reason = format!("no such overload: {target}.flatten({})", args.join(", "));
        return Err(EvalError::new(reason));
    };
    let depth = u64::try_from(depth);
    let depth = depth.map_err(|_| EvalError::new("level must be non-negative"))?;
    let mut out = Vec::new();
    flatten_into(&mut out, list, depth)?;
    Ok(Val::list(out))
}

/// The recursion is bounded by the depth limits for objects and literals.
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
            Type::String | Type::Bytes => |nodes| Some(estimate_text_pairwise(nodes.first()?)),
            _ => |nodes| Some(estimate_pairwise(nodes.first()?, 2.0)),
        };
        let list_of = Type::list(ty);
        let overload =
            Overload::member(id, std::slice::from_ref(&list_of), list_of.clone(), |_, args| {
                sort_by(args, 0, "sort")
            });
        with_sort_costs(overload, estimate, |args, _| Some(pairwise_cost(args.first()?)))
    });
    overloads.collect()
}

fn sort_by_overloads() -> Vec<Overload> {
    let overloads = ORDERED.into_iter().zip(SORT_BY).map(|(ty, id)| {
        let estimate: Estimate = match ty {
            Type::String | Type::Bytes => |nodes| Some(estimate_text_pairwise(nodes.get(1)?)),
            _ => |nodes| Some(estimate_pairwise(nodes.get(1)?, 2.0)),
        };
        let params = [list_of_t(), Type::list(ty)];
        let overload = Overload::member(id, &params, list_of_t(), |_, args| {
            sort_by(args, 1, "@sortByAssociatedKeys")
        });
        with_sort_costs(overload, estimate, |args, _| Some(pairwise_cost(args.get(1)?)))
    });
    overloads.collect()
}

fn sort_by<'a>(args: &[Val<'a>], keys: usize, function: &str) -> Result<Val<'a>, EvalError> {
    match (args.first(), args.get(keys)) {
        (Some(Val::List(items)), Some(Val::List(keys))) => sort::by_keys(items, keys),
        // cel-go dispatches member calls on these types itself, and its error omits the function
        // name.
        (Some(Val::String(_) | Val::Timestamp(_) | Val::Duration(_) | Val::Optional(_)), _) => {
            Err(EvalError::no_such_overload())
        }
        _ => Err(EvalError::new(format!("no such overload: {function}"))),
    }
}

/// Sets the costs of a sort overload. It needs no type check, because all types share one
/// implementation.
fn with_sort_costs(overload: Overload, estimate: Estimate, cost: RuntimeCost) -> Overload {
    Overload { guarded: false, ..overload.estimate(estimate).cost_if_resolved(cost) }
}

/// The maximum length of a `lists.range` result (cel-go 0.29, which kcp uses).
const RANGE_MAX: i64 = 1_000_000;

fn range_overload() -> Overload {
    Overload::global("lists_range", &[Type::Int], Type::list(Type::Int), |_, args| {
        let n = int(args, 0)?;
        if n < 0 {
            let reason = "lists.range: size must be non-negative, got";
            return Err(EvalError::new(format!("{reason} {n}")));
        }
        if n > RANGE_MAX {
            let reason = format!("lists.range: size {n} exceeds maximum allowed ({RANGE_MAX})");
            return Err(EvalError::new(reason));
        }
        Ok(Val::list((0..n).map(Val::Int).collect()))
    })
    .estimate(|nodes| {
        Some(estimate_new_list(1.0, Range::fixed(literal_or(nodes.first()?, u64::MAX))))
    })
    .cost_if_resolved(result_cost)
}

fn reverse_overload() -> Overload {
    Overload::member("list_reverse", &[list_of_t()], list_of_t(), |_, args| {
        let mut items = list(args, 0)?.to_vec()?;
        items.reverse();
        Ok(Val::list(items))
    })
    .estimate(|nodes| Some(estimate_new_list(1.0, nodes.first()?.size())))
    .cost_if_resolved(result_cost)
}

fn distinct_overload() -> Overload {
    Overload::member("list_distinct", &[list_of_t()], list_of_t(), |_, args| {
        distinct(list(args, 0)?)
    })
    .estimate(|nodes| Some(estimate_pairwise(nodes.first()?, 2.0)))
    .cost_if_resolved(|args, _| Some(pairwise_cost(args.first()?)))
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

/// Returns the value of an integer literal, clamped to at least zero, or `otherwise` for any other
/// node.
fn literal_or(node: &Node<'_>, otherwise: u64) -> u64 {
    node.literal_int.map_or(otherwise, |n| u64::try_from(n).unwrap_or(0))
}

/// Estimates the cost of building a list of the given size.
fn estimate_new_list(unit_cost: f64, size: Range) -> CallEstimate {
    let cost = size.scale(unit_cost).plus(Range::fixed(1 + LIST_CREATE));
    CallEstimate { cost, result_size: Some(size) }
}

/// Estimates the cost of comparing every pair of items.
fn estimate_pairwise(items: &Node<'_>, unit_cost: f64) -> CallEstimate {
    estimate_new_list(unit_cost, items.size().times(items.size()))
}

fn estimate_text_pairwise(items: &Node<'_>) -> CallEstimate {
    estimate_pairwise(items, 2.0 + STRING_TRAVERSAL)
}

fn pairwise_cost(items: &Val<'_>) -> u64 {
    let Val::List(list) = items else { return 1 + LIST_CREATE };
    let is_text = matches!(list.get(0), Ok(Val::String(_) | Val::Bytes(_)));
    let unit_cost = if is_text { 2.0 + STRING_TRAVERSAL } else { 2.0 };
    let n_items = list.len() as u64;
    (n_items.saturating_mul(n_items) as f64 * unit_cost) as u64 + 1 + LIST_CREATE
}

fn result_cost(_: &[Val<'_>], result: Option<&Val<'_>>) -> Option<u64> {
    Some(result.map_or(1, Val::actual_size).saturating_add(1 + LIST_CREATE))
}
