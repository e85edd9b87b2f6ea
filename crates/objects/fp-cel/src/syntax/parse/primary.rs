//! What an expression is made of: literals, names, brackets.

use std::sync::Arc;

use super::{RESERVED, STARTS, starts};
use crate::syntax::ast::{Entry, Item, Kind, Literal};
use crate::syntax::literal::unquote;
use crate::syntax::parser::{Parsed, Parser};
use crate::syntax::{lex, macros};

impl Parser<'_> {
    pub(super) fn primary(&mut self, negative: bool) -> Parsed {
        let token = self.peek();
        match token.kind {
            lex::Kind::Ident => self.named(),
            lex::Kind::Sign if token.text == "." => self.named(),
            lex::Kind::Sign if token.text == "(" => {
                self.take();
                let inner = self.expr()?;
                self.expect(")", "')'")?;
                Ok(inner)
            }
            lex::Kind::Sign if token.text == "[" => self.list(),
            lex::Kind::Sign if token.text == "{" => self.map(),
            lex::Kind::Sign | lex::Kind::End | lex::Kind::EscapedIdent => {
                let follows = self.tokens.get(self.next + 1).copied();
                let how = match follows {
                    Some(token) if starts(token) => "extraneous",
                    _ => "mismatched",
                };
                self.unexpected(how, &format!("{{{STARTS}}}"))
            }
            _ => self.literal(negative),
        }
    }

    /// A variable, a call of a global function, or a message.
    fn named(&mut self) -> Parsed {
        let start = self.next;
        let dot = self.takes(".");
        let name = self.take();
        if name.kind != lex::Kind::Ident {
            self.next -= usize::from(name.kind != lex::Kind::End);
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
            let open = self.take().at;
            let args = self.args()?;
            if reserved {
                let at = self.tokens[start].at;
                return self.error(at, format!("reserved identifier: {}", name.text));
            }
            if let Some(expanded) = macros::global(self, open, &full, &args)? {
                return Ok(expanded);
            }
            return self.call(open, &full, &args);
        }
        if reserved {
            let at = self.tokens[start].at;
            return self.error(at, format!("reserved identifier: {}", name.text));
        }
        self.node(name.at, Kind::Ident(full.into()))
    }

    /// Where the brace of a message stands, if the name that was read begins one.
    fn message_ahead(&self) -> Option<usize> {
        let mut at = self.next;
        while self.tokens[at].is(".") && self.tokens[at + 1].kind == lex::Kind::Ident {
            at += 2;
        }
        self.tokens[at].is("{").then_some(at)
    }

    fn message(&mut self, name: &str) -> Parsed {
        let at = self.take().at;
        let mut fields = Vec::new();
        while !self.takes("}") {
            if self.takes(",") {
                self.expect("}", "'}'")?;
                break;
            }
            self.takes("?");
            let field = self.take();
            if field.kind != lex::Kind::Ident {
                self.next -= usize::from(field.kind != lex::Kind::End);
                return self
                    .unexpected("mismatched", "{'}', ',', '?', IDENTIFIER, ESC_IDENTIFIER}");
            }
            self.expect(":", "':'")?;
            fields.push((Arc::from(field.text), self.expr()?));
            if !self.takes(",") {
                self.expect("}", "{'}', ','}")?;
                break;
            }
        }
        self.node(at, Kind::Struct { name: name.into(), fields: fields.into() })
    }

    fn list(&mut self) -> Parsed {
        let at = self.take().at;
        let mut items = Vec::new();
        while !self.takes("]") {
            if items.is_empty() && self.takes(",") {
                self.expect("]", "']'")?;
                break;
            }
            if !items.is_empty() || starts(self.peek()) || self.peek().is("?") {
                let optional = self.takes("?");
                items.push(Item { value: self.expr()?, optional });
            } else {
                return self.unexpected("mismatched", &format!("{{']', ',', '?', {STARTS}}}"));
            }
            if !self.takes(",") {
                self.expect("]", "{']', ','}")?;
                break;
            }
        }
        self.node(at, Kind::List { items: items.into() })
    }

    fn map(&mut self) -> Parsed {
        let at = self.take().at;
        let mut entries = Vec::new();
        while !self.takes("}") {
            if entries.is_empty() && self.takes(",") {
                self.expect("}", "'}'")?;
                break;
            }
            if entries.is_empty() && !starts(self.peek()) && !self.peek().is("?") {
                return self.unexpected("mismatched", &format!("{{'}}', ',', '?', {STARTS}}}"));
            }
            let optional = self.takes("?");
            let key = self.expr()?;
            let at = self.expect(":", "':'")?.at;
            entries.push(Entry { at, key, value: self.expr()?, optional });
            if !self.takes(",") {
                self.expect("}", "{'}', ','}")?;
                break;
            }
        }
        self.node(at, Kind::Map { entries: entries.into() })
    }

    fn literal(&mut self, negative: bool) -> Parsed {
        let token = self.take();
        // A negative number stands where its sign does.
        let at = if negative { self.tokens[self.next - 2].at } else { token.at };
        let literal = match token.kind {
            lex::Kind::True => Literal::Bool(true),
            lex::Kind::False => Literal::Bool(false),
            lex::Kind::Null => Literal::Null,
            lex::Kind::Int => match integer(token.text, negative) {
                Some(n) => Literal::Int(n),
                None => return self.error(at, "invalid int literal"),
            },
            lex::Kind::Uint => {
                let digits = &token.text[..token.text.len() - 1];
                let parsed = match digits.strip_prefix("0x") {
                    Some(hex) => u64::from_str_radix(hex, 16),
                    None => digits.parse(),
                };
                match parsed {
                    Ok(n) => Literal::Uint(n),
                    Err(_) => return self.error(at, "invalid uint literal"),
                }
            }
            lex::Kind::Float => match token.text.parse::<f64>() {
                Ok(d) if d.is_finite() => Literal::Double(if negative { -d } else { d }),
                _ => return self.error(at, "invalid double literal"),
            },
            lex::Kind::Bytes => match unquote(&token.text[1..], true) {
                Ok(bytes) => Literal::Bytes(bytes.into()),
                Err(why) => return self.error(at, why),
            },
            _ => match unquote(token.text, false).map(String::from_utf8) {
                Ok(Ok(text)) => Literal::String(text.into()),
                Ok(Err(_)) => return self.error(at, "invalid unicode code point"),
                Err(why) => return self.error(at, why),
            },
        };
        self.node(at, Kind::Literal(literal))
    }
}

fn integer(text: &str, negative: bool) -> Option<i64> {
    let (digits, radix) = text.strip_prefix("0x").map_or((text, 10), |hex| (hex, 16));
    let sign = if negative { "-" } else { "" };
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok()
}
