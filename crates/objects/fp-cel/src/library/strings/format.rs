//! The `format` function: parses format strings and formats values (`ext/formatting.go`).

use fp_go::{quote, quote_bytes};

use super::number::{WIDTH_MAX, fixed, scientific};
use crate::error::EvalError;
use crate::library::arguments::check_size;
use crate::value::{List, Map, Val, format_double, format_duration, format_timestamp};

/// The number of decimal places if a clause has no precision.
const DEFAULT_PRECISION: usize = 6;

/// A formatting clause, such as `%s` or `%.2f`.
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
    /// Returns the error message that lists the types this clause accepts.
    pub fn type_error_message(self) -> &'static str {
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

/// A part of a format string.
#[derive(Debug)]
pub enum Piece<'a> {
    Text(&'a str),
    /// The clause and the index of its argument.
    Clause(Clause, usize),
}

/// Calls `visit` for each part of a format string and stops at the first error. Returns the number
/// of arguments used.
///
/// `literal` is set for the compile-time check, which reports a trailing `%` as an unexpected end
/// rather than as a missing argument.
pub fn walk(
    format: &str,
    n_args: usize,
    literal: bool,
    mut visit: impl FnMut(Piece<'_>) -> Result<(), String>,
) -> Result<usize, String> {
    let (mut rest, mut n_used) = (format, 0);
    while let Some(at) = rest.find('%') {
        visit(Piece::Text(&rest[..at]))?;
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('%') {
            visit(Piece::Text("%"))?;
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
            .map_err(|reason| format!("could not parse formatting clause: {reason}"))?;
        visit(Piece::Clause(clause, n_used))?;
        n_used += 1;
    }
    visit(Piece::Text(rest))?;
    Ok(n_used)
}

/// Parses the clause after a `%`. Returns it and the remaining input.
fn parse_clause(text: &str) -> Result<(Clause, &str), String> {
    let (precision, text) = match text.strip_prefix('.') {
        Some(after) => {
            let (precision, rest) = parse_precision(after)
                .map_err(|reason| format!("error while parsing precision: {reason}"))?;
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
            // Like Go, print the single byte as a character.
            let verb = other.map_or(' ', |b| char::from(*b));
            return Err(format!("unrecognized formatting clause \"{verb}\""));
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
            let reason = if digits.is_empty() { "invalid syntax" } else { "value out of range" };
            let parse = format!("strconv.Atoi: parsing {}: {reason}", quote(digits));
            Err(format!("error while converting precision to integer: {parse}"))
        }
    }
}

pub fn format<'a>(format: &str, args: &List<'a>) -> Result<String, EvalError> {
    let mut out = String::new();
    let mut too_large = false;
    let result = walk(format, args.len(), false, |piece| {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Clause(clause, index) => {
                let formatted = args.get(index).map_err(|reason| reason.to_string());
                let formatted = formatted.and_then(|arg| format_clause(clause, &arg));
                out.push_str(
                    &formatted.map_err(|reason| format!("error during formatting: {reason}"))?,
                );
            }
        }
        too_large = check_size(out.len()).is_err();
        if too_large { Err(String::new()) } else { Ok(()) }
    });
    match result {
        _ if too_large => Err(EvalError::CostLimit),
        Ok(_) => Ok(out),
        Err(reason) => Err(EvalError::new(reason)),
    }
}

fn format_clause(clause: Clause, arg: &Val<'_>) -> Result<String, String> {
    let formatted = match (clause, arg) {
        (Clause::Text, _) => return format_text(arg),
        (Clause::Decimal, Val::Int(n)) => Some(n.to_string()),
        (Clause::Decimal, Val::Uint(n)) => Some(n.to_string()),
        (Clause::Fixed(precision), _) => as_float(arg).map(|value| fixed(value, precision)),
        // cel-go uses the precision as the width.
        (Clause::Scientific(width), _) => {
            as_float(arg).map(|value| scientific(value, if width > WIDTH_MAX { 0 } else { width }))
        }
        (Clause::Binary, Val::Bool(b)) => Some(u8::from(*b).to_string()),
        (Clause::Binary, Val::Uint(n)) => Some(format!("{n:b}")),
        (Clause::Binary, Val::Int(n)) => Some(format!("{}{:b}", sign(*n), n.unsigned_abs())),
        (Clause::Octal, Val::Uint(n)) => Some(format!("{n:o}")),
        (Clause::Octal, Val::Int(n)) => Some(format!("{}{:o}", sign(*n), n.unsigned_abs())),
        (Clause::Hex { upper }, _) => {
            format_hex(arg).map(|text| if upper { text.to_ascii_uppercase() } else { text })
        }
        _ => None,
    };
    formatted.ok_or_else(|| type_error(clause, arg))
}

