//! Validates the string and number formats of schemas, following kube-openapi's `strfmt`. Unknown
//! formats are ignored, as in Kubernetes (`apiserver/validation/formats.go`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::LazyLock;

use fp_go::strfmt::{is_base64, is_date, is_date_time, is_uuid};
use fp_go::url::parse_request_uri;
use regex::Regex;

use crate::structural::types::Types;

/// A format that is enforced for its type.
#[derive(Clone, Debug)]
pub struct Format {
    /// The name as written in the schema, such as `date-time`.
    pub name: Box<str>,
    validator: Option<fn(&str) -> bool>,
}

impl Format {
    /// Looks up a format. Returns `None` if it is not enforced for `types`.
    pub fn parse(name: &str, types: Types) -> Option<Self> {
        let validator = if types.is_empty() || types == Types::STRING {
            Some(string_format(&name.replace('-', ""))?)
        } else {
            let known = (types == Types::INTEGER && matches!(name, "int32" | "int64"))
                || (types == Types::NUMBER && matches!(name, "float" | "double"));
            if !known {
                return None;
            }
            None
        };
        Some(Self { name: name.into(), validator })
    }

    pub fn is_valid(&self, text: &str) -> bool {
        self.validator.is_none_or(|f| f(text))
    }
}

fn string_format(name: &str) -> Option<fn(&str) -> bool> {
    let validator: fn(&str) -> bool = match name {
        "bsonobjectid" => |t| t.len() == 24 && t.bytes().all(|b| b.is_ascii_hexdigit()),
        "uri" => |t| parse_request_uri(t).is_ok(),
        "email" => is_email,
        "hostname" => is_hostname,
        "ipv4" => is_ipv4,
        "ipv6" => |t| t.contains(':') && !t.contains('%') && t.parse::<Ipv6Addr>().is_ok(),
        "cidr" => is_cidr,
        "mac" => is_mac,
        "uuid" => |t| is_uuid(t, None),
        "uuid3" => |t| is_uuid(t, Some('3')),
        "uuid4" => |t| is_uuid(t, Some('4')),
        "uuid5" => |t| is_uuid(t, Some('5')),
        "isbn" => |t| is_isbn10(t) || is_isbn13(t),
        "isbn10" => is_isbn10,
        "isbn13" => is_isbn13,
        "creditcard" => is_credit_card,
        "ssn" => |t| t.len() == 11 && matches(&SSN, t),
        "hexcolor" => |t| matches(&HEX_COLOR, t),
        "rgbcolor" => |t| matches(&RGB_COLOR, t),
        "byte" => is_base64,
        "password" => |_| true,
        "date" => is_date,
        "duration" => is_duration,
        "datetime" => is_date_time,
        "k8sshortname" => |t| t.len() <= 63 && matches(&SHORT_NAME, t),
        "k8slongname" => |t| t.len() <= 253 && matches(&LONG_NAME, t),
        _ => return None,
    };
    Some(validator)
}

type LazyRegex = LazyLock<Regex>;

fn static_regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

fn matches(pattern: &LazyRegex, text: &str) -> bool {
    pattern.is_match(text)
}

static HOSTNAME: LazyRegex = LazyLock::new(|| {
    static_regex(concat!(
        r"^([a-zA-Z0-9\p{S}\p{L}]((-?[a-zA-Z0-9\p{S}\p{L}]{0,62})?)",
        r"|([a-zA-Z0-9\p{S}\p{L}](([a-zA-Z0-9\-\p{S}\p{L}]{0,61}[a-zA-Z0-9\p{S}\p{L}])?)(\.)){1,}",
        r"([a-zA-Z\p{L}]){2,63})$"
    ))
});
static SSN: LazyRegex = LazyLock::new(|| static_regex(r"^[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}$"));
static HEX_COLOR: LazyRegex =
    LazyLock::new(|| static_regex(r"^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"));
