//! The lexer (`parser/gen/CEL.g4`).

use crate::issue::Issues;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// An operator (including `in`) or punctuation.
    Symbol,
    True,
    False,
    Null,
    Ident,
    EscapedIdent,
    Int,
    Uint,
    Float,
    String,
    Bytes,
    Eof,
}

#[derive(Clone, Copy, Debug)]
pub struct Token<'t> {
    pub kind: TokenKind,
    pub text: &'t str,
    /// Byte offset.
    pub offset: u32,
}

impl Token<'_> {
    pub fn is(&self, symbol: &str) -> bool {
        self.kind == TokenKind::Symbol && self.text == symbol
    }
}

const SYMBOLS: [&str; 25] = [
    "==", "!=", "<=", ">=", "&&", "||", "<", ">", "[", "]", "{", "}", "(", ")", ".", ",", "-", "!",
    "?", ":", "+", "*", "/", "%", "in",
];

/// Splits `text` into tokens, ending with `Eof`. Invalid input is reported and skipped.
pub fn lex<'t>(text: &'t str, issues: &mut Issues) -> Vec<Token<'t>> {
    let mut tokens = Vec::new();
    let mut offset = 0;
    while offset < text.len() {
        let rest = &text[offset..];
        let whitespace = rest.find(|c| !"\t \r\n\u{c}".contains(c)).unwrap_or(rest.len());
        if whitespace > 0 {
            offset += whitespace;
        } else if rest.starts_with("//") {
            offset += rest.find('\n').unwrap_or(rest.len());
        } else {
            match lex_token(rest) {
                Ok((kind, len)) => {
                    tokens.push(Token { kind, text: &rest[..len], offset: offset as u32 });
                    offset += len;
                }
                Err(fails_at) => {
                    let bad = rest[fails_at..].chars().next().map_or(0, char::len_utf8);
                    let invalid = rest[..fails_at + bad].to_owned();
                    let invalid =
                        invalid.replace('\n', "\\n").replace('\r', "\\r").replace('\t', "\\t");
                    let message = format!("Syntax error: token recognition error at: '{invalid}'");
                    issues.push(Some(offset as u32), message);
                    offset += fails_at + bad.max(1);
                }
            }
        }
    }
    tokens.push(Token { kind: TokenKind::Eof, text: "<EOF>", offset: text.len() as u32 });
    tokens
}

/// Returns the kind and length of the next token, or the offset at which lexing failed.
fn lex_token(rest: &str) -> Result<(TokenKind, usize), usize> {
    let first = rest.as_bytes()[0];
    match first {
        b'"' | b'\'' => lex_string(rest, false).map(|len| (TokenKind::String, len)),
        b'0'..=b'9' => Ok(lex_number(rest)),
        b'.' if rest.as_bytes().get(1).is_some_and(u8::is_ascii_digit) => Ok(lex_number(rest)),
        b'`' => {
            let allowed = |b: u8| b.is_ascii_alphanumeric() || b"_.-/ ".contains(&b);
            let len = rest[1..].bytes().take_while(|b| allowed(*b)).count();
            let closed = len > 0 && rest.as_bytes().get(len + 1) == Some(&b'`');
            if closed { Ok((TokenKind::EscapedIdent, len + 2)) } else { Err(len + 1) }
        }
        b'_' | b'a'..=b'z' | b'A'..=b'Z' => Ok(lex_word(rest)),
        _ => {
            let symbol = SYMBOLS.iter().find(|sign| rest.starts_with(**sign));
            let partial = matches!(first, b'&' | b'|' | b'=') as usize;
            symbol.map(|sign| (TokenKind::Symbol, sign.len())).ok_or(partial)
        }
    }
}

fn lex_word(rest: &str) -> (TokenKind, usize) {
    if let Some(prefix) = string_prefix(rest) {
        let raw = rest[..prefix].contains(['r', 'R']);
        if let Ok(len) = lex_string(&rest[prefix..], raw) {
            let bytes = rest.starts_with(['b', 'B']);
            return (if bytes { TokenKind::Bytes } else { TokenKind::String }, prefix + len);
        }
    }
    let len = rest.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count();
    let kind = match &rest[..len] {
        "true" => TokenKind::True,
        "false" => TokenKind::False,
        "null" => TokenKind::Null,
        "in" => TokenKind::Symbol,
        _ => TokenKind::Ident,
    };
    (kind, len)
}

