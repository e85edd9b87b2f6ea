//! Compiles a schema's `x-kubernetes-validations` rules into CEL programs
//! (`apiextensions/apiserver/schema/cel/compilation.go`).

use std::sync::Arc;

use fp_cel::check::Variable;
use fp_cel::decl::{DeclKind, escape};
use fp_cel::library::Library;
use fp_cel::program::{CompileBudget, Error};
use fp_cel::{Decl, Env, Program, Type};

use crate::canceled;
use crate::structural::cel::declare::{REQUEST_BYTES_MAX, declare};
use crate::structural::node::{Node, Rule};

/// Returns the maximum number of values of this type that fit in one request.
pub fn max_cardinality(decl: &Decl) -> u64 {
    REQUEST_BYTES_MAX / (decl.min_bytes + 1)
}

/// Compiles all rules in a resource's schema.
pub fn compile(root: &mut Node, budget: &CompileBudget) {
    if root.has_rules {
        let declaration = declare(root, true);
        compile_node(root, declaration.visible.then_some(declaration.decl), budget);
    }
}

fn compile_node(node: &mut Node, decl: Option<Arc<Decl>>, budget: &CompileBudget) {
    if !node.has_rules || canceled::is_set() {
        return;
    }
    let kind = decl.as_ref().map(|decl| &decl.kind);
    if let Some(items) = &mut node.items {
        let child_decl = match kind {
            Some(DeclKind::List(_, items)) => items.clone(),
            _ => None,
        };
        compile_node(items, child_decl, budget);
    }
    if let crate::structural::node::Additional::Schema(values) = &mut node.additional {
        let child_decl = match kind {
            Some(DeclKind::Map(values)) => Some(values.clone()),
            _ => None,
        };
        compile_node(values, child_decl, budget);
    }
    for (name, child) in node.properties.iter_mut().filter(|(_, child)| child.has_rules) {
        let child_decl = match kind {
            // Expressions cannot refer to a property with this name, so it needs a separate
            // declaration.
            _ if escape(name).is_none() => {
                let declaration = declare(child, child.embedded);
                declaration.visible.then_some(declaration.decl)
            }
            Some(DeclKind::Object(object)) => {
                let field = object.by_json_name(name).filter(|field| field.escaped.is_some());
                field.map(|field| field.decl.clone())
            }
            _ => None,
        };
        compile_node(child, child_decl, budget);
    }
    let Some(set) = &mut node.rules else { return };
    if let Some(decl) = &decl {
        for rule in &mut set.list {
            compile_rule(rule, decl, budget);
        }
    }
    set.decl = decl;
}

fn compile_rule(rule: &mut Rule, decl: &Decl, budget: &CompileBudget) {
    if rule.text.is_empty() {
        return;
    }
    let ty = decl.ty();
    let old = if rule.optional_old_self { Type::optional(ty.clone()) } else { ty.clone() };
    let variables = [Variable { name: "self", ty }, Variable { name: "oldSelf", ty: old }];
    let library = Library::kubernetes();
    let env = Env { library, variables: &variables, root: Some(decl), budget };
    let compiled = match Program::compile_with_type(&rule.text, &env, Some(&Type::Bool)) {
        Err(Error::Issues(issues)) => Err(format!("compilation failed: {issues}")),
        Err(Error::Literal(detail)) => Err(format!("program instantiation failed: {detail}")),
        Err(Error::Type(_)) => Err("cel expression must evaluate to a bool".into()),
        Err(error @ Error::TooManyNodes) => Err(format!("compilation failed: {error}")),
        Ok(program) => Ok(program),
    };
    if compiled.is_ok() && !rule.message_expression.is_empty() {
        let message =
            match Program::compile_with_type(&rule.message_expression, &env, Some(&Type::String)) {
                Err(Error::Issues(issues)) => {
                    Err(format!("messageExpression compilation failed: {issues}"))
                }
                Err(Error::Literal(detail)) => {
                    Err(format!("messageExpression instantiation failed: {detail}"))
                }
                Err(Error::Type(_)) => Err("messageExpression must evaluate to a string".into()),
                Err(error @ Error::TooManyNodes) => {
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
