//! The grammar (`parser/gen/CEL.g4`, `parser/parser.go`).

mod primary;

use super::ast::{Ast, Id, Kind, Literal};
use super::lex::{self, Token, lex};
use super::parser::{Parsed, Parser, RULES, Rule, Stop};
use super::{MAX_CODE_POINTS, macros};
use crate::issue::Issues;

/// What an expression may start with, as the message lists it.
const STARTS: &str = "'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, \
                      NUM_UINT, STRING, BYTES, IDENTIFIER";
const RELATIONS: [&str; 7] = ["==", "!=", "<", "<=", ">=", ">", "in"];
/// Words of the language, or kept for it, beside the literals and `in`.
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

/// Parses an expression and expands its macros.
pub fn parse(text: &str) -> (Result<Ast, Issues>, usize) {
    let mut issues = Issues::default();
    // As many bytes as code points at least.
    if text.len() > MAX_CODE_POINTS {
        let n = text.chars().count();
        if n > MAX_CODE_POINTS {
            let why = "expression code point size exceeds limit: size:";
            issues.push(None, format!("{why} {n}, limit {MAX_CODE_POINTS}"));
            return (Err(issues), 0);
        }
    }
    let tokens = lex(text, &mut issues);
    let mut parser = Parser { tokens, next: 0, ast: Ast::new(), issues, depth: [0; RULES] };
    // A failure has been told as an issue.
    if let Ok(root) = parser.whole() {
        parser.ast.root = root;
    }
    let n_nodes = parser.ast.len();
    (if parser.issues.is_empty() { Ok(parser.ast) } else { Err(parser.issues) }, n_nodes)
}

impl<'t> Parser<'t> {
    fn whole(&mut self) -> Parsed {
        let root = self.expr()?;
        if self.peek().kind != lex::Kind::End {
            let follows = self.tokens.get(self.next + 1).map(|t| t.kind);
            let how = if follows == Some(lex::Kind::End) { "extraneous" } else { "mismatched" };
            return self.unexpected(how, "<EOF>");
        }
        Ok(root)
    }

    fn unexpected<T>(&mut self, how: &str, expected: &str) -> Parsed<T> {
        self.told(how, expected);
        Err(Stop)
    }

    fn told(&mut self, how: &str, expected: &str) {
        let token = self.peek();
        let message = format!("Syntax error: {how} input '{}' expecting {expected}", token.text);
        self.issues.push(Some(token.at), message);
    }

