//! Compiles and evaluates the CEL rules in `x-kubernetes-validations`.

pub(crate) mod declare;
pub(crate) mod expressions;
pub(crate) mod rules;
