//! Kubernetes time formats: `metav1.Time` (seconds), `metav1.MicroTime` (microseconds) and the ages
//! shown in tables.

mod parse;

use time::{Duration, OffsetDateTime, UtcOffset};

pub(crate) use parse::quote;
pub use parse::{Layout, parse as parse_layout};

/// Returns the current time in the format `2006-01-02T15:04:05Z`.
pub fn now() -> String {
    format(OffsetDateTime::now_utc())
}

/// Returns the current time in the format `2006-01-02T15:04:05.000000Z`.
pub fn now_micro() -> String {
    format_micro(OffsetDateTime::now_utc())
}

/// Formats a `metav1.Time`: in UTC, truncated to whole seconds.
pub fn format(at: OffsetDateTime) -> String {
    let time = at.to_offset(UtcOffset::UTC);
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z",
        time.year(),
        u8::from(time.month()),
        time.day(),
        time.hour(),
        time.minute(),
        time.second()
    )
}

/// Formats a `metav1.MicroTime`: in UTC, with exactly six fractional digits.
pub fn format_micro(at: OffsetDateTime) -> String {
    let mut text = format(at);
    text.pop();
    text.push_str(&format!(".{:06}Z", at.microsecond()));
    text
}

/// Parses an RFC 3339 timestamp like Go. Accepts any offset and fraction, but requires uppercase
/// `T` and `Z`.
pub fn parse(text: &str) -> Option<OffsetDateTime> {
    parse_layout(Layout::Seconds, text).ok()
}

