//! Formats numbers like `golang.org/x/text` with the English locale, which cel-go's `format` uses.

/// An upper bound on the number of decimal places in a double.
const FRACTION_MAX: usize = 1_100;
/// Go ignores widths above this value.
pub const WIDTH_MAX: usize = 1_000_000;

/// Formats a number for `%f`, with thousands separators and `precision` decimal places.
pub fn fixed(value: f64, precision: usize) -> String {
    if !value.is_finite() {
        return format_non_finite(value);
    }
    let plain = format!("{:.*}", precision.min(FRACTION_MAX), value.abs());
    let (whole, fraction) = plain.split_once('.').unwrap_or((&plain, ""));
    // Go stores the minimum number of digits in a byte, so it wraps at 256. Trailing zeros beyond
    // that minimum are dropped.
    let min_digits = precision % 256;
    let n_digits = fraction.trim_end_matches('0').len().max(min_digits.min(fraction.len()));
    let mut out = String::from(if value < 0.0 { "-" } else { "" });
    for (i, digit) in whole.chars().enumerate() {
        if i > 0 && (whole.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    if n_digits > 0 {
        out.push('.');
        out.push_str(&fraction[..n_digits]);
    }
    out
}

/// Formats a number for `%e`, with six decimal places and a power of ten, padded to `width`.
pub fn scientific(value: f64, width: usize) -> String {
    if !value.is_finite() {
        return pad_left(&format_non_finite(value), width);
    }
    let plain = format!("{:.6e}", value.abs());
    let (mantissa, exponent) = plain.split_once('e').unwrap_or((&plain, "0"));
    let mut out = String::from(if value < 0.0 { "-" } else { "" });
    out.push_str(mantissa);
    out.push_str("\u{d7}10");
    if exponent.starts_with('-') {
        out.push('\u{207b}');
    }
    for digit in format!("{:0>2}", exponent.trim_start_matches('-')).bytes() {
        out.push(SUPERSCRIPTS[usize::from(digit - b'0')]);
    }
    pad_left(&out, width)
}

/// `format!` cannot do this, because it panics on widths above 65,535.
fn pad_left(text: &str, width: usize) -> String {
    " ".repeat(width.saturating_sub(text.chars().count())) + text
}

const SUPERSCRIPTS: [char; 10] = [
    '\u{2070}', '\u{b9}', '\u{b2}', '\u{b3}', '\u{2074}', '\u{2075}', '\u{2076}', '\u{2077}',
    '\u{2078}', '\u{2079}',
];

fn format_non_finite(value: f64) -> String {
    let text = match value {
        _ if value.is_nan() => "NaN",
        f64::INFINITY => "\u{221e}",
        _ => "-\u{221e}",
    };
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatting_matches_go() {
        for (value, precision, want) in [
            (2.5, 0, "2"),
            (3.5, 0, "4"),
            (0.125, 2, "0.12"),
            (1e21, 6, "1,000,000,000,000,000,000,000.000000"),
            (-1234.5, 6, "-1,234.500000"),
            (-0.0, 3, "0.000"),
            (-0.4, 0, "-0"),
            (999.9996, 3, "1,000.000"),
            (1.5, 256, "1.5"),
            (f64::NEG_INFINITY, 2, "-\u{221e}"),
        ] {
            assert_eq!(fixed(value, precision), want);
        }
        assert_eq!(fixed(1.5, 2000).len(), 210);
        for (value, width, want) in [
            (1234.5678, 6, "1.234568\u{d7}10\u{2070}\u{b3}"),
            (-1e100, 6, "-1.000000\u{d7}10\u{b9}\u{2070}\u{2070}"),
            (1e-7, 6, "1.000000\u{d7}10\u{207b}\u{2070}\u{2077}"),
            (1.5, 15, "  1.500000\u{d7}10\u{2070}\u{2070}"),
            (0.0, 0, "0.000000\u{d7}10\u{2070}\u{2070}"),
            (f64::NAN, 6, "   NaN"),
        ] {
            assert_eq!(scientific(value, width), want);
        }
    }
}
