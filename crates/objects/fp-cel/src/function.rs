//! Declares CEL functions and their overloads.

use fp_go::regexp::Patterns;

use crate::cost::{Estimate, RuntimeCost};
use crate::error::EvalError;
use crate::types::Type;
use crate::value::Val;

/// The arguments, the target of a member call first.
pub type Call = for<'a> fn(&mut Context, &[Val<'a>]) -> Result<Val<'a>, EvalError>;

/// What functions share during one evaluation.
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
    /// As in Go, unique over all functions.
    pub id: &'static str,
    pub member: bool,
    pub params: Box<[Type]>,
    pub result: Type,
    pub call: Call,
    pub estimate: Option<Estimate>,
    pub cost: Option<RuntimeCost>,
    /// The cost is of this overload, and not asked for while the checker left several open.
    pub costs_if_known: bool,
    /// The arguments are compared with the parameters before every call.
    pub guarded: bool,
}

impl Overload {
    pub fn global(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self { guarded: true, ..Self::built_in(id, params, result, call) }
    }

    /// A global overload whose implementation serves all overloads, and checks its arguments
    /// itself.
    pub fn built_in(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self {
            id,
            member: false,
            params: params.into(),
            result,
            call,
            estimate: None,
            cost: None,
            costs_if_known: false,
            guarded: false,
        }
    }

    /// The target is the first parameter.
    pub fn member(id: &'static str, params: &[Type], result: Type, call: Call) -> Self {
        Self { member: true, ..Self::global(id, params, result, call) }
    }

    #[must_use]
    pub fn estimate(mut self, estimate: Estimate) -> Self {
        self.estimate = Some(estimate);
        self
    }

    /// A cost that Go keys by the overload, not by the function.
    #[must_use]
    pub fn cost_if_known(self, cost: RuntimeCost) -> Self {
        Self { costs_if_known: true, ..self.cost(cost) }
    }

    #[must_use]
    pub fn cost(mut self, cost: RuntimeCost) -> Self {
        self.cost = Some(cost);
        self
    }
}
