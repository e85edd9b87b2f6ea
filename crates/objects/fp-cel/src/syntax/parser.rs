//! The state of the parser, which both the grammar rules and the macros use to add nodes.

use super::ast::{Ast, ExprKind, Id, Literal};
use super::lex::{self, Token};
use super::{DEPTH_MAX, NODES_MAX};
use crate::issue::Issues;

/// Aborts parsing. The cause has been recorded as an issue.
pub(super) struct Abort;
pub(super) type ParseResult<T = Id> = Result<T, Abort>;

/// The grammar rules that each have their own recursion limit.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    Expr,
    Relation,
    Calc,
    Member,
}
pub(super) const RULES: usize = 4;

pub(super) struct Parser<'t> {
    pub(super) tokens: Vec<Token<'t>>,
    pub(super) next: usize,
    pub(super) ast: Ast,
    pub(super) issues: Issues,
    pub(super) depth: [usize; RULES],
}

impl<'t> Parser<'t> {
    pub(super) fn peek(&self) -> Token<'t> {
        // This is in bounds, because `Eof` is never consumed.
        self.tokens[self.next]
    }

    pub(super) fn bump(&mut self) -> Token<'t> {
        let token = self.peek();
        if token.kind != lex::TokenKind::Eof {
            self.next += 1;
        }
        token
    }

    pub(super) fn eat(&mut self, symbol: &str) -> bool {
        let found = self.peek().is(symbol);
        self.next += usize::from(found);
        found
    }

    /// Reports a recoverable error and returns a placeholder node.
    pub(super) fn error(&mut self, offset: u32, message: impl Into<String>) -> ParseResult {
        self.issues.push(Some(offset), message);
        self.node(offset, ExprKind::Literal(Literal::Null))
    }

    pub(super) fn node(&mut self, offset: u32, kind: ExprKind) -> ParseResult {
        if self.ast.len() >= NODES_MAX {
            self.issues.push(None, format!("expression node limit exceeded: {NODES_MAX}"));
            return Err(Abort);
        }
        Ok(self.ast.push(offset, kind))
    }

    pub(super) fn call(&mut self, offset: u32, function: &str, args: &[Id]) -> ParseResult {
        let function = function.into();
        self.node(offset, ExprKind::Call { function, target: None, args: args.into() })
    }

    pub(super) fn enter(&mut self, rule: Rule) -> ParseResult<()> {
        self.depth[rule as usize] += 1;
        if self.depth[rule as usize] > DEPTH_MAX {
            let message = format!("expression recursion limit exceeded: {DEPTH_MAX}");
            self.issues.push(None, message);
            return Err(Abort);
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, rule: Rule, n: usize) {
        self.depth[rule as usize] -= n;
    }
}