/// Returns the length of an `r`, `b` or `br` prefix that is followed by a quote.
fn string_prefix(rest: &str) -> Option<usize> {
    let bytes = rest.as_bytes();
    let bytes_len = usize::from(matches!(bytes[0], b'b' | b'B'));
    let raw_len = usize::from(matches!(bytes.get(bytes_len), Some(b'r' | b'R')));
    let quoted = matches!(bytes.get(bytes_len + raw_len), Some(b'"' | b'\''));
    quoted.then_some(bytes_len + raw_len)
}

/// Returns the length of a string literal including its quotes, or the offset at which it becomes
/// invalid.
fn lex_string(rest: &str, raw: bool) -> Result<usize, usize> {
    let quote = &rest[..1];
    let triple = quote.repeat(3);
    if rest.starts_with(&triple) {
        // An unterminated triple quote is lexed as an empty string followed by other tokens.
        return Ok(scan(rest, 3, &triple, raw, true).unwrap_or(2));
    }
    scan(rest, 1, quote, raw, false)
}

fn scan(rest: &str, start: usize, end: &str, raw: bool, multiline: bool) -> Result<usize, usize> {
    let bytes = rest.as_bytes();
    let mut offset = start;
    while offset < bytes.len() {
        if rest[offset..].starts_with(end) {
            return Ok(offset + end.len());
        }
        offset += match bytes[offset] {
            b'\n' | b'\r' if !multiline => return Err(offset),
            b'\\' if !raw => escape_len(&bytes[offset..]).map_err(|len| offset + len)?,
            byte if byte < 0x80 => 1,
            _ => rest[offset..].chars().next().map_or(1, char::len_utf8),
        };
    }
    Err(offset)
}

/// Returns the length of an escape sequence. The error is the length of its valid prefix.
fn escape_len(bytes: &[u8]) -> Result<usize, usize> {
    let digits = |from: usize, n: usize, ok: fn(&u8) -> bool| {
        let n_valid = bytes[from.min(bytes.len())..].iter().take(n).take_while(|b| ok(b)).count();
        if n_valid == n { Ok(from + n) } else { Err(from + n_valid) }
    };
    let octal = |b: &u8| (b'0'..=b'7').contains(b);
    match bytes.get(1) {
        Some(
            b'a' | b'b' | b'f' | b'n' | b'r' | b't' | b'v' | b'"' | b'\'' | b'\\' | b'?' | b'`',
        ) => Ok(2),
        Some(b'x' | b'X') => digits(2, 2, u8::is_ascii_hexdigit),
        Some(b'u') => digits(2, 4, u8::is_ascii_hexdigit),
        Some(b'U') => digits(2, 8, u8::is_ascii_hexdigit),
        Some(b'0'..=b'3') => digits(2, 2, octal),
        _ => Err(1),
    }
}

fn lex_number(rest: &str) -> (TokenKind, usize) {
    let bytes = rest.as_bytes();
    let digits = |from: usize| bytes[from..].iter().take_while(|b| b.is_ascii_digit()).count();
    let unsigned = |kind, len: usize| match bytes.get(len) {
        Some(b'u' | b'U') => (TokenKind::Uint, len + 1),
        _ => (kind, len),
    };
    if rest.starts_with("0x") {
        let n = bytes[2..].iter().take_while(|b| b.is_ascii_hexdigit()).count();
        if n > 0 {
            return unsigned(TokenKind::Int, n + 2);
        }
    }
    let mut len = digits(0);
    let mut kind = TokenKind::Int;
    if bytes.get(len) == Some(&b'.') && digits(len + 1) > 0 {
        len += 1 + digits(len + 1);
        kind = TokenKind::Float;
    }
    if matches!(bytes.get(len), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(len + 1), Some(b'+' | b'-')));
        let n = digits((len + 1 + sign).min(bytes.len()));
        if n > 0 {
            return (TokenKind::Float, len + 1 + sign + n);
        }
    }
    if kind == TokenKind::Int { unsigned(kind, len) } else { (kind, len) }
}
