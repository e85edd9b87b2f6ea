//! The result of type checking: the type of each node and what its name refers to.

use std::sync::Arc;

use crate::function::Overload;
use crate::syntax::ast::{Ast, Id};
use crate::types::Type;

/// A variable that is available to the expression.
#[derive(Clone, Debug)]
pub struct Variable {
    pub name: &'static str,
    pub ty: Type,
}

/// The variable, type or function that a node refers to.
#[derive(Clone, Debug, Default)]
pub enum Ref {
    #[default]
    None,
    /// The index of a caller-provided variable.
    Global(usize),
    /// The register that holds a comprehension variable.
    Local(usize),
    Type(Type),
    Call(Box<Callee>),
}

/// The overloads that match a call.
#[derive(Clone, Debug)]
pub struct Callee {
    pub function: Arc<str>,
    pub overloads: Vec<&'static Overload>,
    /// The call's target is a namespace (as in `sets.contains`) rather than an argument.
    pub namespaced: bool,
}

/// An AST with the type and reference of each node, indexed by node ID.
#[derive(Debug)]
pub struct CheckedAst {
    pub ast: Ast,
    pub types: Vec<Type>,
    pub refs: Vec<Ref>,
    /// The maximum number of comprehension variables that are in scope at the same time.
    pub n_registers: usize,
}

impl CheckedAst {
    pub fn ty(&self, id: Id) -> &Type {
        &self.types[id.0 as usize]
    }

    pub fn reference(&self, id: Id) -> &Ref {
        &self.refs[id.0 as usize]
    }
}
