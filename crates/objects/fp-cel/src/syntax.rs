//! From text to a tree: tokens, grammar, macros (`cel-go/parser`).
//!
//! Invariants: an expression has at most [`MAX_CODE_POINTS`] code points, a tree at most
//! [`MAX_NODES`] nodes, and no rule of the grammar nests deeper than [`MAX_DEPTH`].
//! Deliberately absent: recovery after a syntax error; cel-go goes on and may tell of more.

pub mod ast;
mod lex;
mod literal;
mod macros;
mod parse;
mod parser;

pub use ast::{Ast, Id, Literal};
pub(crate) use parse::RESERVED;
pub use parse::parse;

/// Of an expression's text.
pub const MAX_CODE_POINTS: usize = 100_000;
/// Of the tree, after macros have been expanded; two of them repeat their target.
pub const MAX_NODES: usize = 200_000;
/// Of each rule of the grammar within itself.
pub const MAX_DEPTH: usize = 250;
/// The variable in which comprehensions accumulate; no expression can name it.
pub const ACCUMULATOR: &str = "@result";
