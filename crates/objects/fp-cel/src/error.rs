//! Evaluation errors.

use std::borrow::Cow;

use fp_go::BudgetExhausted;

/// An evaluation error. Logical operators can absorb an [`EvalError::Value`], as in `true || 1 / 0
/// == 0`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EvalError {
    /// A CEL error value. The message matches cel-go's.
    #[error("{0}")]
    Value(Cow<'static, str>),
    /// The evaluation exceeded its cost limit.
    #[error("operation cancelled: actual cost limit exceeded")]
    CostLimit,
    /// The evaluation has reached its deadline.
    #[error("operation interrupted")]
    Interrupted,
}

impl From<BudgetExhausted> for EvalError {
    fn from(_: BudgetExhausted) -> Self {
        Self::CostLimit
    }
}

impl EvalError {
    pub fn new(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Value(message.into())
    }

    /// Returns whether this error aborts the evaluation and cannot be absorbed.
    pub fn is_fatal(&self) -> bool {
        !matches!(self, Self::Value(_))
    }

    /// Returns the error for arguments that no overload accepts.
    pub fn no_such_overload() -> Self {
        Self::new("no such overload")
    }
}