fn type_error(clause: Clause, arg: &Val<'_>) -> String {
    format!("{}, was given {}", clause.type_error_message(), arg.ty().name())
}

fn format_hex(arg: &Val<'_>) -> Option<String> {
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

/// Converts a double, or one of the strings "NaN", "Infinity" and "-Infinity", to a float.
fn as_float(arg: &Val<'_>) -> Option<f64> {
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

/// Formats a value for `%s`. The recursion is bounded by the depth limits for objects and literals.
fn format_text(arg: &Val<'_>) -> Result<String, String> {
    Ok(match arg {
        Val::List(items) => format_list(items)?,
        Val::Map(map) => format_map(map)?,
        Val::Null => "null".into(),
        Val::Bool(b) => b.to_string(),
        Val::Int(n) => n.to_string(),
        Val::Uint(n) => n.to_string(),
        Val::Double(d) => format_double(*d),
        Val::String(s) => (**s).to_owned(),
        Val::Bytes(b) => format_bytes(b)?,
        Val::Duration(d) => format_duration(*d),
        Val::Timestamp(at) => format_timestamp(*at),
        Val::Type(ty) => ty.name().to_owned(),
        Val::Optional(_) | Val::Opaque(_) | Val::Unknown(_) => {
            return Err(type_error(Clause::Text, arg));
        }
    })
}

fn format_bytes(bytes: &[u8]) -> Result<String, String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| {
        let reason = "invalid UTF-8 in bytes, cannot convert to string";
        format!("could not convert argument \"{reason}\" to string")
    })
}

fn format_list(items: &List<'_>) -> Result<String, String> {
    let texts: Result<Vec<_>, String> = items
        .iter()
        .map(|item| format_literal(&item.map_err(|reason| reason.to_string())?))
        .collect();
    Ok(format!("[{}]", texts?.join(", ")))
}

fn format_map(map: &Map<'_>) -> Result<String, String> {
    let mut entries = Vec::with_capacity(map.len());
    for key in map.keys() {
        let Ok(Some(value)) = map.find(&key) else {
            return Err(format!("could not find key: {}", quote(&format_text(&key)?)));
        };
        entries.push((format_literal(&key)?, format_literal(&value)?));
    }
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    let texts: Vec<_> = entries.iter().map(|(key, value)| format!("{key}:{value}")).collect();
    Ok(format!("{{{}}}", texts.join(", ")))
}

/// Formats an element of a list or map as a CEL literal.
fn format_literal(val: &Val<'_>) -> Result<String, String> {
    Ok(match val {
        Val::String(s) => quote(s),
        Val::Bytes(b) => format!("b{}", quote_bytes(format_bytes(b)?.as_bytes())),
        Val::Double(d) if d.is_finite() => format!("{d:.6}"),
        Val::Double(d) => quote(&format_double(*d)),
        Val::Duration(d) => format!("duration({})", quote(&format_duration(*d))),
        Val::Timestamp(at) => format!("timestamp({})", quote(&format_timestamp(*at))),
        Val::Optional(_) | Val::Opaque(_) | Val::Unknown(_) => {
            return Err(format!("no formatting function for {}", val.ty().name()));
        }
        _ => format_text(val)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_malformed_format_strings() {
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
            assert_eq!(got.map_or_else(|reason| reason, |n| n.to_string()), want);
        }
    }
}
