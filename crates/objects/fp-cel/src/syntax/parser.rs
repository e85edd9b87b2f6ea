//! The state of the parser, which both the grammar rules and the macros use to add nodes.

use super::ast::{Ast, Id, Kind, Literal};
use super::lex::{self, Token};
use super::{MAX_DEPTH, MAX_NODES};
use crate::issue::Issues;

/// Parsing cannot go on; the reason is among the issues.
pub(super) struct Stop;
pub(super) type Parsed<T = Id> = Result<T, Stop>;

/// The rules whose nesting is limited, each by itself.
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
        // The end is never consumed.
        self.tokens[self.next]
    }

    pub(super) fn take(&mut self) -> Token<'t> {
        let token = self.peek();
        if token.kind != lex::Kind::End {
            self.next += 1;
        }
        token
    }

    pub(super) fn takes(&mut self, sign: &str) -> bool {
        let found = self.peek().is(sign);
        self.next += usize::from(found);
        found
    }

    /// Tells an error that does not end the parsing: the node stands for what was meant.
    pub(super) fn error(&mut self, at: u32, message: impl Into<String>) -> Parsed {
        self.issues.push(Some(at), message);
        self.node(at, Kind::Literal(Literal::Null))
    }

    pub(super) fn node(&mut self, at: u32, kind: Kind) -> Parsed {
        if self.ast.len() >= MAX_NODES {
            self.issues.push(None, format!("expression node limit exceeded: {MAX_NODES}"));
            return Err(Stop);
        }
        Ok(self.ast.push(at, kind))
    }

    pub(super) fn call(&mut self, at: u32, function: &str, args: &[Id]) -> Parsed {
        let function = function.into();
        self.node(at, Kind::Call { function, target: None, args: args.into() })
    }

    pub(super) fn enter(&mut self, rule: Rule) -> Parsed<()> {
        self.depth[rule as usize] += 1;
        if self.depth[rule as usize] > MAX_DEPTH {
            let message = format!("expression recursion limit exceeded: {MAX_DEPTH}");
            self.issues.push(None, message);
            return Err(Stop);
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, rule: Rule, n: usize) {
        self.depth[rule as usize] -= n;
    }
}
