//! `resource.Quantity`: exact decimal amounts with SI, binary or exponent suffixes.
//!
//! As in Go, input that is canonical or nearly so (`+2`, `1.`, `1.1e1`) is printed back unchanged.

mod arithmetic;
mod decimal;

use std::cmp::Ordering;
use std::fmt;

pub use self::decimal::Error;
use self::decimal::{Decimal, MIN_EXPONENT};
use serde_json::Value;

/// The maximum number of digits for Go's fast path, which can preserve the input text
/// (`maxInt64Factors`).
const FAST_PATH_DIGITS_MAX: usize = 18;

/// A quantity. It is compared by value and printed in canonical form.
#[derive(Clone, Debug)]
pub struct Quantity {
    amount: Decimal,
    notation: Notation,
    /// The original text, if Go would preserve it.
    text: Option<String>,
    repr: Repr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Notation {
    /// `1e3`
    Exponent,
    /// `1Ki`
    Binary,
    /// `1k`
    Decimal,
}

impl Quantity {
    /// Parses a quantity such as `100m`, `1.5Gi` or `1e3`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if text.is_empty() {
            return Err(Error::Format);
        }
        let parts = QuantityParts::split(text)?;
        let (binary_exponent, exponent, notation) =
            parse_suffix(parts.suffix).ok_or(Error::Suffix)?;
        let digits = [parts.whole, parts.fraction].concat();
        let n_fraction = i32::try_from(parts.fraction.len()).map_err(|_| Error::Format)?;
        let exponent = exponent.checked_sub(n_fraction).ok_or(Error::Suffix)?;
        let mut amount = Decimal::new(parts.is_negative, &digits, exponent);
        for _ in 0..binary_exponent / 10 {
            amount.multiply(1024);
        }
        let text = keeps_text(&parts, &digits, notation, exponent, binary_exponent)
            .then(|| text.to_owned());
        if let Some(repr) = int_repr(&parts, &digits, notation, exponent, binary_exponent) {
            return Ok(Self { amount, notation, text, repr });
        }
        if !parts.has_digits {
            return Err(Error::Numeric);
        }
        amount.round_up();
        // Go rounds non-zero amounts to nine decimal places.
        let mut scale = if amount.digits.is_empty() { exponent.saturating_neg() } else { 9 };
        if notation == Notation::Binary && amount.clamp_to_i64() {
            scale = 0;
        }
        Ok(Self { amount, notation, text, repr: Repr::Dec { scale } })
    }

    /// Parses a JSON string or number.
    pub fn from_json(value: &Value) -> Result<Self, Error> {
        match value {
            Value::String(text) => Self::parse(text.trim()),
            Value::Number(number) => Self::parse(&match number.as_f64() {
                Some(float) if number.is_f64() => crate::json_float(float),
                _ => number.to_string(),
            }),
            _ => Err(Error::Format),
        }
    }

    /// Returns -1, 0 or 1 depending on the sign.
    pub fn signum(&self) -> i32 {
        match (self.amount.digits.is_empty(), self.amount.is_negative) {
            (true, _) => 0,
            (false, true) => -1,
            (false, false) => 1,
        }
    }

    /// Returns `true` if there is no fractional part.
    pub fn is_integer(&self) -> bool {
        self.amount.exponent >= 0
    }
}

/// Returns the `int64` representation if the fast path of `ParseQuantity` applies.
fn int_repr(
    parts: &QuantityParts<'_>,
    digits: &str,
    notation: Notation,
    exponent: i32,
    binary_exponent: u32,
) -> Option<Repr> {
    let fits = match notation {
        Notation::Binary => {
            parts.fraction.is_empty() && estimate_decimal_digits(parts, binary_exponent) <= 15
        }
        _ => digits.len() <= FAST_PATH_DIGITS_MAX && exponent >= MIN_EXPONENT,
    };
    let value: i64 = digits.parse().ok().filter(|_| fits)?;
    let value = value.checked_mul(1_i64.checked_shl(binary_exponent)?)?;
    Some(Repr::Int { value: if parts.is_negative { -value } else { value }, scale: exponent })
}

/// Estimates the number of decimal digits after applying the binary suffix.
fn estimate_decimal_digits(parts: &QuantityParts<'_>, binary_exponent: u32) -> usize {
    parts.whole.len() + (binary_exponent * 3 / 10) as usize + 1
}

