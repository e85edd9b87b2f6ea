//! A recursive descent parser for CEL (`parser/gen/CEL.g4`, `parser/parser.go`).

mod primary;

use super::ast::{Ast, ExprKind, Id, Literal};
use super::lex::{self, Token, lex};
use super::parser::{Abort, ParseResult, Parser, RULES, Rule};
use super::{CODE_POINTS_MAX, macros};
use crate::issue::Issues;

/// The tokens that can start an expression, as listed in error messages.
const EXPR_START_TOKENS: &str = "'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, \
                      NUM_UINT, STRING, BYTES, IDENTIFIER";
const RELATIONS: [&str; 7] = ["==", "!=", "<", "<=", ">=", ">", "in"];
/// The reserved words, apart from `true`, `false`, `null` and `in`.
pub(crate) const RESERVED: [&str; 17] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];

/// Parses an expression and expands its macros. Also returns the number of nodes created.
pub fn parse(text: &str) -> (Result<Ast, Issues>, usize) {
    let mut issues = Issues::default();
    // The byte length is an upper bound on the number of code points.
    if text.len() > CODE_POINTS_MAX {
        let n = text.chars().count();
        if n > CODE_POINTS_MAX {
            let reason = "expression code point size exceeds limit: size:";
            issues.push(None, format!("{reason} {n}, limit {CODE_POINTS_MAX}"));
            return (Err(issues), 0);
        }
    }
    let tokens = lex(text, &mut issues);
    let mut parser = Parser { tokens, next: 0, ast: Ast::new(), issues, depth: [0; RULES] };
    // Any failure has already been recorded as an issue.
    if let Ok(root) = parser.parse_root() {
        parser.ast.root = root;
    }
    let n_nodes = parser.ast.len();
    (if parser.issues.is_empty() { Ok(parser.ast) } else { Err(parser.issues) }, n_nodes)
}

impl<'t> Parser<'t> {
    fn parse_root(&mut self) -> ParseResult {
        let root = self.expr()?;
        if self.peek().kind != lex::TokenKind::Eof {
            let lookahead = self.tokens.get(self.next + 1).map(|t| t.kind);
            let problem =
                if lookahead == Some(lex::TokenKind::Eof) { "extraneous" } else { "mismatched" };
            return self.unexpected(problem, "<EOF>");
        }
        Ok(root)
    }

    fn unexpected<T>(&mut self, problem: &str, expected: &str) -> ParseResult<T> {
        self.report_unexpected(problem, expected);
        Err(Abort)
    }

    fn report_unexpected(&mut self, problem: &str, expected: &str) {
        let token = self.peek();
        let message =
            format!("Syntax error: {problem} input '{}' expecting {expected}", token.text);
        self.issues.push(Some(token.offset), message);
    }

