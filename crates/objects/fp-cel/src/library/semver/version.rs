//! Semantic versions, with the same parsing, error messages and ordering as `blang/semver`.

use std::cmp::Ordering;
use std::fmt;

use fp_go::quote;

/// A semantic version. Comparisons ignore the build metadata.
#[derive(Clone, Debug)]
pub struct Version {
    pub major: u64,
    pub minor: u64,
    pub patch: u64,
    prerelease: Vec<Identifier>,
    build: Vec<Box<str>>,
}

/// A prerelease identifier. Numeric identifiers sort before alphanumeric ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identifier {
    Number(u64),
    Word(Box<str>),
}

impl Version {
    /// Parses three numbers without leading zeros, optionally followed by `-pre.release` and
    /// `+build.metadata`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("Version string empty".into());
        }
        let mut parts = text.splitn(3, '.');
        let (Some(major), Some(minor), Some(rest)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err("No Major.Minor.Patch elements found".into());
        };
        let major = parse_number(major, "major", "Major")?;
        let minor = parse_number(minor, "minor", "Minor")?;
        let (rest, build) = split_once(rest, '+');
        let (patch, prerelease) = split_once(rest, '-');
        let patch = parse_number(patch, "patch", "Patch")?;
        let prerelease = prerelease.iter().flat_map(|p| p.split('.')).map(parse_identifier);
        let prerelease = prerelease.collect::<Result<_, _>>()?;
        let build = build.iter().flat_map(|b| b.split('.')).map(parse_metadata);
        let build = build.collect::<Result<_, _>>()?;
        Ok(Self { major, minor, patch, prerelease, build })
    }

    /// Like `parse`, but also accepts a leading `v`, leading zeros, and missing minor or patch
    /// numbers.
    pub fn parse_normalized(text: &str) -> Result<Self, String> {
        let text = text.strip_prefix('v').unwrap_or(text);
        let mut parts: Vec<String> = text.splitn(3, '.').map(trim_leading_zeros).collect();
        if parts.len() < 3 {
            if parts.last().is_some_and(|last| last.contains(['+', '-'])) {
                let reason = "short version cannot contain PreRelease/Build meta data";
                return Err(reason.into());
            }
            parts.resize(3, "0".into());
        }
        Self::parse(&parts.join("."))
    }
}

fn split_once(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

fn trim_leading_zeros(part: &str) -> String {
    let rest = part.trim_start_matches('0');
    match rest.bytes().next() {
        _ if part.len() <= 1 => part.to_owned(),
        Some(b) if b.is_ascii_digit() => rest.to_owned(),
        _ => format!("0{rest}"),
    }
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}

fn has_leading_zeros(text: &str) -> bool {
    text.len() > 1 && text.starts_with('0')
}

fn parse_number(text: &str, name: &str, title: &str) -> Result<u64, String> {
    if !is_number(text) {
        return Err(format!("Invalid character(s) found in {name} number {}", quote(text)));
    }
    if has_leading_zeros(text) {
        return Err(format!("{title} number must not contain leading zeroes {}", quote(text)));
    }
    parse_uint(text)
}

/// Parses digits, with the error messages of `strconv.ParseUint`.
fn parse_uint(digits: &str) -> Result<u64, String> {
    digits.parse().map_err(|_| {
        let reason = if digits.is_empty() { "invalid syntax" } else { "value out of range" };
        format!("strconv.ParseUint: parsing {}: {reason}", quote(digits))
    })
}

fn parse_identifier(text: &str) -> Result<Identifier, String> {
    if text.is_empty() {
        return Err("Prerelease is empty".into());
    }
    if is_number(text) {
        if has_leading_zeros(text) {
            let message = "Numeric PreRelease version must not contain leading zeroes";
            return Err(format!("{message} {}", quote(text)));
        }
        return parse_uint(text).map(Identifier::Number);
    }
    if is_word(text) {
        return Ok(Identifier::Word(text.into()));
    }
    Err(format!("Invalid character(s) found in prerelease {}", quote(text)))
}

fn parse_metadata(text: &str) -> Result<Box<str>, String> {
    if text.is_empty() {
        return Err("Build meta data is empty".into());
    }
    if !is_word(text) {
        return Err(format!("Invalid character(s) found in build meta data {}", quote(text)));
    }
    Ok(text.into())
}

impl Ord for Version {
    fn cmp(&self, other: &Self) -> Ordering {
        let numbers = |v: &Self| (v.major, v.minor, v.patch);
        numbers(self).cmp(&numbers(other)).then_with(|| {
            // A release comes after its prereleases.
            let is_release = |v: &Self| v.prerelease.is_empty();
            let by_release = is_release(self).cmp(&is_release(other));
            by_release.then_with(|| self.prerelease.cmp(&other.prerelease))
        })
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Version {}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)?;
        for (i, part) in self.prerelease.iter().enumerate() {
            f.write_str(if i == 0 { "-" } else { "." })?;
            match part {
                Identifier::Number(n) => write!(f, "{n}")?,
                Identifier::Word(word) => f.write_str(word)?,
            }
        }
        for (i, part) in self.build.iter().enumerate() {
            write!(f, "{}{part}", if i == 0 { "+" } else { "." })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_matches_go() {
        for (text, strict, normalized) in [
            ("1.2.3", "1.2.3", "1.2.3"),
            ("1.2.3-beta.1+build.5", "1.2.3-beta.1+build.5", "1.2.3-beta.1+build.5"),
            ("v1.0", "No Major.Minor.Patch elements found", "1.0.0"),
            ("01.02.03", "Major number must not contain leading zeroes \"01\"", "1.2.3"),
            ("1.2.00", "Patch number must not contain leading zeroes \"00\"", "1.2.0"),
            ("", "Version string empty", "strconv.ParseUint: parsing \"\": invalid syntax"),
            (
                "1.2.3-01",
                "Numeric PreRelease version must not contain leading zeroes \"01\"",
                "Numeric PreRelease version must not contain leading zeroes \"01\"",
            ),
            ("1.2.3-", "Prerelease is empty", "Prerelease is empty"),
            ("1.2.3+", "Build meta data is empty", "Build meta data is empty"),
            (
                "1.2.3+a_b",
                "Invalid character(s) found in build meta data \"a_b\"",
                "Invalid character(s) found in build meta data \"a_b\"",
            ),
            (
                "1.x.3",
                "Invalid character(s) found in minor number \"x\"",
                "Invalid character(s) found in minor number \"x\"",
            ),
            (
                "1-a",
                "No Major.Minor.Patch elements found",
                "short version cannot contain PreRelease/Build meta data",
            ),
            (
                "99999999999999999999.0.0",
                "strconv.ParseUint: parsing \"99999999999999999999\": value out of range",
                "strconv.ParseUint: parsing \"99999999999999999999\": value out of range",
            ),
        ] {
            let print =
                |v: Result<Version, String>| v.map_or_else(|reason| reason, |v| v.to_string());
            assert_eq!(print(Version::parse(text)), strict, "{text}");
            assert_eq!(print(Version::parse_normalized(text)), normalized, "{text}");
        }
    }

    #[test]
    fn ordering_matches_go() {
        let order =
            ["1.0.0-1", "1.0.0-2", "1.0.0-alpha", "1.0.0-alpha.1", "1.0.0-beta", "1.0.0", "1.0.1"];
        let parsed = order.map(|text| Version::parse(text).expect("a version"));
        assert!(parsed.is_sorted_by(|a, b| a < b));
        let build = Version::parse("1.0.0+x").expect("a version");
        assert_eq!(build, parsed[5]);
    }
}