/// Formats an age with two or three significant digits, like `duration.HumanDuration`: `5s`,
/// `2m3s`, `3h`, `5d`, `2y5d`.
pub fn human_duration(age: Duration) -> String {
    let seconds = age.whole_seconds();
    // Tolerate one second of clock skew.
    match seconds {
        ..-1 => return "<invalid>".into(),
        -1 => return "0s".into(),
        0..120 => return format!("{seconds}s"),
        _ => {}
    }
    let (minutes, hours) = (seconds / 60, seconds / 3600);
    let (days, years) = (hours / 24, hours / 24 / 365);
    let pair = |big: i64, unit: &str, small: i64, small_unit: &str| match small {
        0 => format!("{big}{unit}"),
        _ => format!("{big}{unit}{small}{small_unit}"),
    };
    match hours {
        _ if minutes < 10 => pair(minutes, "m", seconds % 60, "s"),
        _ if minutes < 180 => format!("{minutes}m"),
        0..8 => pair(hours, "h", minutes % 60, "m"),
        8..48 => format!("{hours}h"),
        48..192 => pair(days, "d", hours % 24, "h"),
        _ if years < 2 => format!("{days}d"),
        _ if years < 8 => pair(years, "y", days % 365, "d"),
        _ => format!("{years}y"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_times() {
        for (text, want) in [
            ("2026-01-02T03:04:05Z", Some(("2026-01-02T03:04:05Z", "2026-01-02T03:04:05.000000Z"))),
            (
                "2026-01-02T03:04:05.1234567+01:30",
                Some(("2026-01-02T01:34:05Z", "2026-01-02T01:34:05.123456Z")),
            ),
            ("0001-01-01T00:00:00Z", Some(("0001-01-01T00:00:00Z", "0001-01-01T00:00:00.000000Z"))),
            ("2026-01-02t03:04:05z", None),
            ("2026-01-02 03:04:05Z", None),
            ("2026-13-02T03:04:05Z", None),
            ("2026-01-02T03:04:05", None),
            ("", None),
        ] {
            let got = parse(text).map(|at| (format(at), format_micro(at)));
            assert_eq!(got.as_ref().map(|(a, b)| (a.as_str(), b.as_str())), want, "{text}");
        }
        assert_eq!((now().len(), now_micro().len()), (20, 27));
    }

    /// The expected errors come from Go kcp.
    #[test]
    fn parse_errors_match_go() {
        let texts = [
            "2026-11-29T21:13:52.123456+02:00",
            "2026-11-29T21:13:52,123456Z",
            "2026-11-29T21:13:52.1Z",
            "2026-11-29T21:13:52.123456789Z",
            "2026-11-29T1:13:52Z",
            "2026-11-29T21:13:52+24:60",
            "2026-11-29t21:13:52z",
            "2026-11-29T24:00:00Z",
            "2026-02-30T00:00:00.000000Z",
            "2026-11-29T21:13:52",
            "2026-1-29T21:13:52Z",
            "",
            "2026-00-01T00:00:00Z",
            "2026-11-29T21:13:60Z",
            "2026-11-29T21:13:52Zx",
            "2026-11-29T21:13:52+25:00",
            "2026-11-29T21:13:52.000000+0200",
            "2026-11-29T21:13:52*02:00",
            "20\u{e9}6-11-29T21:13:52Z",
            "2026-11-29T21:13:52.Z",
            "yesterday\n\"",
        ];
        let parse_to_string = |layout, text: &str| match parse_layout(layout, text) {
            Ok(at) => format_micro(at),
            Err(reason) => reason.trim_start_matches("parsing time ").to_owned(),
        };
        let lines = texts.map(|text| {
            format!(
                "{}\n{}\n",
                parse_to_string(Layout::Seconds, text),
                parse_to_string(Layout::Micros, text)
            )
        });
        expect_test::expect![[r#"
            2026-11-29T19:13:52.123456Z
            2026-11-29T19:13:52.123456Z
            2026-11-29T21:13:52.123456Z
            2026-11-29T21:13:52.123456Z
            2026-11-29T21:13:52.100000Z
            "2026-11-29T21:13:52.1Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse ".1Z" as ".000000"
            2026-11-29T21:13:52.123456Z
            "2026-11-29T21:13:52.123456789Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "789Z" as "Z07:00"
            2026-11-29T01:13:52.000000Z
            "2026-11-29T1:13:52Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "Z" as ".000000"
            2026-11-28T20:13:52.000000Z
            "2026-11-29T21:13:52+24:60" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "+24:60" as ".000000"
            "2026-11-29t21:13:52z" as "2006-01-02T15:04:05Z07:00": cannot parse "t21:13:52z" as "T"
            "2026-11-29t21:13:52z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "t21:13:52z" as "T"
            "2026-11-29T24:00:00Z": hour out of range
            "2026-11-29T24:00:00Z": hour out of range
            "2026-02-30T00:00:00.000000Z": day out of range
            "2026-02-30T00:00:00.000000Z": day out of range
            "2026-11-29T21:13:52" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "Z07:00"
            "2026-11-29T21:13:52" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "" as ".000000"
            "2026-1-29T21:13:52Z" as "2006-01-02T15:04:05Z07:00": cannot parse "1-29T21:13:52Z" as "01"
            "2026-1-29T21:13:52Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "1-29T21:13:52Z" as "01"
            "" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "2006"
            "" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "" as "2006"
            "2026-00-01T00:00:00Z": month out of range
            "2026-00-01T00:00:00Z": month out of range
            "2026-11-29T21:13:60Z": second out of range
            "2026-11-29T21:13:60Z": second out of range
            "2026-11-29T21:13:52Zx": extra text: "x"
            "2026-11-29T21:13:52Zx" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "Zx" as ".000000"
            "2026-11-29T21:13:52+25:00": time zone offset hour out of range
            "2026-11-29T21:13:52+25:00" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "+25:00" as ".000000"
            "2026-11-29T21:13:52.000000+0200" as "2006-01-02T15:04:05Z07:00": cannot parse "+0200" as "Z07:00"
            "2026-11-29T21:13:52.000000+0200" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "+0200" as "Z07:00"
            "2026-11-29T21:13:52*02:00" as "2006-01-02T15:04:05Z07:00": cannot parse "*02:00" as "Z07:00"
            "2026-11-29T21:13:52*02:00" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "*02:00" as ".000000"
            "20\xc3\xa96-11-29T21:13:52Z" as "2006-01-02T15:04:05Z07:00": cannot parse "20\xc3\xa96-11-29T21:13:52Z" as "2006"
            "20\xc3\xa96-11-29T21:13:52Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "20\xc3\xa96-11-29T21:13:52Z" as "2006"
            "2026-11-29T21:13:52.Z" as "2006-01-02T15:04:05Z07:00": cannot parse ".Z" as "Z07:00"
            "2026-11-29T21:13:52.Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse ".Z" as ".000000"
            "yesterday\x0a\"" as "2006-01-02T15:04:05Z07:00": cannot parse "yesterday\x0a\"" as "2006"
            "yesterday\x0a\"" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "yesterday\x0a\"" as "2006"
        "#]].assert_eq(&lines.concat());
    }

    #[test]
    fn formats_ages_like_kubectl() {
        const HOUR: i64 = 3600;
        const DAY: i64 = 24 * HOUR;
        for (seconds, want) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (123, "2m3s"),
            (599, "9m59s"),
            (600, "10m"),
            (179 * 60, "179m"),
            (3 * HOUR, "3h"),
            (3 * HOUR + 60, "3h1m"),
            (8 * HOUR, "8h"),
            (47 * HOUR, "47h"),
            (48 * HOUR, "2d"),
            (49 * HOUR, "2d1h"),
            (8 * DAY, "8d"),
            (729 * DAY, "729d"),
            (730 * DAY, "2y"),
            (735 * DAY, "2y5d"),
            (8 * 365 * DAY, "8y"),
        ] {
            assert_eq!(human_duration(Duration::seconds(seconds)), want, "{seconds}");
        }
    }
}
