//! `format`: clauses and the texts of values (`ext/formatting.go`).

use std::fmt::Write;

use fp_go::{quote, quote_bytes};

use super::number::{WIDTH_MAX, fixed, scientific};
use crate::error::EvalError;
use crate::library::arguments::check_size;
use crate::value::{List, Map, Val, format_double, format_duration, format_timestamp};

/// Digits after the point where a clause says nothing.
const DEFAULT_PRECISION: usize = 6;

/// A clause of a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clause {
    Text,
    Decimal,
    Fixed(usize),
    Scientific(usize),
    Binary,
    Hex { upper: bool },
    Octal,
}

impl Clause {
    /// What it takes, as messages have it.
    pub fn takes(self) -> &'static str {
        match self {
            Self::Text => {
                "string clause can only be used on strings, bools, bytes, ints, doubles, maps, \
                 lists, types, durations, and timestamps"
            }
            Self::Decimal => "decimal clause can only be used on integers",
            Self::Fixed(_) => "fixed-point clause can only be used on doubles",
            Self::Scientific(_) => "scientific clause can only be used on doubles",
            Self::Binary => "only integers and bools can be formatted as binary",
            Self::Hex { .. } => "only integers, byte buffers, and strings can be formatted as hex",
            Self::Octal => "octal clause can only be used on integers",
        }
    }
}

/// A part of a format.
#[derive(Debug)]
pub enum Piece<'a> {
    Text(&'a str),
    /// The clause and the index of its argument.
    Clause(Clause, usize),
}

/// Walks a format in order, so that what is wrong first is told first. Returns how many of the
/// `n_args` arguments are used. Of `literal` arguments, which are checked before they are
/// evaluated, none is missing to a clause that is not there.
pub fn walk(
    format: &str,
    n_args: usize,
    literal: bool,
    mut on: impl FnMut(Piece<'_>) -> Result<(), String>,
) -> Result<usize, String> {
    let (mut rest, mut n_used) = (format, 0);
    while let Some(at) = rest.find('%') {
        on(Piece::Text(&rest[..at]))?;
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('%') {
            on(Piece::Text("%"))?;
            rest = after;
            continue;
        }
        let is_end = rest.is_empty();
        if n_used >= n_args && !(literal && is_end) {
            return Err(format!("index {n_used} out of range"));
        }
        if is_end {
            return Err("unexpected end of string".into());
        }
        let clause;
        (clause, rest) = parse_clause(rest)
            .map_err(|why| format!("could not parse formatting clause: {why}"))?;
        on(Piece::Clause(clause, n_used))?;
        n_used += 1;
    }
    on(Piece::Text(rest))?;
    Ok(n_used)
}

/// The clause after a `%`, and what follows it.
fn parse_clause(text: &str) -> Result<(Clause, &str), String> {
    let (precision, text) = match text.strip_prefix('.') {
        Some(after) => {
            let (precision, rest) = parse_precision(after)
                .map_err(|why| format!("error while parsing precision: {why}"))?;
            (Some(precision), rest)
        }
        None => (None, text),
    };
    let precision = precision.unwrap_or(DEFAULT_PRECISION);
    let clause = match text.as_bytes().first() {
        Some(b's') => Clause::Text,
        Some(b'd') => Clause::Decimal,
        Some(b'f') => Clause::Fixed(precision),
        Some(b'e') => Clause::Scientific(precision),
        Some(b'b') => Clause::Binary,
        Some(b'x') => Clause::Hex { upper: false },
        Some(b'X') => Clause::Hex { upper: true },
        Some(b'o') => Clause::Octal,
        other => {
            // A byte is shown as if it were a character.
            let shown = other.map_or(' ', |b| char::from(*b));
            return Err(format!("unrecognized formatting clause \"{shown}\""));
        }
    };
    Ok((clause, &text[1..]))
}

fn parse_precision(text: &str) -> Result<(usize, &str), String> {
    let Some(end) = text.bytes().position(|b| !b.is_ascii_digit()) else {
        return Err("could not find end of precision specifier".into());
    };
    let (digits, rest) = text.split_at(end);
    match digits.parse::<i64>() {
        Ok(precision) => Ok((usize::try_from(precision).unwrap_or(usize::MAX), rest)),
        Err(_) => {
            let why = if digits.is_empty() { "invalid syntax" } else { "value out of range" };
            let parse = format!("strconv.Atoi: parsing {}: {why}", quote(digits));
            Err(format!("error while converting precision to integer: {parse}"))
        }
    }
}

pub fn format<'a>(format: &str, args: &List<'a>) -> Result<String, EvalError> {
    let mut out = String::new();
    let mut over = false;
    let walked = walk(format, args.len(), false, |piece| {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Clause(clause, index) => {
                let formatted = args.get(index).map_err(|why| why.to_string());
                let formatted = formatted.and_then(|arg| format_clause(clause, &arg));
                out.push_str(&formatted.map_err(|why| format!("error during formatting: {why}"))?);
            }
        }
        over = check_size(out.len()).is_err();
        if over { Err(String::new()) } else { Ok(()) }
    });
    match walked {
        _ if over => Err(EvalError::CostLimit),
        Ok(_) => Ok(out),
        Err(why) => Err(EvalError::new(why)),
    }
}