    /// Takes a sign. As ANTLR does, a token that stands before it is passed over, and if the sign
    /// is only left out (what is there could follow it), it is taken as if it were there.
    fn expect(&mut self, sign: &str, expected: &str) -> Parsed<Token<'t>> {
        if self.peek().is(sign) {
            return Ok(self.take());
        }
        if self.tokens.get(self.next + 1).is_some_and(|t| t.is(sign)) {
            self.told("extraneous", expected);
            self.take();
            return Ok(self.take());
        }
        let token = self.peek();
        let could_follow = if sign == ":" { starts(token) } else { follows_operand(token) };
        if could_follow && !expected.starts_with('{') {
            let message = format!("Syntax error: missing {expected} at '{}'", token.text);
            self.issues.push(Some(token.at), message);
            return Ok(token);
        }
        self.unexpected("mismatched", expected)
    }

    fn expr(&mut self) -> Parsed {
        self.enter(Rule::Expr)?;
        let condition = self.logical("||", "_||_")?;
        let result = if self.peek().is("?") {
            let at = self.take().at;
            let yes = self.logical("||", "_||_")?;
            self.expect(":", "':'")?;
            let no = self.expr()?;
            self.call(at, "_?_:_", &[condition, yes, no])?
        } else {
            condition
        };
        self.leave(Rule::Expr, 1);
        Ok(result)
    }

    /// A chain of `||` or, within one, of `&&`, as a balanced tree.
    fn logical(&mut self, sign: &str, function: &str) -> Parsed {
        let mut terms = Vec::new();
        let mut ats = Vec::new();
        loop {
            let term = if sign == "||" { self.logical("&&", "_&&_") } else { self.relation() };
            terms.push(term?);
            if !self.peek().is(sign) {
                break;
            }
            ats.push(self.take().at);
        }
        self.balanced(function, &terms, &ats)
    }

    fn balanced(&mut self, function: &str, terms: &[Id], ats: &[u32]) -> Parsed {
        if ats.is_empty() {
            return Ok(terms[0]);
        }
        let mid = ats.len() / 2;
        let left = self.balanced(function, &terms[..=mid], &ats[..mid])?;
        let right = self.balanced(function, &terms[mid + 1..], &ats[mid + 1..])?;
        self.call(ats[mid], function, &[left, right])
    }

    fn relation(&mut self) -> Parsed {
        self.enter(Rule::Relation)?;
        let mut left = self.calc(0)?;
        let mut n = 1;
        while self.peek().kind == lex::Kind::Sign && RELATIONS.contains(&self.peek().text) {
            self.enter(Rule::Relation)?;
            n += 1;
            let op = self.take();
            let right = self.calc(0)?;
            let function = if op.text == "in" { "@in".into() } else { format!("_{}_", op.text) };
            left = self.call(op.at, &function, &[left, right])?;
        }
        self.leave(Rule::Relation, n);
        Ok(left)
    }

    /// Sums (`min` 0) or products (`min` 1), from the left.
    fn calc(&mut self, min: u8) -> Parsed {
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
            if op.kind != lex::Kind::Sign || level < min {
                break;
            }
            self.enter(Rule::Calc)?;
            n += 1;
            self.take();
            let right = if level == 0 { self.calc(1)? } else { self.calc(2)? };
            left = self.call(op.at, &format!("_{}_", op.text), &[left, right])?;
        }
        self.leave(Rule::Calc, n);
        Ok(left)
    }

    fn unary(&mut self) -> Parsed {
        let op = self.peek();
        if !op.is("!") && !op.is("-") {
            return self.member(false);
        }
        let follows = self.tokens.get(self.next + 1).map(|t| t.kind);
        if op.is("-") && matches!(follows, Some(lex::Kind::Int | lex::Kind::Float)) {
            self.take();
            return self.member(true);
        }
        let mut odd = false;
        while self.takes(op.text) {
            odd = !odd;
        }
        let operand = self.member(false)?;
        if !odd {
            return Ok(operand);
        }
        self.call(op.at, if op.text == "!" { "!_" } else { "-_" }, &[operand])
    }

    /// A primary and what is selected, indexed and called of it.
    fn member(&mut self, negative: bool) -> Parsed {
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
            self.take();
            operand =
                if op.is(".") { self.select(op.at, operand)? } else { self.index(op.at, operand)? };
        }
        self.leave(Rule::Member, n);
        Ok(operand)
    }

    fn select(&mut self, at: u32, operand: Id) -> Parsed {
        let optional = self.takes("?");
        let name = self.peek();
        let text = match name.kind {
            lex::Kind::Ident => name.text,
            lex::Kind::EscapedIdent => &name.text[1..name.text.len() - 1],
            lex::Kind::True | lex::Kind::False | lex::Kind::Null if !optional => {
                return self.unexpected("mismatched", "IDENTIFIER");
            }
            _ if optional => {
                return self.unexpected("mismatched", "{IDENTIFIER, ESC_IDENTIFIER}");
            }
            _ => {
                let shown = if name.kind == lex::Kind::End { "" } else { name.text };
                let message = format!("no viable alternative at input '.{shown}'");
                self.issues.push(Some(name.at), format!("Syntax error: {message}"));
                while !follows_operand(self.peek()) {
                    self.take();
                }
                return Ok(operand);
            }
        };
        self.take();
        if optional {
            let field = self.node(name.at, Kind::Literal(Literal::String(text.into())))?;
            return self.call(at, "_?._", &[operand, field]);
        }
        if name.kind == lex::Kind::Ident && self.peek().is("(") {
            let open = self.take().at;
            let args = self.args()?;
            if let Some(expanded) = macros::member(self, open, text, operand, &args)? {
                return Ok(expanded);
            }
            let function = text.into();
            return self
                .node(open, Kind::Call { function, target: Some(operand), args: args.into() });
        }
        self.node(at, Kind::Select { operand, field: text.into(), test_only: false })
    }

    fn index(&mut self, at: u32, operand: Id) -> Parsed {
        let optional = self.takes("?");
        if !optional && !starts(self.peek()) {
            let expected = STARTS.replacen("'true'", "'?', 'true'", 1);
            return self.unexpected("mismatched", &format!("{{{expected}}}"));
        }
        let index = self.expr()?;
        self.expect("]", "']'")?;
        self.call(at, if optional { "_[?_]" } else { "_[_]" }, &[operand, index])
    }

    /// Arguments up to the closing bracket.
    pub(super) fn args(&mut self) -> Parsed<Vec<Id>> {
        let mut args = Vec::new();
        if self.takes(")") {
            return Ok(args);
        }
        loop {
            args.push(self.expr()?);
            if !self.takes(",") {
                break;
            }
        }
        self.expect(")", "')'")?;
        Ok(args)
    }
}

/// Whether an expression may start with this token.
fn starts(token: Token<'_>) -> bool {
    match token.kind {
        lex::Kind::Sign => matches!(token.text, "[" | "{" | "(" | "." | "-" | "!"),
        lex::Kind::End | lex::Kind::EscapedIdent => false,
        _ => true,
    }
}

/// Whether a token may stand after an operand.
fn follows_operand(token: Token<'_>) -> bool {
    match token.kind {
        lex::Kind::End => true,
        lex::Kind::Sign => !matches!(token.text, "{" | "(" | "!"),
        _ => false,
    }
}
