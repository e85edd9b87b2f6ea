//! Costs that many functions have in common (`apiserver/pkg/cel/library/cost.go`).

use crate::cost::{CallEstimate, REGEX_LENGTH, Range, STRING_TRAVERSAL, factor};
use crate::function::Overload;
use crate::types::Type;
use crate::value::{Map, Val};

/// One unit.
pub fn nominal(overload: Overload) -> Overload {
    overload.estimate(|_| Some(Range::ONE.into())).cost(|_, _| Some(1))
}

/// The first argument is walked once.
pub fn walk(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| Some(nodes.first()?.size().factor(STRING_TRAVERSAL).into()))
        .cost(|args, _| Some(factor(args.first()?.actual_size(), STRING_TRAVERSAL)))
}

/// As [`walk`], and the result is about as long.
pub fn walk_same_size(overload: Overload) -> Overload {
    walk(overload).estimate(|nodes| {
        let size = nodes.first()?.size();
        let cost = size.factor(STRING_TRAVERSAL);
        Some(CallEstimate { cost, result_size: Some(size) })
    })
}

/// The first argument is walked, and a result of its length made or compared.
pub fn walk_twice(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| Some(nodes.first()?.size().factor(2.0 * STRING_TRAVERSAL).into()))
        .cost(|args, _| Some(factor(args.first()?.actual_size(), 2.0 * STRING_TRAVERSAL)))
}

/// A regular expression of a length, run over a text of a length.
pub fn regex_cost(text_size: u64, regex_size: u64) -> u64 {
    // One more than the text, so that an expensive expression is not free on nothing.
    let text = factor(text_size.saturating_add(1), STRING_TRAVERSAL);
    text.saturating_mul(factor(regex_size, REGEX_LENGTH))
}

/// Every item of a list compared once, or a string walked.
pub fn scan(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| {
            let target = nodes.first()?;
            let Some(element) = target.element() else {
                return Some(target.size().factor(STRING_TRAVERSAL).into());
            };
            let mut each = Range::ONE;
            if matches!(element.ty, Type::String | Type::Bytes) {
                each = each.plus(element.size().factor(STRING_TRAVERSAL));
            }
            Some(target.size().times(each).into())
        })
        .cost(|args, _| Some(traversal(args.first()?)))
}

/// The cost of walking a whole value. The depth is that of a stored object, or of literals.
fn traversal(val: &Val<'_>) -> u64 {
    match val {
        Val::String(s) => (s.len() as f64 * STRING_TRAVERSAL) as u64,
        Val::Bytes(b) => (b.len() as f64 * STRING_TRAVERSAL) as u64,
        Val::List(list) => list.iter().map(|item| item.map_or(1, |i| traversal(&i))).sum(),
        Val::Map(map) => map.keys().iter().map(|key| traversal(key) + member(map, key)).sum(),
        _ => 1,
    }
}

fn member<'a>(map: &Map<'a>, key: &Val<'a>) -> u64 {
    match map.find(key) {
        Ok(Some(value)) => traversal(&value),
        _ => 1,
    }
}
