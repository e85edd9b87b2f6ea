//! What can be told of literals before anything is evaluated (`cel/validator.go`).

use fp_go::duration;
use fp_go::regexp::{Patterns, TOO_LARGE};

use super::checked::Checked;
use super::formats;
use crate::issue::Issues;
use crate::syntax::ast::{Id, Kind, Literal};
use crate::types::Type;
use crate::value::time::{MAX_SECS, MIN_SECS, parse_timestamp};

/// Tells what is wrong with one node.
type Check<'c> = &'c dyn Fn(&Checked, Id, &mut Issues);

/// Durations, timestamps, regular expressions, containers whose members differ in type, formats.
pub fn validate(checked: &Checked, compiled: &Patterns, issues: &mut Issues) {
    let patterns =
        |checked: &Checked, id: Id, issues: &mut Issues| patterns(checked, id, compiled, issues);
    let exempt = formats::exempt(&checked.ast);
    let members = |checked: &Checked, id: Id, issues: &mut Issues| {
        if !exempt[id.0 as usize] {
            lists(checked, id, issues);
            maps(checked, id, issues);
        }
    };
    let checks: [Check<'_>; 5] = [&durations, &timestamps, &patterns, &members, &formats::validate];
    for check in checks {
        for n in 0..checked.ast.len() as u32 {
            check(checked, Id(n), issues);
        }
    }
}

/// The literal first argument of a call of this function.
fn argument<'c>(checked: &'c Checked, id: Id, of: &str) -> Option<(Id, &'c Literal)> {
    let Kind::Call { function, args, .. } = checked.ast.kind(id) else { return None };
    let arg = *args.first().filter(|_| **function == *of)?;
    match checked.ast.kind(arg) {
        Kind::Literal(literal) => Some((arg, literal)),
        _ => None,
    }
}

fn invalid(checked: &Checked, arg: Id, function: &str, issues: &mut Issues) {
    issues.push(Some(checked.ast.node(arg).at), format!("invalid {function} argument"));
}

fn durations(checked: &Checked, id: Id, issues: &mut Issues) {
    if let Some((arg, Literal::String(text))) = argument(checked, id, "duration")
        && duration::parse(text).is_err()
    {
        invalid(checked, arg, "duration", issues);
    }
}

fn timestamps(checked: &Checked, id: Id, issues: &mut Issues) {
    let Some((arg, literal)) = argument(checked, id, "timestamp") else { return };
    let holds = match literal {
        Literal::String(text) => parse_timestamp(text).flatten().is_some(),
        Literal::Int(secs) => (MIN_SECS..=MAX_SECS).contains(secs),
        _ => true,
    };
    if !holds {
        invalid(checked, arg, "timestamp", issues);
    }
}

fn patterns(checked: &Checked, id: Id, compiled: &Patterns, issues: &mut Issues) {
    let Some((arg, Literal::String(text))) = argument(checked, id, "matches") else { return };
    match compiled.compile(text) {
        Ok(_) => {}
        Err(_) if compiled.budget().is_spent() => {
            issues.push(Some(checked.ast.node(arg).at), TOO_LARGE);
        }
        Err(_) => invalid(checked, arg, "matches", issues),
    }
}

/// The type of a member, of an optional one what is in it.
fn member(checked: &Checked, id: Id, optional: bool) -> &Type {
    match checked.ty(id) {
        Type::Optional(inner) if optional => inner,
        ty => ty,
    }
}

/// Tells of a member that differs; true if it does.
fn differs(checked: &Checked, first: &Type, id: Id, ty: &Type, issues: &mut Issues) -> bool {
    let same = first.is_exactly(ty);
    if !same {
        let message = format!("expected type '{first}' but found '{ty}'");
        issues.push(Some(checked.ast.node(id).at), message);
    }
    !same
}

fn lists(checked: &Checked, id: Id, issues: &mut Issues) {
    let Kind::List { items } = checked.ast.kind(id) else { return };
    let mut types = items.iter().map(|i| (i.value, member(checked, i.value, i.optional)));
    let Some((_, first)) = types.next() else { return };
    // One is told for each list.
    let _ = types.any(|(id, ty)| differs(checked, first, id, ty, issues));
}

fn maps(checked: &Checked, id: Id, issues: &mut Issues) {
    let Kind::Map { entries } = checked.ast.kind(id) else { return };
    let Some(first) = entries.first() else { return };
    let (key, value) = (checked.ty(first.key), member(checked, first.value, first.optional));
    for entry in &entries[1..] {
        differs(checked, key, entry.key, checked.ty(entry.key), issues);
        let ty = member(checked, entry.value, entry.optional);
        differs(checked, value, entry.value, ty, issues);
    }
}