    /// Consumes `symbol`, with ANTLR's error recovery: one extra token before it is skipped, and a
    /// missing symbol is assumed if the current token could follow it.
    fn expect(&mut self, symbol: &str, expected: &str) -> ParseResult<Token<'t>> {
        if self.peek().is(symbol) {
            return Ok(self.bump());
        }
        if self.tokens.get(self.next + 1).is_some_and(|t| t.is(symbol)) {
            self.report_unexpected("extraneous", expected);
            self.bump();
            return Ok(self.bump());
        }
        let token = self.peek();
        let could_follow = if symbol == ":" { starts_expr(token) } else { follows_operand(token) };
        if could_follow && !expected.starts_with('{') {
            let message = format!("Syntax error: missing {expected} at '{}'", token.text);
            self.issues.push(Some(token.offset), message);
            return Ok(token);
        }
        self.unexpected("mismatched", expected)
    }

    fn expr(&mut self) -> ParseResult {
        self.enter(Rule::Expr)?;
        let condition = self.logical("||", "_||_")?;
        let result = if self.peek().is("?") {
            let offset = self.bump().offset;
            let yes = self.logical("||", "_||_")?;
            self.expect(":", "':'")?;
            let no = self.expr()?;
            self.call(offset, "_?_:_", &[condition, yes, no])?
        } else {
            condition
        };
        self.leave(Rule::Expr, 1);
        Ok(result)
    }

    /// Parses a chain of `||` or `&&` into a balanced tree.
    fn logical(&mut self, symbol: &str, function: &str) -> ParseResult {
        let mut terms = Vec::new();
        let mut offsets = Vec::new();
        loop {
            let term = if symbol == "||" { self.logical("&&", "_&&_") } else { self.relation() };
            terms.push(term?);
            if !self.peek().is(symbol) {
                break;
            }
            offsets.push(self.bump().offset);
        }
        self.balanced(function, &terms, &offsets)
    }

    fn balanced(&mut self, function: &str, terms: &[Id], offsets: &[u32]) -> ParseResult {
        if offsets.is_empty() {
            return Ok(terms[0]);
        }
        let mid = offsets.len() / 2;
        let left = self.balanced(function, &terms[..=mid], &offsets[..mid])?;
        let right = self.balanced(function, &terms[mid + 1..], &offsets[mid + 1..])?;
        self.call(offsets[mid], function, &[left, right])
    }

    fn relation(&mut self) -> ParseResult {
        self.enter(Rule::Relation)?;
        let mut left = self.calc(0)?;
        let mut n = 1;
        while self.peek().kind == lex::TokenKind::Symbol && RELATIONS.contains(&self.peek().text) {
            self.enter(Rule::Relation)?;
            n += 1;
            let op = self.bump();
            let right = self.calc(0)?;
            let function = if op.text == "in" { "@in".into() } else { format!("_{}_", op.text) };
            left = self.call(op.offset, &function, &[left, right])?;
        }
        self.leave(Rule::Relation, n);
        Ok(left)
    }

    /// Parses left-associative arithmetic with a precedence of at least `min`: 0 for sums and 1 for
    /// products.
    fn calc(&mut self, min: u8) -> ParseResult {
        self.enter(Rule::Calc)?;
        let mut left = self.unary()?;
        let mut n = 1;
        loop {
            let op = self.peek();
            let level = match op.text {
                "+" | "-" => 0,
                "*" | "/" | "%" => 1,
                _ => break,
            };
            if op.kind != lex::TokenKind::Symbol || level < min {
                break;
            }
            self.enter(Rule::Calc)?;
            n += 1;
            self.bump();
            let right = if level == 0 { self.calc(1)? } else { self.calc(2)? };
            left = self.call(op.offset, &format!("_{}_", op.text), &[left, right])?;
        }
        self.leave(Rule::Calc, n);
        Ok(left)
    }

    fn unary(&mut self) -> ParseResult {
        let op = self.peek();
        if !op.is("!") && !op.is("-") {
            return self.member(false);
        }
        let lookahead = self.tokens.get(self.next + 1).map(|t| t.kind);
        if op.is("-") && matches!(lookahead, Some(lex::TokenKind::Int | lex::TokenKind::Float)) {
            self.bump();
            return self.member(true);
        }
        let mut odd = false;
        while self.eat(op.text) {
            odd = !odd;
        }
        let operand = self.member(false)?;
        if !odd {
            return Ok(operand);
        }
        self.call(op.offset, if op.text == "!" { "!_" } else { "-_" }, &[operand])
    }

    /// Parses a primary expression followed by selections, indexes and member calls.
    fn member(&mut self, negative: bool) -> ParseResult {
        self.enter(Rule::Member)?;
        let mut operand = self.primary(negative)?;
        let mut n = 1;
        loop {
            let op = self.peek();
            if !op.is(".") && !op.is("[") {
                break;
            }
            self.enter(Rule::Member)?;
            n += 1;
            self.bump();
            operand = if op.is(".") {
                self.select(op.offset, operand)?
            } else {
                self.index(op.offset, operand)?
            };
        }
        self.leave(Rule::Member, n);
        Ok(operand)
    }

    fn select(&mut self, offset: u32, operand: Id) -> ParseResult {
        let optional = self.eat("?");
        let name = self.peek();
        let text = match name.kind {
            lex::TokenKind::Ident => name.text,
            lex::TokenKind::EscapedIdent => &name.text[1..name.text.len() - 1],
            lex::TokenKind::True | lex::TokenKind::False | lex::TokenKind::Null if !optional => {
                return self.unexpected("mismatched", "IDENTIFIER");
            }
            _ if optional => {
                return self.unexpected("mismatched", "{IDENTIFIER, ESC_IDENTIFIER}");
            }
            _ => {
                let found = if name.kind == lex::TokenKind::Eof { "" } else { name.text };
                let message = format!("no viable alternative at input '.{found}'");
                self.issues.push(Some(name.offset), format!("Syntax error: {message}"));
                while !follows_operand(self.peek()) {
                    self.bump();
                }
                return Ok(operand);
            }
        };
        self.bump();
        if optional {
            let field = self.node(name.offset, ExprKind::Literal(Literal::String(text.into())))?;
            return self.call(offset, "_?._", &[operand, field]);
        }
        if name.kind == lex::TokenKind::Ident && self.peek().is("(") {
            let open = self.bump().offset;
            let args = self.args()?;
            if let Some(expanded) = macros::expand_member(self, open, text, operand, &args)? {
                return Ok(expanded);
            }
            let function = text.into();
            return self
                .node(open, ExprKind::Call { function, target: Some(operand), args: args.into() });
        }
        self.node(offset, ExprKind::Select { operand, field: text.into(), test_only: false })
    }

    fn index(&mut self, offset: u32, operand: Id) -> ParseResult {
        let optional = self.eat("?");
        if !optional && !starts_expr(self.peek()) {
            let expected = EXPR_START_TOKENS.replacen("'true'", "'?', 'true'", 1);
            return self.unexpected("mismatched", &format!("{{{expected}}}"));
        }
        let index = self.expr()?;
        self.expect("]", "']'")?;
        self.call(offset, if optional { "_[?_]" } else { "_[_]" }, &[operand, index])
    }

    /// Parses call arguments, including the closing parenthesis.
    pub(super) fn args(&mut self) -> ParseResult<Vec<Id>> {
        let mut args = Vec::new();
        if self.eat(")") {
            return Ok(args);
        }
        loop {
            args.push(self.expr()?);
            if !self.eat(",") {
                break;
            }
        }
        self.expect(")", "')'")?;
        Ok(args)
    }
}

/// Returns whether an expression can start with this token.
fn starts_expr(token: Token<'_>) -> bool {
    match token.kind {
        lex::TokenKind::Symbol => matches!(token.text, "[" | "{" | "(" | "." | "-" | "!"),
        lex::TokenKind::Eof | lex::TokenKind::EscapedIdent => false,
        _ => true,
    }
}

/// Returns whether this token can follow an operand.
fn follows_operand(token: Token<'_>) -> bool {
    match token.kind {
        lex::TokenKind::Eof => true,
        lex::TokenKind::Symbol => !matches!(token.text, "{" | "(" | "!"),
        _ => false,
    }
}
