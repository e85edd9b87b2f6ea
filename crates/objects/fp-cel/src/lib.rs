//! CEL, the expression language of Kubernetes' rules: parse, check, cost, evaluate.
//!
//! Behaves as cel-go v0.29, which kcp links, with the environment of Kubernetes 1.36
//! (`apiserver/pkg/cel/environment`).
//! Invariants: the size and depth of an expression, the cost of an evaluation and what it may
//! allocate are bounded; a [`Program`] is immutable and shared.
//! Deliberately absent: CRDs, admission, who calls.

pub mod check;
pub mod cost;
pub mod decl;
pub mod error;
pub mod estimate;
mod eval;
pub mod function;
pub mod issue;
pub mod library;
pub mod limits;
mod plan;
pub mod program;
mod standard;
pub mod syntax;
pub mod types;
pub mod value;

pub use decl::Decl;
pub use error::EvalError;
pub use program::{Env, Program};
pub use types::Type;
pub use value::Val;
