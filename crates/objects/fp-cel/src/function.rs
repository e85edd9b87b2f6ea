//! Declares CEL functions and their overloads.

use fp_go::regexp::Patterns;

use crate::cost::{Estimate, RuntimeCost};
use crate::error::EvalError;
use crate::types::Type;
use crate::value::Val;

/// The implementation of an overload. The target of a member call is the first argument.
pub type Call = for<'a> fn(&mut Context, &[Val<'a>]) -> Result<Val<'a>, EvalError>;

/// The state that functions share during one evaluation.
#[derive(Debug, Default)]
pub struct Context {
    pub patterns: Patterns,
}

impl Context {
    pub fn new(patterns: Patterns) -> Self {
        Self { patterns }
    }
}

/// A function and its overloads.
#[derive(Debug)]
pub struct Function {
    pub name: &'static str,
    pub overloads: Vec<Overload>,
}

impl Function {
    pub fn new(name: &'static str, overloads: Vec<Overload>) -> Self {
        Self { name, overloads }
    }
}

#[derive(Debug)]
pub struct Overload {
    /// The globally unique overload ID, as in cel-go.
    pub id: &'static str,
    pub member: bool,
    pub params: Box<[Type]>,
    pub result: Type,
    pub call: Call,
    pub estimate: Option<Estimate>,
    pub cost: Option<RuntimeCost>,
    /// Whether `cost` only applies when the checker resolved the call to this single overload.
    pub cost_needs_resolution: bool,
    /// Whether the argument types are checked against `params` before each call.
    pub guarded: bool,
}

impl Overload {
    pub fn global(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self { guarded: true, ..Self::built_in(id, params, result, call) }
    }

    /// Creates a global overload whose implementation checks the argument types itself, so that
    /// several overloads can share it.
    pub fn built_in(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self {
            id,
            member: false,
            params: params.into(),
            result,
            call,
            estimate: None,
            cost: None,
            cost_needs_resolution: false,
            guarded: false,
        }
    }

    /// Creates a member overload. The target is the first parameter.
    pub fn member(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self { member: true, ..Self::global(id, params, result, call) }
    }

    #[must_use]
    pub fn estimate(mut self, estimate: Estimate) -> Self {
        self.estimate = Some(estimate);
        self
    }

    /// Sets a cost that only applies if the checker resolved this overload. cel-go looks up such
    /// costs by overload ID rather than by function name.
    #[must_use]
    pub fn cost_if_resolved(self, cost: RuntimeCost) -> Self {
        Self { cost_needs_resolution: true, ..self.cost(cost) }
    }

    #[must_use]
    pub fn cost(mut self, cost: RuntimeCost) -> Self {
        self.cost = Some(cost);
        self
    }
}
