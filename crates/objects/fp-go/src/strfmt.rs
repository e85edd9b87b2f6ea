//! String format checks shared by schemas and CEL expressions. They follow kube-openapi's `strfmt`.

use std::sync::LazyLock;

use regex::Regex;

static TIME_OF_DAY: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^([0-9]{2}):([0-9]{2}):([0-9]{2})(.[0-9]+)?(z|([+-][0-9]{2}:[0-9]{2}))$")
        .expect("the pattern is valid")
});

/// Returns whether `text` is a UUID. If `version` is given, the version digit must match it.
pub fn is_uuid(text: &str, version: Option<char>) -> bool {
    // Groups of 8-4-4-4-12 hex digits. Each dash is optional.
    let mut rest = text;
    let mut digits = String::with_capacity(32);
    for (i, n) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if i > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        let Some(part) = rest.get(..n) else { return false };
        if !part.bytes().all(|b| b.is_ascii_hexdigit()) {
            return false;
        }
        digits.push_str(part);
        rest = &rest[n..];
    }
    let digit_at = |i: usize| digits.as_bytes()[i] as char;
    let variant_ok = !matches!(version, Some('4' | '5')) || "89abAB".contains(digit_at(16));
    rest.is_empty() && version.is_none_or(|v| digit_at(12) == v) && variant_ok
}

/// Returns whether `text` is non-empty, padded, standard base64.
pub fn is_base64(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.is_empty() || !bytes.len().is_multiple_of(4) {
        return false;
    }
    let padding = bytes.iter().rev().take_while(|b| **b == b'=').count();
    padding <= 2
        && bytes[..bytes.len() - padding]
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/'))
}

/// Returns whether `text` is a valid date such as `2024-02-29`.
pub fn is_date(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.len() != 10 || bytes[4] != b'-' || bytes[7] != b'-' {
        return false;
    }
    let number = |range: std::ops::Range<usize>| -> Option<u32> {
        let part = text.get(range)?;
        part.bytes().all(|b| b.is_ascii_digit()).then(|| part.parse().ok())?
    };
    let (Some(year), Some(month), Some(day)) = (number(0..4), number(5..7), number(8..10)) else {
        return false;
    };
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 => 28 + u32::from(leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => return false,
    };
    (1..=days).contains(&day)
}

/// Returns whether `text` is an RFC 3339 timestamp. Like Kubernetes, ignores case and does not
/// range-check the offset.
pub fn is_date_time(text: &str) -> bool {
    let lower = text.to_lowercase();
    let mut parts = lower.split('t');
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else { return false };
    if !is_date(date) {
        return false;
    }
    let Some(captures) = TIME_OF_DAY.captures(time) else { return false };
    captures[1] <= *"23" && captures[2] <= *"59" && captures[3] <= *"59"
}

#[cfg(test)]
mod tests {
    use super::*;

    type Validator = fn(&str) -> bool;

    #[test]
    fn formats() {
        let uuid = |t: &str| is_uuid(t, None);
        let cases: [(Validator, &[&str], &[&str]); 4] = [
            (
                uuid,
                &["123e4567-e89b-12d3-a456-426614174000", "123E4567e89b12d3a456426614174000"],
                &["", "123e4567"],
            ),
            (is_base64, &["AQ==", "AQID"], &["", "A", "AQ=", "A-=="]),
            (is_date, &["2024-02-29", "0000-01-01"], &["2023-02-29", "2024-1-01", ""]),
            (
                is_date_time,
                &["2024-01-01T00:00:00Z", "2024-01-01t23:59:59.9z"],
                &["2024-01-01T24:00:00Z", "2024-01-01"],
            ),
        ];
        for (is_valid, good, bad) in cases {
            assert!(good.iter().all(|t| is_valid(t)), "{good:?}");
            assert!(!bad.iter().any(|t| is_valid(t)), "{bad:?}");
        }
    }
}
