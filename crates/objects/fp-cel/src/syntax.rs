//! Parses an expression into an AST and expands its macros (`cel-go/parser`).
//!
//! An expression has at most [`MAX_CODE_POINTS`] code points, an AST has at most [`NODES_MAX`]
//! nodes, and no grammar rule nests deeper than [`DEPTH_MAX`]. The parser stops at most syntax
//! errors, whereas cel-go recovers and may report more.

pub mod ast;
mod lex;
mod literal;
mod macros;
mod parse;
mod parser;

pub use ast::{Ast, Id, Literal};
pub(crate) use parse::RESERVED;
pub use parse::parse;

/// The maximum length of an expression.
pub const CODE_POINTS_MAX: usize = 100_000;
/// The maximum size of the AST after macro expansion. `optMap` and `optFlatMap` duplicate their
/// target, so it can grow exponentially.
pub const NODES_MAX: usize = 200_000;
/// The maximum recursion depth of each grammar rule.
pub const DEPTH_MAX: usize = 250;
/// The accumulator variable of comprehensions. It is not a valid identifier, so expressions cannot
/// refer to it.
pub const ACCUMULATOR: &str = "@result";