/// Returns whether the fast path of `ParseQuantity` would preserve the input text.
fn keeps_text(
    parts: &QuantityParts<'_>,
    digits: &str,
    notation: Notation,
    exponent: i32,
    binary_exponent: u32,
) -> bool {
    match notation {
        Notation::Binary => {
            let is_not_multiple_of_8 = digits.parse::<u64>().is_ok_and(|d| d & 7 != 0);
            parts.fraction.is_empty()
                && estimate_decimal_digits(parts, binary_exponent) <= 15
                && is_not_multiple_of_8
        }
        _ => {
            digits.len() <= FAST_PATH_DIGITS_MAX
                && exponent >= MIN_EXPONENT
                && exponent % 3 == 0
                && !digits.ends_with("000")
                && !digits.starts_with('0')
        }
    }
}

/// The components of a quantity string. `whole` has its leading zeros stripped, and is `0` if
/// nothing remains.
struct QuantityParts<'a> {
    is_negative: bool,
    has_digits: bool,
    whole: &'a str,
    fraction: &'a str,
    suffix: &'a str,
}

impl<'a> QuantityParts<'a> {
    fn split(text: &'a str) -> Result<Self, Error> {
        let (is_negative, rest) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        let split_digits = |text: &'a str| {
            let len = text.bytes().position(|b| !b.is_ascii_digit()).unwrap_or(text.len());
            text.split_at(len)
        };
        let has_zeros = rest.starts_with('0');
        let (whole, rest) = split_digits(rest.trim_start_matches('0'));
        let (fraction, suffix) = match rest.strip_prefix('.') {
            Some(rest) => split_digits(rest),
            None => ("", rest),
        };
        let letters =
            suffix.bytes().position(|b| !b"eEinumkKMGTP".contains(&b)).unwrap_or(suffix.len());
        let exponent = &suffix[letters..];
        let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
        if !exponent.bytes().all(|b| b.is_ascii_digit()) {
            return Err(Error::Format);
        }
        Ok(Self {
            is_negative,
            has_digits: has_zeros || !whole.is_empty() || !fraction.is_empty(),
            whole: if whole.is_empty() { "0" } else { whole },
            fraction,
            suffix,
        })
    }
}

const DECIMAL_SUFFIXES: [(&str, i32); 10] = [
    ("n", -9),
    ("u", -6),
    ("m", -3),
    ("", 0),
    ("k", 3),
    ("M", 6),
    ("G", 9),
    ("T", 12),
    ("P", 15),
    ("E", 18),
];
const BINARY_SUFFIXES: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/// Parses a suffix into its power of two, power of ten and notation.
fn parse_suffix(suffix: &str) -> Option<(u32, i32, Notation)> {
    if let Some((_, exponent)) = DECIMAL_SUFFIXES.iter().find(|(s, _)| *s == suffix) {
        return Some((0, *exponent, Notation::Decimal));
    }
    if let Some(at) = BINARY_SUFFIXES.iter().position(|s| *s == suffix) {
        return Some((10 * (at as u32 + 1), 0, Notation::Binary));
    }
    let exponent = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
    Some((0, exponent, Notation::Exponent))
}

/// Expects the most significant digit first.
fn is_below_1024(digits: &[u8]) -> bool {
    digits.len() < 4 || (digits.len() == 4 && *digits < [1, 0, 2, 4][..])
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = &self.text {
            return f.write_str(text);
        }
        let sign = if self.amount.is_negative { "-" } else { "" };
        if self.notation == Notation::Binary
            && let Some(mut whole) = self.amount.integer_digits().filter(|w| !is_below_1024(w))
        {
            let mut suffix = "";
            for next in BINARY_SUFFIXES {
                let Some(quotient) = decimal::divide_by_1024(&whole) else { break };
                (whole, suffix) = (quotient, next);
            }
            let digits: String = whole.iter().map(|d| char::from(b'0' + d)).collect();
            return write!(f, "{sign}{digits}{suffix}");
        }
        if self.amount.digits.is_empty() {
            return f.write_str("0");
        }
        let n_zeros = self.amount.exponent.rem_euclid(3);
        let exponent = self.amount.exponent - n_zeros;
        f.write_str(sign)?;
        for digit in &self.amount.digits {
            write!(f, "{digit}")?;
        }
        f.write_str(&"0".repeat(n_zeros as usize))?;
        let suffix = DECIMAL_SUFFIXES.iter().find(|(_, e)| *e == exponent);
        match (self.notation, suffix) {
            (_, Some(("", _))) => Ok(()),
            (Notation::Exponent, _) | (_, None) => write!(f, "e{exponent}"),
            (_, Some((suffix, _))) => f.write_str(suffix),
        }
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_sign = self.signum().cmp(&other.signum());
        by_sign.then_with(|| {
            let by_magnitude = self.amount.cmp_magnitude(&other.amount);
            if self.amount.is_negative { by_magnitude.reverse() } else { by_magnitude }
        })
    }
}

