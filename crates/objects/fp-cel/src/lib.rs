//! Parses, type-checks and evaluates CEL, the expression language of Kubernetes validation rules,
//! and estimates its cost.
//!
//! The behaviour matches cel-go v0.29, which kcp uses, with the Kubernetes 1.36 environment
//! (`apiserver/pkg/cel/environment`). An expression's size and depth are bounded, as are the cost
//! and allocations of an evaluation. A [`Program`] is immutable and can be shared.
//!
//! CRDs and admission are handled by other crates.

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
