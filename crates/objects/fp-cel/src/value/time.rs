//! Parses and formats durations and timestamps like Go's `time` package.

use fp_go::duration;
use fp_go::time::Layout;
use time::OffsetDateTime;

use super::Timestamp;

const NANOS_PER_SEC: i64 = 1_000_000_000;
/// 0001-01-01T00:00:00Z.
pub const MIN_SECS: i64 = -62_135_596_800;
/// 9999-12-31T23:59:59Z.
pub const MAX_SECS: i64 = 253_402_300_799;

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

/// Parses a duration like `strfmt.ParseDuration`, which also accepts `3 days` or `1 hour and 2
/// minutes`. Overflow wraps around, as in Go.
pub fn parse_loose_duration(text: &str) -> Option<i64> {
    const UNITS: [(&[&str], i64); 8] = [
        (&["ns", "nano"], 1),
        (&["us", "\u{b5}s", "micro"], 1_000),
        (&["ms", "milli"], 1_000_000),
        (&["s", "sec"], NANOS_PER_SEC),
        (&["m", "min"], 60 * NANOS_PER_SEC),
        (&["h", "hr", "hour"], 3_600 * NANOS_PER_SEC),
        (&["d", "day"], 86_400 * NANOS_PER_SEC),
        (&["w", "wk", "week"], 7 * 86_400 * NANOS_PER_SEC),
    ];
    if let Ok(exact) = duration::parse(text) {
        return Some(exact);
    }
    let (mut total, mut found, mut rest) = (0i64, false, text);
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (number, after) = split_digits(&rest[start..]);
        let after = after.trim_start_matches(['\t', '\n', '\u{c}', '\r', ' ']);
        let is_unit = |c: char| c.is_ascii_alphabetic() || c == '\u{b5}';
        let (unit, after) = after.split_at(after.find(|c| !is_unit(c)).unwrap_or(after.len()));
        rest = after;
        if unit.is_empty() {
            continue;
        }
        let factor: i64 = number.parse().ok()?;
        let unit = unit.to_lowercase();
        for (names, nanos) in UNITS {
            let last = names.len() - 1;
            for (i, name) in names.iter().enumerate() {
                if (i == last && unit.starts_with(name)) || unit == *name {
                    found = true;
                    total = total.wrapping_add(factor.wrapping_mul(nanos));
                }
            }
        }
    }
    found.then_some(total)
}

/// Parses an RFC 3339 timestamp like `time.Parse`. Returns `None` if it is malformed, and
/// `Some(None)` if it is outside the years 1 to 9999 in UTC.
pub fn parse_timestamp(text: &str) -> Option<Option<Timestamp>> {
    let time = parse_layout(text, Layout::Seconds)?;
    Some((MIN_SECS..=MAX_SECS).contains(&time.secs).then_some(time))
}

/// Parses a timestamp like `strfmt.ParseDateTime`: RFC 3339 with an optional zone. An empty string
/// is the Unix epoch.
pub fn parse_date_time(text: &str) -> Option<Timestamp> {
    if text.is_empty() {
        return Some(Timestamp { secs: 0, nanos: 0, offset_secs: 0 });
    }
    parse_layout(text, Layout::Seconds).or_else(|| parse_layout(text, Layout::Zoneless))
}

pub fn parse_date(text: &str) -> Option<Timestamp> {
    (text.len() == 10).then(|| parse_layout(&format!("{text}T00:00:00Z"), Layout::Seconds))?
}

fn parse_layout(text: &str, layout: Layout) -> Option<Timestamp> {
    let time = fp_go::time::parse_layout(layout, text).ok()?;
    let offset_secs = time.offset().whole_seconds();
    Some(Timestamp { secs: time.unix_timestamp(), nanos: time.nanosecond(), offset_secs })
}

/// Returns the calendar date and time at the given UTC offset, without fractional seconds. The
/// offset can move the date to just before year 1.
pub fn civil(at: Timestamp, offset_secs: i32) -> OffsetDateTime {
    let secs = (at.secs + i64::from(offset_secs)).clamp(MIN_SECS - 86_400, MAX_SECS);
    let moment = OffsetDateTime::from_unix_timestamp(secs);
    moment.unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// Formats a duration in seconds, such as `1.5s`.
pub fn format_duration(nanos: i64) -> String {
    let secs =
        (nanos / NANOS_PER_SEC) as f64 + (nanos % NANOS_PER_SEC) as f64 / NANOS_PER_SEC as f64;
    format!("{secs}s")
}

/// Formats a timestamp as RFC 3339, without trailing zeros in the fractional seconds.
pub fn format_timestamp(at: Timestamp) -> String {
    let local = civil(at, at.offset_secs);
    let mut text = format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}",
        local.year(),
        u8::from(local.month()),
        local.day(),
        local.hour(),
        local.minute(),
        local.second()
    );
    if at.nanos > 0 {
        let digits = format!("{:09}", at.nanos);
        text.push('.');
        text.push_str(digits.trim_end_matches('0'));
    }
    if at.offset_secs == 0 {
        text.push('Z');
    } else {
        let (sign, minutes) =
            (if at.offset_secs < 0 { '-' } else { '+' }, at.offset_secs.abs() / 60);
        text.push_str(&format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60));
    }
    text
}
