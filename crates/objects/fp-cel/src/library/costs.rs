//! Cost models that many functions share (`apiserver/pkg/cel/library/cost.go`).

use crate::cost::{CallEstimate, REGEX_LENGTH, Range, STRING_TRAVERSAL, scale};
use crate::function::Overload;
use crate::types::Type;
use crate::value::{Map, Val};

/// Charges a fixed cost of 1.
pub fn nominal(overload: Overload) -> Overload {
    overload.estimate(|_| Some(Range::ONE.into())).cost(|_, _| Some(1))
}

/// Charges for one traversal of the first argument.
pub fn traverse(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| Some(nodes.first()?.size().scale(STRING_TRAVERSAL).into()))
        .cost(|args, _| Some(scale(args.first()?.actual_size(), STRING_TRAVERSAL)))
}

/// Like [`traverse`], and estimates that the result is as long as the argument.
pub fn traverse_same_size(overload: Overload) -> Overload {
    traverse(overload).estimate(|nodes| {
        let size = nodes.first()?.size();
        let cost = size.scale(STRING_TRAVERSAL);
        Some(CallEstimate { cost, result_size: Some(size) })
    })
}

/// Charges for two traversals: one of the first argument, and one to build or compare a result of
/// the same length.
pub fn traverse_twice(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| Some(nodes.first()?.size().scale(2.0 * STRING_TRAVERSAL).into()))
        .cost(|args, _| Some(scale(args.first()?.actual_size(), 2.0 * STRING_TRAVERSAL)))
}

/// Returns the cost of matching a regular expression against a string.
pub fn regex_cost(text_size: u64, regex_size: u64) -> u64 {
    // Add one so that an expensive pattern is not free on an empty string.
    let text = scale(text_size.saturating_add(1), STRING_TRAVERSAL);
    text.saturating_mul(scale(regex_size, REGEX_LENGTH))
}

/// Charges for one comparison per list item, or for one traversal of a string.
pub fn scan(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| {
            let target = nodes.first()?;
            let Some(element) = target.element() else {
                return Some(target.size().scale(STRING_TRAVERSAL).into());
            };
            let mut item_cost = Range::ONE;
            if matches!(element.ty, Type::String | Type::Bytes) {
                item_cost = item_cost.plus(element.size().scale(STRING_TRAVERSAL));
            }
            Some(target.size().times(item_cost).into())
        })
        .cost(|args, _| Some(traversal_cost(args.first()?)))
}

/// Returns the cost of traversing a whole value. The recursion is bounded by the depth limits for
/// objects and literals.
fn traversal_cost(val: &Val<'_>) -> u64 {
    match val {
        Val::String(s) => (s.len() as f64 * STRING_TRAVERSAL) as u64,
        Val::Bytes(b) => (b.len() as f64 * STRING_TRAVERSAL) as u64,
        Val::List(list) => list.iter().map(|item| item.map_or(1, |i| traversal_cost(&i))).sum(),
        Val::Map(map) => {
            map.keys().iter().map(|key| traversal_cost(key) + member_cost(map, key)).sum()
        }
        _ => 1,
    }
}

fn member_cost<'a>(map: &Map<'a>, key: &Val<'a>) -> u64 {
    match map.find(key) {
        Ok(Some(value)) => traversal_cost(&value),
        _ => 1,
    }
}
