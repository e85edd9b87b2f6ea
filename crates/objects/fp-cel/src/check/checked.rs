//! The result of type checking: the type of each node and what its name refers to.

use std::sync::Arc;

use crate::function::Overload;
use crate::syntax::ast::{Ast, Id};
use crate::types::Type;

/// A variable that the expression may name.
#[derive(Clone, Debug)]
pub struct Variable {
    pub name: &'static str,
    pub ty: Type,
}

/// What a node refers to.
#[derive(Clone, Debug, Default)]
pub enum Ref {
    #[default]
    None,
    /// A variable of the caller, by index.
    Global(usize),
    /// A variable of a comprehension, by its slot.
    Local(usize),
    Type(Type),
    Call(Box<Callee>),
}

/// The overloads that fit a call.
#[derive(Clone, Debug)]
pub struct Callee {
    pub function: Arc<str>,
    pub overloads: Vec<&'static Overload>,
    /// The target of the call is part of the function's name, and no argument.
    pub namespaced: bool,
}

/// A tree with the types and references of its nodes, by their index.
#[derive(Debug)]
pub struct Checked {
    pub ast: Ast,
    pub types: Vec<Type>,
    pub refs: Vec<Ref>,
    /// How many slots the variables of comprehensions need at once.
    pub n_slots: usize,
}

impl Checked {
    pub fn ty(&self, id: Id) -> &Type {
        &self.types[id.0 as usize]
    }

    pub fn reference(&self, id: Id) -> &Ref {
        &self.refs[id.0 as usize]
    }
}
