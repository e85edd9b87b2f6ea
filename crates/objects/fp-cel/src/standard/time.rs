//! Accessors for timestamps and durations, such as `getHours`.

use std::sync::LazyLock;

use jiff::tz::TimeZoneDatabase;
use time::OffsetDateTime;

use crate::error::EvalError;
use crate::function::{Call, Context, Function, Overload};
use crate::types::Type;
use crate::value::time::civil;
use crate::value::{Timestamp, Val};

type Result<T> = std::result::Result<T, EvalError>;

/// A function name, its overload IDs without and with a time zone, and their shared implementation.
type Accessor = (&'static str, &'static str, &'static str, Call);

pub fn functions() -> Vec<Function> {
    let accessors: [Accessor; 10] = [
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
    let functions = accessors.into_iter().map(|(name, id, id_with_zone, call)| {
        let duration_id = match name {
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
            .extend(duration_id.map(|id| Overload::member(id, &[Type::Duration], Type::Int, call)));
        Function::new(name, overloads)
    });
    functions.collect()
}

/// Extracts a component of a timestamp. The optional second argument is the time zone, which
/// defaults to UTC.
fn component<'a>(args: &[Val<'a>], extract: fn(OffsetDateTime) -> i64) -> Result<Val<'a>> {
    match args {
        [Val::Timestamp(at)] => Ok(Val::Int(extract(civil(*at, 0)))),
        [Val::Timestamp(at), Val::String(zone)] => {
            Ok(Val::Int(extract(civil(*at, offset_secs(zone, *at)?))))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}

/// Returns a zone's offset in seconds east of UTC at the given time. `zone` is a zone name or a
/// fixed offset such as `+01:30` or `2:00`.
fn offset_secs(zone: &str, at: Timestamp) -> Result<i32> {
    let Some((hours, minutes)) = zone.split_once(':') else {
        return named_offset_secs(zone, at)
            .ok_or_else(|| EvalError::new(format!("unknown time zone {zone}")));
    };
    let number = |text: &str| {
        text.parse::<i32>().ok().filter(|n| n.unsigned_abs() <= 24 * 60).ok_or_else(|| {
            let quoted = fp_go::quote(text);
            EvalError::new(format!("strconv.Atoi: parsing {quoted}: invalid syntax"))
        })
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    if !(0..60).contains(&minutes) {
        let reason = "timezone offset minutes out of range [0, 59]:";
        return Err(EvalError::new(format!("{reason} {zone}")));
    }
    let minutes = if zone.starts_with('-') { hours * 60 - minutes } else { hours * 60 + minutes };
    Ok(minutes * 60)
}

/// Looks up a named zone. As in Kubernetes, the time zone database is embedded in the binary.
fn named_offset_secs(zone: &str, at: Timestamp) -> Option<i32> {
    static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);
    if matches!(zone, "" | "UTC") {
        return Some(0);
    }
    let found = ZONES.get(zone).ok()?;
    // Go's zone names are file names and therefore case-sensitive, but jiff ignores case.
    let moment = jiff::Timestamp::from_second(at.secs).ok()?;
    (found.iana_name() == Some(zone)).then(|| found.to_offset(moment).seconds())
}

fn year<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(at.year()))
}

fn month<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(u8::from(at.month())) - 1)
}

fn day_of_year<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(at.ordinal()) - 1)
}

fn day_of_month<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(at.day()) - 1)
}

fn date<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(at.day()))
}

fn day_of_week<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    component(args, |at| i64::from(at.weekday().number_days_from_sunday()))
}

fn hours<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 3_600_000_000_000)),
        _ => component(args, |at| i64::from(at.hour())),
    }
}

fn minutes<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 60_000_000_000)),
        _ => component(args, |at| i64::from(at.minute())),
    }
}

fn seconds<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 1_000_000_000)),
        _ => component(args, |at| i64::from(at.second())),
    }
}

fn milliseconds<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<Val<'a>> {
    match args {
        [Val::Duration(nanos)] => Ok(Val::Int(nanos / 1_000_000)),
        // Milliseconds do not depend on the zone, and `civil` drops them. Only validate the zone.
        [Val::Timestamp(at), ..] => {
            component(args, |_| 0)?;
            Ok(Val::Int(i64::from(at.nanos / 1_000_000)))
        }
        _ => Err(EvalError::no_such_overload()),
    }
}
