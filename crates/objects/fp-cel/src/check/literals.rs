//! Validates literals at compile time (`cel/validator.go`).

use fp_go::duration;
use fp_go::regexp::{Patterns, TOO_LARGE};

use super::checked::CheckedAst;
use super::formats;
use crate::issue::Issues;
use crate::syntax::ast::{ExprKind, Id, Literal};
use crate::types::Type;
use crate::value::time::{MAX_SECS, MIN_SECS, parse_timestamp};

/// A function that reports the issues in one node.
type Check<'c> = &'c dyn Fn(&CheckedAst, Id, &mut Issues);

/// Validates durations, timestamps, regular expressions, the element types of lists and maps, and
/// format strings.
pub fn validate(checked: &CheckedAst, compiled: &Patterns, issues: &mut Issues) {
    let patterns = |checked: &CheckedAst, id: Id, issues: &mut Issues| {
        check_pattern(checked, id, compiled, issues)
    };
    let exempt = formats::nodes_in_format_calls(&checked.ast);
    let members = |checked: &CheckedAst, id: Id, issues: &mut Issues| {
        if !exempt[id.0 as usize] {
            check_list(checked, id, issues);
            check_map(checked, id, issues);
        }
    };
    let checks: [Check<'_>; 5] =
        [&check_duration, &check_timestamp, &patterns, &members, &formats::validate];
    for check in checks {
        for n in 0..checked.ast.len() as u32 {
            check(checked, Id(n), issues);
        }
    }
}

/// Returns the first argument of a call to `name`, if it is a literal.
fn literal_argument<'c>(checked: &'c CheckedAst, id: Id, name: &str) -> Option<(Id, &'c Literal)> {
    let ExprKind::Call { function, args, .. } = checked.ast.kind(id) else { return None };
    let arg = *args.first().filter(|_| **function == *name)?;
    match checked.ast.kind(arg) {
        ExprKind::Literal(literal) => Some((arg, literal)),
        _ => None,
    }
}

fn report_invalid(checked: &CheckedAst, arg: Id, function: &str, issues: &mut Issues) {
    issues.push(Some(checked.ast.node(arg).offset), format!("invalid {function} argument"));
}

fn check_duration(checked: &CheckedAst, id: Id, issues: &mut Issues) {
    if let Some((arg, Literal::String(text))) = literal_argument(checked, id, "duration")
        && duration::parse(text).is_err()
    {
        report_invalid(checked, arg, "duration", issues);
    }
}

fn check_timestamp(checked: &CheckedAst, id: Id, issues: &mut Issues) {
    let Some((arg, literal)) = literal_argument(checked, id, "timestamp") else { return };
    let is_valid = match literal {
        Literal::String(text) => parse_timestamp(text).flatten().is_some(),
        Literal::Int(secs) => (MIN_SECS..=MAX_SECS).contains(secs),
        _ => true,
    };
    if !is_valid {
        report_invalid(checked, arg, "timestamp", issues);
    }
}

fn check_pattern(checked: &CheckedAst, id: Id, compiled: &Patterns, issues: &mut Issues) {
    let Some((arg, Literal::String(text))) = literal_argument(checked, id, "matches") else {
        return;
    };
    match compiled.compile(text) {
        Ok(_) => {}
        Err(_) if compiled.budget().is_exhausted() => {
            issues.push(Some(checked.ast.node(arg).offset), TOO_LARGE);
        }
        Err(_) => report_invalid(checked, arg, "matches", issues),
    }
}

/// Returns an element's type, unwrapped if the element is marked as optional.
fn element_type(checked: &CheckedAst, id: Id, optional: bool) -> &Type {
    match checked.ty(id) {
        Type::Optional(inner) if optional => inner,
        ty => ty,
    }
}

/// Reports an issue and returns true if `ty` differs from `first`.
fn report_if_different(
    checked: &CheckedAst,
    first: &Type,
    id: Id,
    ty: &Type,
    issues: &mut Issues,
) -> bool {
    let same = first.is_exactly(ty);
    if !same {
        let message = format!("expected type '{first}' but found '{ty}'");
        issues.push(Some(checked.ast.node(id).offset), message);
    }
    !same
}

fn check_list(checked: &CheckedAst, id: Id, issues: &mut Issues) {
    let ExprKind::List { items } = checked.ast.kind(id) else { return };
    let mut types = items.iter().map(|i| (i.value, element_type(checked, i.value, i.optional)));
    let Some((_, first)) = types.next() else { return };
    // Only report the first mismatch in a list.
    let _ = types.any(|(id, ty)| report_if_different(checked, first, id, ty, issues));
}

fn check_map(checked: &CheckedAst, id: Id, issues: &mut Issues) {
    let ExprKind::Map { entries } = checked.ast.kind(id) else { return };
    let Some(first) = entries.first() else { return };
    let (key, value) = (checked.ty(first.key), element_type(checked, first.value, first.optional));
    for entry in &entries[1..] {
        report_if_different(checked, key, entry.key, checked.ty(entry.key), issues);
        let ty = element_type(checked, entry.value, entry.optional);
        report_if_different(checked, value, entry.value, ty, issues);
    }
}