static RGB_COLOR: LazyRegex = LazyLock::new(|| {
    let part = r"[\t\n\f\r ]*(0|[1-9][0-9]?|1[0-9][0-9]?|2[0-4][0-9]|25[0-5])[\t\n\f\r ]*";
    static_regex(&format!(r"^rgb\({part},{part},{part}\)$"))
});
static CREDIT_CARD: LazyRegex = LazyLock::new(|| {
    static_regex(concat!(
        r"^(?:4[0-9]{12}(?:[0-9]{3})?|5[1-5][0-9]{14}|6(?:011|5[0-9][0-9])[0-9]{12}",
        r"|3[47][0-9]{13}|3(?:0[0-5]|[68][0-9])[0-9]{11}|(?:2131|1800|35[0-9]{3})[0-9]{11})$"
    ))
});
static SHORT_NAME: LazyRegex = LazyLock::new(|| static_regex(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"));
static LONG_NAME: LazyRegex = LazyLock::new(|| {
    static_regex(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$")
});
/// The syntax that `time.ParseDuration` accepts.
static GO_DURATION: LazyRegex = LazyLock::new(|| {
    static_regex(r"^[+-]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|\u{b5}s|\u{3bc}s|ms|s|m|h))+)$")
});
static DURATION_PART: LazyRegex =
    LazyLock::new(|| static_regex(r"([0-9]+)[\t\n\f\r ]*([A-Za-z\u{b5}]+)"));

/// Accepts `a@b`, `<a@b>` and `Name <a@b>` like Go's `mail.ParseAddress`, but not comments or
/// routes.
fn is_email(text: &str) -> bool {
    let text = text.trim();
    let address = match text.strip_suffix('>') {
        Some(inside) => match inside.rsplit_once('<') {
            Some((_, address)) => address,
            None => return false,
        },
        None => text,
    };
    let Some((local, domain)) = address.rsplit_once('@') else { return false };
    let atom = |t: &str| {
        !t.is_empty()
            && t.chars().all(|c| {
                c.is_ascii_alphanumeric() || !c.is_ascii() || "!#$%&'*+-/=?^_`{|}~".contains(c)
            })
    };
    let quoted = local.len() >= 2 && local.starts_with('"') && local.ends_with('"');
    let literal = domain.strip_prefix('[').and_then(|d| d.strip_suffix(']'));
    let domain_ok = match literal {
        Some(ip) => ip.parse::<IpAddr>().is_ok(),
        None => domain.split('.').all(atom),
    };
    (quoted || local.split('.').all(atom)) && domain_ok
}

fn is_hostname(text: &str) -> bool {
    text.len() <= 255 && matches(&HOSTNAME, text) && text.split('.').all(|part| part.len() <= 63)
}

/// Parses an IPv4 address, allowing leading zeros as Go did before 1.17 (`ParseIPSloppy`).
fn parse_ipv4(text: &str) -> Option<Ipv4Addr> {
    let mut octets = [0; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        let part = parts.next()?;
        if part.is_empty() || !part.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        *octet = part.parse().ok()?;
    }
    if parts.next().is_some() { None } else { Some(octets.into()) }
}

fn is_ipv4(text: &str) -> bool {
    // Like Go, accept an IPv6 address that ends in dotted notation.
    text.contains('.') && (parse_ipv4(text).is_some() || text.parse::<Ipv6Addr>().is_ok())
}

fn is_cidr(text: &str) -> bool {
    let Some((ip, bits)) = text.split_once('/') else { return false };
    let max = if parse_ipv4(ip).is_some() {
        32
    } else if ip.parse::<Ipv6Addr>().is_ok() {
        128
    } else {
        return false;
    };
    !bits.is_empty()
        && bits.bytes().all(|b| b.is_ascii_digit())
        && bits.parse::<u32>().is_ok_and(|n| n <= max)
}

/// Matches Go's `net.ParseMAC`: 6, 8 or 20 bytes, separated by colons or dashes, or in dotted
/// groups of four digits.
fn is_mac(text: &str) -> bool {
    let groups = |separator: char, digits: usize| {
        let mut n = 0;
        let ok = text.split(separator).all(|part| {
            n += digits / 2;
            part.len() == digits && part.bytes().all(|b| b.is_ascii_hexdigit())
        });
        ok && matches!(n, 6 | 8 | 20)
    };
    groups(':', 2) || groups('-', 2) || groups('.', 4)
}

fn strip_isbn_separators(text: &str) -> String {
    text.chars().filter(|c| !matches!(c, '-' | ' ' | '\t' | '\n' | '\x0c' | '\r')).collect()
}

fn is_isbn10(text: &str) -> bool {
    let text = strip_isbn_separators(text);
    let bytes = text.as_bytes();
    if bytes.len() != 10 || !bytes[..9].iter().all(u8::is_ascii_digit) {
        return false;
    }
    let last = match bytes[9] {
        b'X' => 10,
        b if b.is_ascii_digit() => u32::from(b - b'0'),
        _ => return false,
    };
    let sum: u32 = bytes[..9].iter().zip(1..).map(|(b, i)| i * u32::from(b - b'0')).sum();
    (sum + 10 * last).is_multiple_of(11)
}

fn is_isbn13(text: &str) -> bool {
    let text = strip_isbn_separators(text);
    let bytes = text.as_bytes();
    if bytes.len() != 13 || !bytes.iter().all(u8::is_ascii_digit) {
        return false;
    }
    let sum: u32 = bytes[..12]
        .iter()
        .zip([1, 3].into_iter().cycle())
        .map(|(b, f)| f * u32::from(b - b'0'))
        .sum();
    u32::from(bytes[12] - b'0') == (10 - sum % 10) % 10
}

/// Checks the issuer prefix, length and Luhn checksum.
fn is_credit_card(text: &str) -> bool {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    if !matches(&CREDIT_CARD, &digits) {
        return false;
    }
    let sum: u32 = digits
        .bytes()
        .rev()
        .enumerate()
        .map(|(i, b)| {
            let n = u32::from(b - b'0') * if i % 2 == 1 { 2 } else { 1 };
            if n >= 10 { n % 10 + 1 } else { n }
        })
        .sum();
    sum.is_multiple_of(10)
}

/// Accepts Go's `time.ParseDuration` syntax and Scala-style durations such as `2 days`.
fn is_duration(text: &str) -> bool {
    const UNITS: [&[&str]; 8] = [
        &["ns", "nano"],
        &["us", "\u{b5}s", "micro"],
        &["ms", "milli"],
        &["s", "sec"],
        &["m", "min"],
        &["h", "hr", "hour"],
        &["d", "day"],
        &["w", "wk", "week"],
    ];
    if matches(&GO_DURATION, text) {
        return true;
    }
    let mut ok = false;
    for part in DURATION_PART.captures_iter(text) {
        if part[1].parse::<i64>().is_err() {
            return false;
        }
        let unit = part[2].to_lowercase();
        ok |= UNITS.iter().any(|names| {
            let (last, others) = names.split_last().expect("every unit has a name");
            unit.starts_with(last) || others.contains(&&*unit)
        });
    }
    ok
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats() {
        // Each case is (format, valid inputs, invalid inputs).
        let cases: &[(&str, &[&str], &[&str])] = &[
            (
                "date-time",
                &["2024-02-29T10:00:00Z", "2024-01-01t00:00:00.5+01:00"],
                &["2023-02-29T10:00:00Z", "2024-01-01 10:00:00Z", "2024-01-01T24:00:00Z"],
            ),
            ("date", &["2024-12-31"], &["2024-13-01", "24-1-1", ""]),
            ("email", &["a@b", "Joe <a.b@c.d>"], &["a", "a@", "@b"]),
            ("ipv4", &["10.0.0.1", "010.0.0.1"], &["10.0.0", "::1", "256.0.0.1"]),
            ("ipv6", &["::1", "fe80::1"], &["10.0.0.1", "g::"]),
            ("cidr", &["10.0.0.0/8", "::/0"], &["10.0.0.0", "10.0.0.0/33"]),
            ("mac", &["00:00:5e:00:53:01", "0000.5e00.5301"], &["00:00:5e", "xx"]),
            (
                "uuid",
                &["123e4567-e89b-12d3-a456-426614174000", "123E4567E89B12D3A456426614174000"],
                &["123"],
            ),
            (
                "uuid4",
                &["123e4567-e89b-42d3-a456-426614174000"],
                &["123e4567-e89b-12d3-a456-426614174000"],
            ),
            (
                "uri",
                &["https://x.y/z?a=b", "/a/b", "mailto:a@b", "http://[::1]:80/"],
                &["a/b", "", "http://x:y/", "/%zz"],
            ),
            ("hostname", &["a.example.com", "localhost"], &["a..b", "-"]),
            ("byte", &["aGVsbG8="], &["a", "", "a==="]),
            ("duration", &["1h30m", "2 days", "0", "-1.5s"], &["1", "x", ""]),
            ("isbn", &["0321751043", "978-0321751041"], &["0321751044"]),
            ("creditcard", &["4220 8554 2622 2389"], &["4220855426213389"]),
            ("ssn", &["111-11-1111"], &["111111111"]),
            ("hexcolor", &["#fff", "AABBCC"], &["#ff"]),
            ("rgbcolor", &["rgb(0,  31, 255)"], &["rgb(1,349,275)"]),
            ("bsonobjectid", &["507f1f77bcf86cd799439011"], &["507f"]),
            ("k8s-short-name", &["a-b"], &["A", "a.b"]),
            ("k8s-long-name", &["a.b-c"], &["a..b"]),
        ];
        for (name, good, bad) in cases {
            let format = Format::parse(name, Types::STRING).expect("a known format");
            for text in *good {
                assert!(format.is_valid(text), "{name} should accept {text:?}");
            }
            for text in *bad {
                assert!(!format.is_valid(text), "{name} should reject {text:?}");
            }
        }
        assert!(Format::parse("int32", Types::STRING).is_none());
        assert!(Format::parse("date", Types::OBJECT).is_none());
        assert!(Format::parse("int32", Types::INTEGER).is_some());
    }
}
