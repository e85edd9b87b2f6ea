//! Checks the clauses of a literal `format` call against its argument types at compile time
//! (`ext/formatting.go`). List and map literals inside such a call may have mixed element types.

use super::checked::CheckedAst;
use crate::issue::Issues;
use crate::library::{Clause, Piece, walk_format};
use crate::syntax::ast::{Ast, ExprKind, Id, Literal};
use crate::types::Type;

/// Reports the first error in a `format` call.
pub fn validate(checked: &CheckedAst, id: Id, issues: &mut Issues) {
    let ExprKind::Call { function, target: Some(target), args } = checked.ast.kind(id) else {
        return;
    };
    let (ExprKind::Literal(Literal::String(format)), [args]) = (checked.ast.kind(*target), &**args)
    else {
        return;
    };
    let ExprKind::List { items } = checked.ast.kind(*args) else { return };
    if **function != *"format" {
        return;
    }
    let mut error_node = id;
    let result = walk_format(format, items.len(), true, |piece| {
        let Piece::Clause(clause, index) = piece else { return Ok(()) };
        let arg = items[index].value;
        // For a list or map, report the offending element.
        let found = if clause == Clause::Text { find_unprintable(checked, arg) } else { Some(arg) };
        let Some(id) = found.filter(|id| !accepts(clause, checked.ty(*id))) else { return Ok(()) };
        error_node = id;
        let name = checked.ty(id).name();
        Err(format!("error during formatting: {}, was given {name}", clause.type_error_message()))
    });
    match result {
        Ok(n_used) if n_used < items.len() => {
            let counts = format!("(expected {n_used}, got {})", items.len());
            let reason = format!("too many arguments supplied to string.format {counts}");
            issues.push(Some(checked.ast.node(id).offset), reason);
        }
        Ok(_) => {}
        Err(reason) => issues.push(Some(checked.ast.node(error_node).offset), reason),
    }
}

fn accepts(clause: Clause, ty: &Type) -> bool {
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
        // The strings "NaN", "Infinity" and "-Infinity" are valid here.
        Clause::Fixed(_) | Clause::Scientific(_) => matches!(ty, Double | String),
        Clause::Binary => matches!(ty, Int | Uint | Bool),
        Clause::Hex { .. } => matches!(ty, Int | Uint | String | Bytes),
    }
}

/// Returns the first node that `%s` cannot format: either `id` itself or one of its literal
/// elements. The parser's depth limit bounds the recursion.
fn find_unprintable(checked: &CheckedAst, id: Id) -> Option<Id> {
    if !accepts(Clause::Text, checked.ty(id)) {
        return Some(id);
    }
    match checked.ast.kind(id) {
        ExprKind::List { items } => {
            items.iter().find_map(|item| find_unprintable(checked, item.value))
        }
        ExprKind::Map { entries } => entries.iter().find_map(|entry| {
            find_unprintable(checked, entry.key).or_else(|| find_unprintable(checked, entry.value))
        }),
        _ => None,
    }
}

/// Returns, for each node, whether it is inside a `format` call.
pub fn nodes_in_format_calls(ast: &Ast) -> Vec<bool> {
    let mut exempt = vec![false; ast.len()];
    let mut seen = vec![false; ast.len()];
    let mut stack = vec![(ast.root, false)];
    while let Some((id, in_format)) = stack.pop() {
        let index = id.0 as usize;
        if seen[index] && exempt[index] >= in_format {
            continue;
        }
        seen[index] = true;
        exempt[index] |= in_format;
        let kind = ast.kind(id);
        let in_format =
            in_format || matches!(kind, ExprKind::Call { function, .. } if **function == *"format");
        let mut push = |id: &Id| stack.push((*id, in_format));
        match kind {
            ExprKind::Literal(_) | ExprKind::Ident(_) => {}
            ExprKind::Select { operand, .. } => push(operand),
            ExprKind::Call { target, args, .. } => target.iter().chain(args).for_each(push),
            ExprKind::List { items } => items.iter().for_each(|item| push(&item.value)),
            ExprKind::Map { entries } => entries.iter().for_each(|entry| {
                push(&entry.key);
                push(&entry.value);
            }),
            ExprKind::Struct { fields, .. } => fields.iter().for_each(|(_, value)| push(value)),
            ExprKind::Comprehension(c) => {
                [c.range, c.init, c.condition, c.step, c.result].iter().for_each(push);
            }
        }
    }
    exempt
}
