//! Type parameters and fallbacks that the standard functions share.

use crate::error::EvalError;
use crate::function::Context;
use crate::types::Type;
use crate::value::Val;

/// A placeholder for functions that the evaluator implements directly. It is never called.
pub(super) fn intrinsic<'a>(_: &mut Context, _: &[Val<'a>]) -> Result<Val<'a>, EvalError> {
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

/// Returns cel-go's error for a first argument whose type does not support `function` at all.
pub(super) fn unsupported_operand(function: &str) -> EvalError {
    EvalError::new(format!("no such overload: {function}"))
}
