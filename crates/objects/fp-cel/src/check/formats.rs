//! Calls of `format` on literals: clauses and types are compared before anything is evaluated
//! (`ext/formatting.go`). Members of literals below such a call may differ in type.

use super::checked::Checked;
use crate::issue::Issues;
use crate::library::{Clause, Piece, walk_format};
use crate::syntax::ast::{Ast, Id, Kind, Literal};
use crate::types::Type;

/// Tells what is wrong with a call, the first thing only.
pub fn validate(checked: &Checked, id: Id, issues: &mut Issues) {
    let Kind::Call { function, target: Some(target), args } = checked.ast.kind(id) else { return };
    let (Kind::Literal(Literal::String(format)), [args]) = (checked.ast.kind(*target), &**args)
    else {
        return;
    };
    let Kind::List { items } = checked.ast.kind(*args) else { return };
    if **function != *"format" {
        return;
    }
    let mut wrong = id;
    let walked = walk_format(format, items.len(), true, |piece| {
        let Piece::Clause(clause, index) = piece else { return Ok(()) };
        let arg = items[index].value;
        // Within lists and maps, the member that is wrong is told.
        let found = if clause == Clause::Text { unprintable(checked, arg) } else { Some(arg) };
        let Some(id) = found.filter(|id| !takes(clause, checked.ty(*id))) else { return Ok(()) };
        wrong = id;
        let name = checked.ty(id).name();
        Err(format!("error during formatting: {}, was given {name}", clause.takes()))
    });
    match walked {
        Ok(n_used) if n_used < items.len() => {
            let counts = format!("(expected {n_used}, got {})", items.len());
            let why = format!("too many arguments supplied to string.format {counts}");
            issues.push(Some(checked.ast.node(id).at), why);
        }
        Ok(_) => {}
        Err(why) => issues.push(Some(checked.ast.node(wrong).at), why),
    }
}

fn takes(clause: Clause, ty: &Type) -> bool {
    use Type::{Bool, Bytes, Double, Dyn, Int, String, Uint};
    match clause {
        _ if matches!(ty, Dyn) => true,
        Clause::Text => matches!(
            ty,
            Int | Uint
                | Double
                | Bool
                | String
                | Bytes
                | Type::List(_)
                | Type::Map(_)
                | Type::Timestamp
                | Type::Duration
                | Type::Type(_)
                | Type::Null
        ),
        Clause::Decimal | Clause::Octal => matches!(ty, Int | Uint),
        // A text may say that it is no number, or infinite.
        Clause::Fixed(_) | Clause::Scientific(_) => matches!(ty, Double | String),
        Clause::Binary => matches!(ty, Int | Uint | Bool),
        Clause::Hex { .. } => matches!(ty, Int | Uint | String | Bytes),
    }
}

/// The first literal member, or the value itself, that has no text. The depth is the parser's.
fn unprintable(checked: &Checked, id: Id) -> Option<Id> {
    if !takes(Clause::Text, checked.ty(id)) {
        return Some(id);
    }
    match checked.ast.kind(id) {
        Kind::List { items } => items.iter().find_map(|item| unprintable(checked, item.value)),
        Kind::Map { entries } => entries.iter().find_map(|entry| {
            unprintable(checked, entry.key).or_else(|| unprintable(checked, entry.value))
        }),
        _ => None,
    }
}

/// For each node, whether it lies below a call of `format`.
pub fn exempt(ast: &Ast) -> Vec<bool> {
    let mut exempt = vec![false; ast.len()];
    let mut seen = vec![false; ast.len()];
    let mut open = vec![(ast.root, false)];
    while let Some((id, below)) = open.pop() {
        let at = id.0 as usize;
        if seen[at] && exempt[at] >= below {
            continue;
        }
        seen[at] = true;
        exempt[at] |= below;
        let kind = ast.kind(id);
        let below = below || matches!(kind, Kind::Call { function, .. } if **function == *"format");
        let mut push = |id: &Id| open.push((*id, below));
        match kind {
            Kind::Literal(_) | Kind::Ident(_) => {}
            Kind::Select { operand, .. } => push(operand),
            Kind::Call { target, args, .. } => target.iter().chain(args).for_each(push),
            Kind::List { items } => items.iter().for_each(|item| push(&item.value)),
            Kind::Map { entries } => entries.iter().for_each(|entry| {
                push(&entry.key);
                push(&entry.value);
            }),
            Kind::Struct { fields, .. } => fields.iter().for_each(|(_, value)| push(value)),
            Kind::Comprehension(c) => {
                [c.range, c.init, c.condition, c.step, c.result].iter().for_each(push);
            }
        }
    }
    exempt
}
