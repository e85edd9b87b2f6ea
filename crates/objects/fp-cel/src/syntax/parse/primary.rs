//! Parses primary expressions: literals, identifiers, lists, maps and parentheses.

use std::sync::Arc;

use super::{EXPR_START_TOKENS, RESERVED, starts_expr};
use crate::syntax::ast::{ExprKind, ListItem, Literal, MapEntry};
use crate::syntax::literal::unquote;
use crate::syntax::parser::{ParseResult, Parser};
use crate::syntax::{lex, macros};

impl Parser<'_> {
    pub(super) fn primary(&mut self, negative: bool) -> ParseResult {
        let token = self.peek();
        match token.kind {
            lex::TokenKind::Ident => self.ident_or_call(),
            lex::TokenKind::Symbol if token.text == "." => self.ident_or_call(),
            lex::TokenKind::Symbol if token.text == "(" => {
                self.bump();
                let inner = self.expr()?;
                self.expect(")", "')'")?;
                Ok(inner)
            }
            lex::TokenKind::Symbol if token.text == "[" => self.list(),
            lex::TokenKind::Symbol if token.text == "{" => self.map(),
            lex::TokenKind::Symbol | lex::TokenKind::Eof | lex::TokenKind::EscapedIdent => {
                let lookahead = self.tokens.get(self.next + 1).copied();
                let problem = match lookahead {
                    Some(token) if starts_expr(token) => "extraneous",
                    _ => "mismatched",
                };
                self.unexpected(problem, &format!("{{{EXPR_START_TOKENS}}}"))
            }
            _ => self.literal(negative),
        }
    }

    /// Parses a variable, a global function call or a message literal.
    fn ident_or_call(&mut self) -> ParseResult {
        let start = self.next;
        let dot = self.eat(".");
        let name = self.bump();
        if name.kind != lex::TokenKind::Ident {
            self.next -= usize::from(name.kind != lex::TokenKind::Eof);
            return self.unexpected("mismatched", "IDENTIFIER");
        }
        if let Some(end) = self.message_ahead() {
            let name: String = self.tokens[start..end].iter().map(|t| t.text).collect();
            self.next = end;
            return self.message(&name);
        }
        let full = if dot { format!(".{}", name.text) } else { name.text.to_owned() };
        let reserved = RESERVED.contains(&name.text);
        if self.peek().is("(") {
            let open = self.bump().offset;
            let args = self.args()?;
            if reserved {
                let pos = self.tokens[start].offset;
                return self.error(pos, format!("reserved identifier: {}", name.text));
            }
            if let Some(expanded) = macros::expand_global(self, open, &full, &args)? {
                return Ok(expanded);
            }
            return self.call(open, &full, &args);
        }
        if reserved {
            let pos = self.tokens[start].offset;
            return self.error(pos, format!("reserved identifier: {}", name.text));
        }
        self.node(name.offset, ExprKind::Ident(full.into()))
    }

    /// Returns the index of the opening brace if the current identifier starts a message literal.
    fn message_ahead(&self) -> Option<usize> {
        let mut pos = self.next;
        while self.tokens[pos].is(".") && self.tokens[pos + 1].kind == lex::TokenKind::Ident {
            pos += 2;
        }
        self.tokens[pos].is("{").then_some(pos)
    }

    fn message(&mut self, name: &str) -> ParseResult {
        let pos = self.bump().offset;
        let mut fields = Vec::new();
        while !self.eat("}") {
            if self.eat(",") {
                self.expect("}", "'}'")?;
                break;
            }
            self.eat("?");
            let field = self.bump();
            if field.kind != lex::TokenKind::Ident {
                self.next -= usize::from(field.kind != lex::TokenKind::Eof);
                return self
                    .unexpected("mismatched", "{'}', ',', '?', IDENTIFIER, ESC_IDENTIFIER}");
            }
            self.expect(":", "':'")?;
            fields.push((Arc::from(field.text), self.expr()?));
            if !self.eat(",") {
                self.expect("}", "{'}', ','}")?;
                break;
            }
        }
        self.node(pos, ExprKind::Struct { name: name.into(), fields: fields.into() })
    }

    fn list(&mut self) -> ParseResult {
        let pos = self.bump().offset;
        let mut items = Vec::new();
        while !self.eat("]") {
            if items.is_empty() && self.eat(",") {
                self.expect("]", "']'")?;
                break;
            }
            if !items.is_empty() || starts_expr(self.peek()) || self.peek().is("?") {
                let optional = self.eat("?");
                items.push(ListItem { value: self.expr()?, optional });
            } else {
                return self
                    .unexpected("mismatched", &format!("{{']', ',', '?', {EXPR_START_TOKENS}}}"));
            }
            if !self.eat(",") {
                self.expect("]", "{']', ','}")?;
                break;
            }
        }
        self.node(pos, ExprKind::List { items: items.into() })
    }

    fn map(&mut self) -> ParseResult {
        let pos = self.bump().offset;
        let mut entries = Vec::new();
        while !self.eat("}") {
            if entries.is_empty() && self.eat(",") {
                self.expect("}", "'}'")?;
                break;
            }
            if entries.is_empty() && !starts_expr(self.peek()) && !self.peek().is("?") {
                return self
                    .unexpected("mismatched", &format!("{{'}}', ',', '?', {EXPR_START_TOKENS}}}"));
            }
            let optional = self.eat("?");
            let key = self.expr()?;
            let pos = self.expect(":", "':'")?.offset;
            entries.push(MapEntry { offset: pos, key, value: self.expr()?, optional });
            if !self.eat(",") {
                self.expect("}", "{'}', ','}")?;
                break;
            }
        }
        self.node(pos, ExprKind::Map { entries: entries.into() })
    }

    fn literal(&mut self, negative: bool) -> ParseResult {
        let token = self.bump();
        // The position of a negative number is that of its minus sign.
        let pos = if negative { self.tokens[self.next - 2].offset } else { token.offset };
        let literal = match token.kind {
            lex::TokenKind::True => Literal::Bool(true),
            lex::TokenKind::False => Literal::Bool(false),
            lex::TokenKind::Null => Literal::Null,
            lex::TokenKind::Int => match integer(token.text, negative) {
                Some(n) => Literal::Int(n),
                None => return self.error(pos, "invalid int literal"),
            },
            lex::TokenKind::Uint => {
                let digits = &token.text[..token.text.len() - 1];
                let parsed = match digits.strip_prefix("0x") {
                    Some(hex) => u64::from_str_radix(hex, 16),
                    None => digits.parse(),
                };
                match parsed {
                    Ok(n) => Literal::Uint(n),
                    Err(_) => return self.error(pos, "invalid uint literal"),
                }
            }
            lex::TokenKind::Float => match token.text.parse::<f64>() {
                Ok(d) if d.is_finite() => Literal::Double(if negative { -d } else { d }),
                _ => return self.error(pos, "invalid double literal"),
            },
            lex::TokenKind::Bytes => match unquote(&token.text[1..], true) {
                Ok(bytes) => Literal::Bytes(bytes.into()),
                Err(reason) => return self.error(pos, reason),
            },
            _ => match unquote(token.text, false).map(String::from_utf8) {
                Ok(Ok(text)) => Literal::String(text.into()),
                Ok(Err(_)) => return self.error(pos, "invalid unicode code point"),
                Err(reason) => return self.error(pos, reason),
            },
        };
        self.node(pos, ExprKind::Literal(literal))
    }
}

fn integer(text: &str, negative: bool) -> Option<i64> {
    let (digits, radix) = text.strip_prefix("0x").map_or((text, 10), |hex| (hex, 16));
    let sign = if negative { "-" } else { "" };
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok()
}
