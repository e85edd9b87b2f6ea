//! Prints values as Go's `fmt` and `encoding/json` packages do.

use std::fmt::Write;
use std::sync::LazyLock;

use regex::Regex;

use serde_json::Value;

/// The non-ASCII characters that Go's `strconv.IsPrint` accepts: letters, marks, numbers,
/// punctuation and symbols.
static PRINTABLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^[\p{L}\p{M}\p{N}\p{P}\p{S}]$").expect("the pattern is valid"));

/// Returns the name (`%T`) of the Go type that a JSON value decodes to.
pub fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(n) if n.is_i64() => "int64",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// The number of extra digits printed to check whether a float is exactly halfway between two
/// decimal representations.
const TIE_DIGITS: usize = 40;

/// Quotes a string like `strconv.Quote` (`%q`).
pub fn quote(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        push_quoted(&mut out, c);
    }
    out.push('"');
    out
}

/// Like [`quote`], but accepts invalid UTF-8.
pub fn quote_bytes(bytes: &[u8]) -> String {
    let mut out = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            push_quoted(&mut out, c);
        }
        for byte in chunk.invalid() {
            write!(out, "\\x{byte:02x}").expect("writing to a String cannot fail");
        }
    }
    out.push('"');
    out
}

fn push_quoted(out: &mut String, c: char) {
    match c {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        ' '..='~' => out.push(c),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0c' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\x0b' => out.push_str("\\v"),
        '\0'..='\x1f' | '\x7f' => {
            write!(out, "\\x{:02x}", c as u32).expect("writing to a String cannot fail")
        }
        _ if is_print(c) => out.push(c),
        _ if (c as u32) < 0x10000 => {
            write!(out, "\\u{:04x}", c as u32).expect("writing to a String cannot fail")
        }
        _ => write!(out, "\\U{:08x}", c as u32).expect("writing to a String cannot fail"),
    }
}

/// Equivalent to `unicode.IsPrint`.
pub fn is_print(c: char) -> bool {
    if c.is_ascii() {
        (' '..='~').contains(&c)
    } else {
        PRINTABLE.is_match(c.encode_utf8(&mut [0; 4]))
    }
}

/// Quotes a byte as in the error messages of Go's JSON scanner: `'x'`, `'\n'`, `'"'`.
pub fn quote_byte(byte: u8) -> String {
    match byte {
        b'\'' => "'\\''".into(),
        b'"' => "'\"'".into(),
        _ => {
            let mut out = String::from("'");
            push_quoted(&mut out, byte as char);
            out.push('\'');
            out
        }
    }
}

/// Formats a finite float like `encoding/json`: `1`, `0.000001`, `1e-7`, `1e+21`.
pub fn json_float(value: f64) -> String {
    format_float(value, -6..21, 1)
}

/// Formats a finite float like `%v`: `1`, `0.0001`, `1e-05`, `1e+06`.
pub fn display_float(value: f64) -> String {
    // Go assumes a precision of 6 when it picks the notation for the shortest form
    // (`strconv/ftoa.go`).
    format_float(value, -4..6, 2)
}

/// Formats a finite float in scientific notation with the fewest digits that round-trip: `1.25e-7`.
/// Ties round to even as in Go, whereas Rust's standard library rounds them up.
fn format_scientific(value: f64) -> String {
    let upper = format!("{value:e}");
    let (mantissa, exponent) = upper.split_once('e').expect("the scientific form has an exponent");
    let Some(last @ (b'1' | b'3' | b'5' | b'7' | b'9')) = mantissa.bytes().last() else {
        return upper;
    };
    let lower = format!("{}{}e{exponent}", &mantissa[..mantissa.len() - 1], char::from(last - 1));
    // Only floats with about 17 significant digits can be exactly halfway between two candidates.
    let n_decimals = mantissa.len() - mantissa.find('.').map_or(mantissa.len(), |at| at + 1);
    let is_tie = n_decimals >= 15 && {
        let exact = format!("{value:.0$e}", n_decimals + TIE_DIGITS);
        let digits = exact.split_once('e').map_or("", |(digits, _)| digits);
        digits.trim_end_matches('0') == format!("{}5", &lower[..mantissa.len()])
    };
    if is_tie && lower.parse() == Ok(value) { lower } else { upper }
}

/// Formats a float with the fewest digits that round-trip.
///
/// If the exponent is within `plain`, uses decimal notation and fills with zeros as Go does.
/// Otherwise uses scientific notation and pads a negative exponent to `pad` digits.
fn format_float(value: f64, plain: std::ops::Range<i32>, pad: usize) -> String {
    let text = format_scientific(value);
    let (mantissa, exponent) = text.split_once('e').expect("the scientific form has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    if !plain.contains(&exponent) {
        let (sign, pad) = if exponent < 0 { ('-', pad) } else { ('+', 2) };
        return format!("{mantissa}e{sign}{:0>pad$}", exponent.unsigned_abs());
    }
    let (sign, mantissa) = match mantissa.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", mantissa),
    };
    let digits: String = mantissa.chars().filter(|c| *c != '.').collect();
    if exponent < 0 {
        return format!("{sign}0.{}{digits}", "0".repeat(exponent.unsigned_abs() as usize - 1));
    }
    let whole = exponent.unsigned_abs() as usize + 1;
    if digits.len() <= whole {
        return format!("{sign}{digits:0<whole$}");
    }
    let (whole, rest) = digits.split_at(whole);
    format!("{sign}{whole}.{rest}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_like_go() {
        for (text, want) in [
            ("a b", r#""a b""#),
            ("a\"\\", r#""a\"\\""#),
            ("\x00\x07\x08\x0c\n\r\t\x0b\x1f\x7f", r#""\x00\a\b\f\n\r\t\v\x1f\x7f""#),
            ("é\u{301}日", "\"é\u{301}日\""),
            ("\u{a0}\u{200b}\u{feff}", r#""\u00a0\u200b\ufeff""#),
            ("\u{e0001}", r#""\U000e0001""#),
        ] {
            assert_eq!(quote(text), want);
        }
        assert_eq!(quote_byte(b'"'), "'\"'");
        assert_eq!(quote_byte(0), r"'\x00'");
    }

    #[test]
    fn formats_floats_like_go() {
        for (value, json, display) in [
            (0.0, "0", "0"),
            (-0.0, "-0", "-0"),
            (1.0, "1", "1"),
            (1.5, "1.5", "1.5"),
            (0.00001, "0.00001", "1e-05"),
            (1e-7, "1e-7", "1e-07"),
            (123456.5, "123456.5", "123456.5"),
            (1234567.0, "1234567", "1.234567e+06"),
            (0.0001, "0.0001", "0.0001"),
            (1e20, "100000000000000000000", "1e+20"),
            (1e21, "1e+21", "1e+21"),
            (-1.25e100, "-1.25e+100", "-1.25e+100"),
            (-1.7044885833630973e+17, "-170448858336309730", "-1.7044885833630973e+17"),
            (1137635886890591.2, "1137635886890591.2", "1.1376358868905912e+15"),
            (9223372036854775808_i128 as f64, "9223372036854776000", "9.223372036854776e+18"),
        ] {
            assert_eq!(
                (json_float(value).as_str(), display_float(value).as_str()),
                (json, display),
                "{value}"
            );
        }
    }
}