/// The representation that Go would use for an amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repr {
    /// `value * 10^scale`, not reduced.
    Int { value: i64, scale: i32 },
    /// A decimal with `scale` digits after the point.
    Dec { scale: i32 },
}

impl Repr {
    fn decimals(self) -> i32 {
        match self {
            Self::Int { scale, .. } => scale.saturating_neg(),
            Self::Dec { scale } => scale,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values come from Go's `ParseQuantity` and `MarshalJSON`.
    #[test]
    fn canonicalizes_like_go() {
        let format = Error::Format.to_string();
        let suffix = Error::Suffix.to_string();
        let numeric = Error::Numeric.to_string();
        for (text, want) in [
            ("0", "0"),
            ("1", "1"),
            ("1000m", "1"),
            ("100m", "100m"),
            ("1500m", "1500m"),
            ("0.5", "500m"),
            ("1.5Gi", "1536Mi"),
            ("1Gi", "1Gi"),
            ("1024Mi", "1Gi"),
            ("1023", "1023"),
            ("1023Ki", "1023Ki"),
            ("512", "512"),
            ("0.5Ki", "512"),
            ("1e3", "1e3"),
            ("1E3", "1E3"),
            ("1E", "1E"),
            ("10E", "10E"),
            ("1e100", "10e99"),
            ("1.1e1", "1.1e1"),
            ("123456789", "123456789"),
            ("1000k", "1M"),
            ("1024k", "1024k"),
            ("0.1m", "100u"),
            ("0.1n", "1n"),
            ("-1", "-1"),
            ("-1.5", "-1500m"),
            ("+2", "+2"),
            ("1.", "1."),
            (".5", "500m"),
            ("1.5Ki", "1536"),
            ("3.3Ki", "3379200m"),
            ("1Ei", "1Ei"),
            ("8Ei", "9223372036854775807"),
            ("100Ei", "9223372036854775807"),
            ("9999999999999999999", "9999999999999999999"),
            ("99999999999999999999999", "99999999999999999999999"),
            ("1e-9", "1e-9"),
            ("1e-10", "1e-9"),
            ("1000000", "1M"),
            ("0Ki", "0"),
            ("0.000000001Ki", "1024n"),
            ("12345678901234567890m", "12345678901234567890m"),
            ("1E22", "10e21"),
            ("0.00", "0"),
            ("-2048Ki", "-2Mi"),
            ("", &format),
            ("a", &format),
            ("  1 ", &format),
            ("1 Gi", &format),
            ("1KI", &format),
            ("1.2.3", &format),
            ("1e1.5", &format),
            ("1ki", &suffix),
            ("--1", &suffix),
            ("1e", &suffix),
            ("Ki", "0"),
            ("Pi", &numeric),
            ("0Pi", "0"),
            ("e-20", &numeric),
            ("-.Ei", &numeric),
        ] {
            let got = Quantity::parse(text).map_or_else(|e| e.to_string(), |q| q.to_string());
            assert_eq!(got, want, "{text}");
        }
    }

    #[test]
    fn ordered_by_value() {
        for (a, b, want) in [
            ("1", "1000m", Ordering::Equal),
            ("1Gi", "1024Mi", Ordering::Equal),
            ("1Gi", "1G", Ordering::Greater),
            ("0.1", "100m", Ordering::Equal),
            ("-1", "1", Ordering::Less),
            ("-2", "-1", Ordering::Less),
            ("0", "1n", Ordering::Less),
            ("0", "0Ki", Ordering::Equal),
            ("1e100", "9E", Ordering::Greater),
            ("99", "100", Ordering::Less),
        ] {
            let parse = |t| Quantity::parse(t).expect("a quantity");
            assert_eq!(parse(a).cmp(&parse(b)), want, "{a} {b}");
        }
        assert!(Quantity::parse("1Gi").expect("a quantity").is_integer());
        assert!(!Quantity::parse("1500m").expect("a quantity").is_integer());
        assert_eq!(
            Quantity::from_json(&serde_json::json!(1.5)).expect("a quantity").to_string(),
            "1500m"
        );
    }
}
