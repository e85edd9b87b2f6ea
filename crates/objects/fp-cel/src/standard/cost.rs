//! The costs of the standard functions (`checker/cost.go`, `interpreter/runtimecost.go`).

use crate::cost::{CallEstimate, Node, REGEX_LENGTH, Range, STRING_TRAVERSAL, scale};
use crate::types::Type;
use crate::value::Val;

/// The maximum length of a format name (`apiserver/pkg/cel/format.go`).
const FORMAT_SIZE_MAX: u64 = 64;

fn known_size(node: &Node<'_>) -> Range {
    // cel-go only uses the size that the estimator has already computed, and does not consult the
    // schema again.
    node.computed_size.unwrap_or(Range::UNKNOWN)
}

pub fn estimate_compare(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [a, b] = args else { return None };
    if let (Type::Opaque(x), Type::Opaque(y)) = (&a.ty, &b.ty)
        && x == y
    {
        // Kubernetes overrides the cost for its own types (`apiserver/pkg/cel/library/cost.go`).
        let max = match *x {
            "kubernetes.NamedFormat" => FORMAT_SIZE_MAX,
            "kubernetes.URL" => b.computed_size.map_or(1, |size| size.max),
            _ => return Some(Range::ONE.into()),
        };
        return Some(Range::new(1, max).scale(STRING_TRAVERSAL).into());
    }
    let max = known_size(a).max.min(known_size(b).max);
    Some(Range::new(u64::from(max > 0), max).scale(STRING_TRAVERSAL).into())
}

pub fn compare(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    let [a, b] = args else { return None };
    if matches!(a, Val::Opaque(_)) {
        return Some(1);
    }
    Some(scale(a.actual_size().min(b.actual_size()), STRING_TRAVERSAL))
}

pub fn estimate_in_list(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [_, list] = args else { return None };
    Some(known_size(list).scale(1.0).into())
}

pub fn in_list(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    args.get(1).map(Val::actual_size)
}

pub fn estimate_add(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [a, b] = args else { return None };
    let size = known_size(a).plus(known_size(b));
    Some(CallEstimate { cost: size.scale(STRING_TRAVERSAL), result_size: Some(size) })
}

pub fn add(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    let [a, b] = args else { return None };
    Some(scale(a.actual_size() + b.actual_size(), STRING_TRAVERSAL))
}

pub fn estimate_add_list(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [a, b] = args else { return None };
    Some(CallEstimate { cost: Range::ONE, result_size: Some(known_size(a).plus(known_size(b))) })
}

pub fn estimate_affix(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [_, affix] = args else { return None };
    Some(known_size(affix).scale(STRING_TRAVERSAL).into())
}

pub fn affix(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    args.get(1).map(|affix| scale(affix.actual_size(), STRING_TRAVERSAL))
}

pub fn estimate_contains(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [text, part] = args else { return None };
    let text = known_size(text).scale(STRING_TRAVERSAL);
    Some(text.times(known_size(part).scale(STRING_TRAVERSAL)).into())
}

pub fn contains(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    let [text, part] = args else { return None };
    let text = scale(text.actual_size(), STRING_TRAVERSAL);
    Some(text.saturating_mul(scale(part.actual_size(), STRING_TRAVERSAL)))
}

/// Adds one to the string length, so that matching an empty string is not free.
pub fn estimate_matches(args: &[Node<'_>]) -> Option<CallEstimate> {
    let [text, pattern] = args else { return None };
    let text = known_size(text).plus(Range::ONE).scale(STRING_TRAVERSAL);
    Some(text.times(known_size(pattern).scale(REGEX_LENGTH)).into())
}

pub fn matches(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    let [text, pattern] = args else { return None };
    let text = scale(text.actual_size() + 1, STRING_TRAVERSAL);
    Some(text.saturating_mul(scale(pattern.actual_size(), REGEX_LENGTH)))
}

/// The result has at most four bytes per character.
pub fn estimate_to_bytes(args: &[Node<'_>]) -> Option<CallEstimate> {
    let size = known_size(args.first()?);
    let result = Range::new(size.min, size.max.wrapping_mul(4));
    Some(CallEstimate { cost: size.scale(STRING_TRAVERSAL), result_size: Some(result) })
}

pub fn estimate_to_string(args: &[Node<'_>]) -> Option<CallEstimate> {
    let size = known_size(args.first()?);
    let result = Range::new(size.min / 4, size.max);
    Some(CallEstimate { cost: size.scale(STRING_TRAVERSAL), result_size: Some(result) })
}

pub fn traversal(args: &[Val<'_>], _: Option<&Val<'_>>) -> Option<u64> {
    args.first().map(|text| scale(text.actual_size(), STRING_TRAVERSAL))
}
