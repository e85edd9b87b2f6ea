//! Parses durations like Go's `time.ParseDuration`: `1h30m`, `-1.5s`, `250ms`, `0`.

use crate::time::quote;

/// A duration parse error. The messages match Go's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("time: invalid duration {}", quote(.0.as_bytes()))]
    Malformed(String),
    #[error("time: missing unit in duration {}", quote(.0.as_bytes()))]
    MissingUnit(String),
    #[error("time: unknown unit {} in duration {}", quote(.unit.as_bytes()), quote(.text.as_bytes()))]
    UnknownUnit { unit: String, text: String },
}

/// Parses a duration into nanoseconds.
pub fn parse(text: &str) -> Result<i64, Error> {
    let malformed = || Error::Malformed(text.to_owned());
    let (negative, mut rest) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(malformed());
    }
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let (whole, after) = split_digits(rest);
        let whole_value: u64 = match whole {
            "" => 0,
            digits => digits.parse().map_err(|_| malformed())?,
        };
        let (fraction, after) = match after.strip_prefix('.') {
            Some(after) => split_digits(after),
            None => ("", after),
        };
        if whole_value > 1 << 63 || (whole.is_empty() && fraction.is_empty()) {
            return Err(malformed());
        }
        let end = after.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(after.len());
        let nanos = match &after[..end] {
            "" => return Err(Error::MissingUnit(text.to_owned())),
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            unit => {
                return Err(Error::UnknownUnit { unit: unit.to_owned(), text: text.to_owned() });
            }
        };
        rest = &after[end..];
        total = whole_value
            .checked_mul(nanos)
            .and_then(|value| value.checked_add(scale_fraction(fraction, nanos)))
            .filter(|value| *value <= 1 << 63)
            .and_then(|value| total.checked_add(value))
            .filter(|total| *total <= 1 << 63)
            .ok_or_else(malformed)?;
    }
    match negative {
        true => 0i64.checked_sub_unsigned(total),
        false => i64::try_from(total).ok(),
    }
    .ok_or_else(malformed)
}

/// Parses a duration, returning `None` if it is invalid or negative.
pub fn parse_non_negative(text: &str) -> Option<std::time::Duration> {
    Some(std::time::Duration::from_nanos(u64::try_from(parse(text).ok()?).ok()?))
}

/// Returns `0.<digits> * unit`, truncated. Ignores digits that would overflow.
fn scale_fraction(digits: &str, unit: u64) -> u64 {
    let (mut value, mut scale) = (0u64, 1f64);
    for digit in digits.bytes() {
        let Some(next) = value.checked_mul(10).and_then(|v| v.checked_add(u64::from(digit - b'0')))
        else {
            break;
        };
        if next > 1 << 63 {
            break;
        }
        value = next;
        scale *= 10.0;
    }
    (value as f64 * (unit as f64 / scale)) as u64
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_like_go() {
        // The expected values come from Go 1.26.
        for (text, want) in [
            ("0", "0"),
            ("+0", "0"),
            ("0s", "0"),
            ("30s", "30000000000"),
            ("1m30s", "90000000000"),
            ("1.5h", "5400000000000"),
            (".5s", "500000000"),
            ("1.s", "1000000000"),
            ("-250ms", "-250000000"),
            ("3\u{b5}s2ns", "3002"),
            ("-9223372036854775808ns", "-9223372036854775808"),
            ("9223372036854775808ns", "time: invalid duration \"9223372036854775808ns\""),
            ("3000000h", "time: invalid duration \"3000000h\""),
            ("", "time: invalid duration \"\""),
            ("-", "time: invalid duration \"-\""),
            (".s", "time: invalid duration \".s\""),
            ("invalid", "time: invalid duration \"invalid\""),
            ("1s ", "time: unknown unit \"s \" in duration \"1s \""),
            ("30", "time: missing unit in duration \"30\""),
            ("1..2s", "time: missing unit in duration \"1..2s\""),
            (
                "1\u{e9}\n",
                "time: unknown unit \"\\xc3\\xa9\\x0a\" in duration \"1\\xc3\\xa9\\x0a\"",
            ),
            ("1d", "time: unknown unit \"d\" in duration \"1d\""),
        ] {
            let got = parse(text).map_or_else(|e| e.to_string(), |nanos| nanos.to_string());
            assert_eq!(got, want, "{text}");
        }
        assert_eq!(parse_non_negative("1ms"), Some(std::time::Duration::from_millis(1)));
        assert_eq!(parse_non_negative("-1ms"), None);
    }
}
