//! What goes wrong while an expression is evaluated.

use std::borrow::Cow;

use fp_go::Spent;

/// An error of an evaluation; an expression may absorb the first kind (`true || 1 / 0 == 0`).
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EvalError {
    /// An error value of the language, with cel-go's words.
    #[error("{0}")]
    Value(Cow<'static, str>),
    /// The cost of this call has passed its limit.
    #[error("operation cancelled: actual cost limit exceeded")]
    CostLimit,
    /// The caller has asked to stop.
    #[error("operation interrupted")]
    Interrupted,
}

impl From<Spent> for EvalError {
    fn from(_: Spent) -> Self {
        Self::CostLimit
    }
}

impl EvalError {
    pub fn new(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Value(message.into())
    }

    /// No expression absorbs it.
    pub fn is_final(&self) -> bool {
        !matches!(self, Self::Value(_))
    }

    /// No implementation takes these arguments.
    pub fn no_such_overload() -> Self {
        Self::new("no such overload")
    }
}