fn format_clause(clause: Clause, arg: &Val<'_>) -> Result<String, String> {
    let formatted = match (clause, arg) {
        (Clause::Text, _) => return text_of(arg),
        (Clause::Decimal, Val::Int(n)) => Some(n.to_string()),
        (Clause::Decimal, Val::Uint(n)) => Some(n.to_string()),
        (Clause::Fixed(precision), _) => float_of(arg).map(|value| fixed(value, precision)),
        // Go gives the precision to the width.
        (Clause::Scientific(width), _) => {
            float_of(arg).map(|value| scientific(value, if width > WIDTH_MAX { 0 } else { width }))
        }
        (Clause::Binary, Val::Bool(b)) => Some(u8::from(*b).to_string()),
        (Clause::Binary, Val::Uint(n)) => Some(format!("{n:b}")),
        (Clause::Binary, Val::Int(n)) => Some(format!("{}{:b}", sign(*n), n.unsigned_abs())),
        (Clause::Octal, Val::Uint(n)) => Some(format!("{n:o}")),
        (Clause::Octal, Val::Int(n)) => Some(format!("{}{:o}", sign(*n), n.unsigned_abs())),
        (Clause::Hex { upper }, _) => {
            hex_of(arg).map(|text| if upper { text.to_ascii_uppercase() } else { text })
        }
        _ => None,
    };
    formatted.ok_or_else(|| refused(clause, arg))
}

fn refused(clause: Clause, arg: &Val<'_>) -> String {
    format!("{}, was given {}", clause.takes(), arg.ty().name())
}

fn hex_of(arg: &Val<'_>) -> Option<String> {
    match arg {
        Val::Int(n) => Some(format!("{}{:x}", sign(*n), n.unsigned_abs())),
        Val::Uint(n) => Some(format!("{n:x}")),
        Val::String(s) => Some(hex::encode(s.as_bytes())),
        Val::Bytes(b) => Some(hex::encode(b)),
        _ => None,
    }
}

fn sign(n: i64) -> &'static str {
    if n < 0 { "-" } else { "" }
}

/// A double, or one that only a text can name.
fn float_of(arg: &Val<'_>) -> Option<f64> {
    match arg {
        Val::Double(d) => Some(*d),
        Val::String(s) => match &**s {
            "NaN" => Some(f64::NAN),
            "Infinity" => Some(f64::INFINITY),
            "-Infinity" => Some(f64::NEG_INFINITY),
            _ => None,
        },
        _ => None,
    }
}

/// `%s`. The depth of lists and maps is that of a stored object, or of literals.
fn text_of(arg: &Val<'_>) -> Result<String, String> {
    Ok(match arg {
        Val::List(items) => list_text(items)?,
        Val::Map(map) => map_text(map)?,
        Val::Null => "null".into(),
        Val::Bool(b) => b.to_string(),
        Val::Int(n) => n.to_string(),
        Val::Uint(n) => n.to_string(),
        Val::Double(d) => format_double(*d),
        Val::String(s) => (**s).to_owned(),
        Val::Bytes(b) => bytes_text(b)?,
        Val::Duration(d) => format_duration(*d),
        Val::Timestamp(at) => format_timestamp(*at),
        Val::Type(ty) => ty.name().to_owned(),
        Val::Optional(_) | Val::Opaque(_) | Val::Unknown(_) => {
            return Err(refused(Clause::Text, arg));
        }
    })
}

fn bytes_text(bytes: &[u8]) -> Result<String, String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| {
        let why = "invalid UTF-8 in bytes, cannot convert to string";
        format!("could not convert argument \"{why}\" to string")
    })
}

fn list_text(items: &List<'_>) -> Result<String, String> {
    let texts: Result<Vec<_>, String> =
        items.iter().map(|item| literal(&item.map_err(|why| why.to_string())?)).collect();
    Ok(format!("[{}]", texts?.join(", ")))
}

fn map_text(map: &Map<'_>) -> Result<String, String> {
    let mut entries = Vec::with_capacity(map.len());
    for key in map.keys() {
        let Ok(Some(value)) = map.find(&key) else {
            return Err(format!("could not find key: {}", quote(&text_of(&key)?)));
        };
        entries.push((literal(&key)?, literal(&value)?));
    }
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    let texts: Vec<_> = entries.iter().map(|(key, value)| format!("{key}:{value}")).collect();
    Ok(format!("{{{}}}", texts.join(", ")))
}

/// A value within a list or map, as an expression would write it.
fn literal(val: &Val<'_>) -> Result<String, String> {
    Ok(match val {
        Val::String(s) => quote(s),
        Val::Bytes(b) => format!("b{}", quote_bytes(bytes_text(b)?.as_bytes())),
        Val::Double(d) if d.is_finite() => format!("{d:.6}"),
        Val::Double(d) => quote(&format_double(*d)),
        Val::Duration(d) => format!("duration({})", quote(&format_duration(*d))),
        Val::Timestamp(at) => format!("timestamp({})", quote(&format_timestamp(*at))),
        Val::Optional(_) | Val::Opaque(_) | Val::Unknown(_) => {
            return Err(format!("no formatting function for {}", val.ty().name()));
        }
        _ => text_of(val)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed() {
        for (text, n_args, want) in [
            ("%d %s%%", 2, "2"),
            ("%s", 0, "index 0 out of range"),
            ("%", 1, "unexpected end of string"),
            ("%z", 1, "could not parse formatting clause: unrecognized formatting clause \"z\""),
            (
                "%\u{e9}",
                1,
                "could not parse formatting clause: unrecognized formatting clause \"\u{c3}\"",
            ),
            (
                "%.",
                1,
                "could not parse formatting clause: error while parsing precision: could not find end of precision specifier",
            ),
            (
                "%.f",
                1,
                "could not parse formatting clause: error while parsing precision: error while converting precision to integer: strconv.Atoi: parsing \"\": invalid syntax",
            ),
        ] {
            let got = walk(text, n_args, false, |_| Ok(()));
            assert_eq!(got.map_or_else(|why| why, |n| n.to_string()), want);
        }
    }
}
