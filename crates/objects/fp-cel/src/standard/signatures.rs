//! Type parameters and fallbacks that the standard functions share.

use crate::error::EvalError;
use crate::function::Context;
use crate::types::Type;
use crate::value::Val;

/// Never called: the evaluator has its own way with the function.
pub(super) fn built_in<'a>(_: &mut Context, _: &[Val<'a>]) -> Result<Val<'a>, EvalError> {
    Err(EvalError::no_such_overload())
}

pub(super) fn a() -> Type {
    Type::Param("A")
}

pub(super) fn list_of_a() -> Type {
    Type::list(a())
}

pub(super) fn map_of_ab() -> Type {
    Type::map(a(), Type::Param("B"))
}

/// An error as the evaluator has it when the first argument is of a type that the function, named
/// `function`, knows nothing of.
pub(super) fn unknown_to(function: &str) -> EvalError {
    EvalError::new(format!("no such overload: {function}"))
}
