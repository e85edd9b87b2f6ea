//! The parts of timestamps and durations.

use std::sync::LazyLock;

use jiff::tz::TimeZoneDatabase;
use time::OffsetDateTime;

use crate::error::EvalError;
use crate::function::{Call, Context, Function, Overload};
use crate::types::Type;
use crate::value::time::civil;
use crate::value::{Timestamp, Val};

type Result<T> = std::result::Result<T, EvalError>;

/// A function, the ids of its overloads without and with a zone, and both implementations.
type Part = (&'static str, &'static str, &'static str, Call);

pub fn functions() -> Vec<Function> {
    let parts: [Part; 10] = [
        ("getFullYear", "timestamp_to_year", "timestamp_to_year_with_tz", year),
        ("getMonth", "timestamp_to_month", "timestamp_to_month_with_tz", month),
        (
            "getDayOfYear",
            "timestamp_to_day_of_year",
            "timestamp_to_day_of_year_with_tz",
            day_of_year,
        ),
        (
            "getDayOfMonth",
            "timestamp_to_day_of_month",
            "timestamp_to_day_of_month_with_tz",
            day_of_month,
        ),
        (
            "getDate",
            "timestamp_to_day_of_month_1_based",
            "timestamp_to_day_of_month_1_based_with_tz",
            date,
        ),
        (
            "getDayOfWeek",
            "timestamp_to_day_of_week",
            "timestamp_to_day_of_week_with_tz",
            day_of_week,
        ),
        ("getHours", "timestamp_to_hours", "timestamp_to_hours_with_tz", hours),
        ("getMinutes", "timestamp_to_minutes", "timestamp_to_minutes_with_tz", minutes),
        ("getSeconds", "timestamp_to_seconds", "timestamp_to_seconds_tz", seconds),
        (
            "getMilliseconds",
            "timestamp_to_milliseconds",
            "timestamp_to_milliseconds_with_tz",
            milliseconds,
        ),
    ];
    let functions = parts.into_iter().map(|(name, id, id_with_zone, call)| {
        let of_duration = match name {
            "getHours" => Some("duration_to_hours"),
            "getMinutes" => Some("duration_to_minutes"),
            "getSeconds" => Some("duration_to_seconds"),
            "getMilliseconds" => Some("duration_to_milliseconds"),
            _ => None,
        };
        let mut overloads = vec![
            Overload::member(id, &[Type::Timestamp], Type::Int, call),
            Overload::member(id_with_zone, &[Type::Timestamp, Type::String], Type::Int, call),
        ];
        overloads
            .extend(of_duration.map(|id| Overload::member(id, &[Type::Duration], Type::Int, call)));
        Function::new(name, overloads)
    });
    functions.collect()
}

/// A part of a moment, in the zone that a second argument names, else in UTC.
fn part<'a>(args: &[Val<'a>], of: fn(OffsetDateTime) -> i64) -> Result<Val<'a>> {
    match args {
        [Val::Timestamp(at)] => Ok(Val::Int(of(civil(*at, 0)))),
        [Val::Timestamp(at), Val::String(zone)] => {
            Ok(Val::Int(of(civil(*at, offset_secs(zone, *at)?))))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}

/// Seconds east of UTC at a moment: a fixed offset as `+01:30` or `2:00`, or the name of a zone.
fn offset_secs(zone: &str, at: Timestamp) -> Result<i32> {
    let Some((hours, minutes)) = zone.split_once(':') else {
        return named_offset_secs(zone, at)
            .ok_or_else(|| EvalError::new(format!("unknown time zone {zone}")));
    };
    let number = |text: &str| {
        text.parse::<i32>().ok().filter(|n| n.abs() <= 24 * 60).ok_or_else(|| {
            let shown = fp_go::quote(text);
            EvalError::new(format!("strconv.Atoi: parsing {shown}: invalid syntax"))
        })
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    if !(0..60).contains(&minutes) {
        let why = "timezone offset minutes out of range [0, 59]:";
        return Err(EvalError::new(format!("{why} {zone}")));
    }
    let minutes = if zone.starts_with('-') { hours * 60 - minutes } else { hours * 60 + minutes };
    Ok(minutes * 60)
}

/// The zones are part of the program, as they are of Kubernetes'.
fn named_offset_secs(zone: &str, at: Timestamp) -> Option<i32> {
    static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);
    if matches!(zone, "" | "UTC") {
        return Some(0);
    }
    let found = ZONES.get(zone).ok()?;
    // Go's names are those of files, and no others in capitals.
    let moment = jiff::Timestamp::from_second(at.secs).ok()?;
    (found.iana_name() == Some(zone)).then(|| found.to_offset(moment).seconds())
}

fn year<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(at.year()))
}

fn month<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(u8::from(at.month())) - 1)
}

fn day_of_year<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(at.ordinal()) - 1)
}

fn day_of_month<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(at.day()) - 1)
}

fn date<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(at.day()))
}

fn day_of_week<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    part(args, |at| i64::from(at.weekday().number_days_from_sunday()))
}

fn hours<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 3_600_000_000_000)),
        _ => part(args, |at| i64::from(at.hour())),
    }
}

fn minutes<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 60_000_000_000)),
        _ => part(args, |at| i64::from(at.minute())),
    }
}

fn seconds<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 1_000_000_000)),
        _ => part(args, |at| i64::from(at.second())),
    }
}

fn milliseconds<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 1_000_000)),
        // The fraction of a second is not of the zone, and not of the civil time here.
        [Val::Timestamp(at), ..] => {
            part(args, |_| 0)?;
            Ok(Val::Int(i64::from(at.nanos / 1_000_000)))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}
