//! The rules of a schema (`x-kubernetes-validations`) as programs
//! (`apiextensions/apiserver/schema/cel/compilation.go`).

use std::sync::Arc;

use fp_cel::check::Variable;
use fp_cel::decl::{Kind, escape};
use fp_cel::library::Library;
use fp_cel::program::{Effort, Error};
use fp_cel::{Decl, Env, Program, Type};

use crate::canceled;
use crate::structural::cel::declare::{REQUEST_BYTES, declare};
use crate::structural::node::{Node, Rule};

/// How often data of a declared type can occur in one request.
pub fn max_cardinality(decl: &Decl) -> u64 {
    REQUEST_BYTES / (decl.min_bytes + 1)
}

/// Compiles the rules of a whole resource.
pub fn compile(root: &mut Node, effort: &Effort) {
    if root.has_rules {
        let declared = declare(root, true);
        compile_node(root, declared.visible.then_some(declared.decl), effort);
    }
}

fn compile_node(node: &mut Node, decl: Option<Arc<Decl>>, effort: &Effort) {
    if !node.has_rules || canceled::is_set() {
        return;
    }
    let kind = decl.as_ref().map(|decl| &decl.kind);
    if let Some(items) = &mut node.items {
        let of = match kind {
            Some(Kind::List(_, items)) => items.clone(),
            _ => None,
        };
        compile_node(items, of, effort);
    }
    if let crate::structural::node::Additional::Schema(values) = &mut node.additional {
        let of = match kind {
            Some(Kind::Map(values)) => Some(values.clone()),
            _ => None,
        };
        compile_node(values, of, effort);
    }
    for (name, child) in node.properties.iter_mut().filter(|(_, child)| child.has_rules) {
        let of = match kind {
            // What has a name that no expression can write has a declaration of its own.
            _ if escape(name).is_none() => {
                let declared = declare(child, child.embedded);
                declared.visible.then_some(declared.decl)
            }
            Some(Kind::Object(object)) => {
                let field = object.stored(name).filter(|field| field.escaped.is_some());
                field.map(|field| field.decl.clone())
            }
            _ => None,
        };
        compile_node(child, of, effort);
    }
    let Some(set) = &mut node.rules else { return };
    if let Some(decl) = &decl {
        for rule in &mut set.list {
            compile_rule(rule, decl, effort);
        }
    }
    set.decl = decl;
}

fn compile_rule(rule: &mut Rule, decl: &Decl, effort: &Effort) {
    if rule.text.is_empty() {
        return;
    }
    let ty = decl.ty();
    let old = if rule.optional_old_self { Type::optional(ty.clone()) } else { ty.clone() };
    let variables = [Variable { name: "self", ty }, Variable { name: "oldSelf", ty: old }];
    let library = Library::kubernetes();
    let env = Env { library, variables: &variables, root: Some(decl), effort };
    let compiled = match Program::compile_to(&rule.text, &env, Some(&Type::Bool)) {
        Err(Error::Issues(issues)) => Err(format!("compilation failed: {issues}")),
        Err(Error::Literal(why)) => Err(format!("program instantiation failed: {why}")),
        Err(Error::Type(_)) => Err("cel expression must evaluate to a bool".into()),
        Err(error @ Error::TooMany) => Err(format!("compilation failed: {error}")),
        Ok(program) => Ok(program),
    };
    if compiled.is_ok() && !rule.message_text.is_empty() {
        let message = match Program::compile_to(&rule.message_text, &env, Some(&Type::String)) {
            Err(Error::Issues(issues)) => {
                Err(format!("messageExpression compilation failed: {issues}"))
            }
            Err(Error::Literal(why)) => {
                Err(format!("messageExpression instantiation failed: {why}"))
            }
            Err(Error::Type(_)) => Err("messageExpression must evaluate to a string".into()),
            Err(error @ Error::TooMany) => {
                Err(format!("messageExpression compilation failed: {error}"))
            }
            Ok(program) => Ok(program),
        };
        rule.message_program = Some(message.map_err(Into::into));
    }
    rule.program = Some(compiled.map_err(Into::into));
}

#[cfg(test)]
mod tests;
