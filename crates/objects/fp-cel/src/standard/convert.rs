//! Conversions between types.

use fp_go::duration;

use super::cost;
use super::signatures::{a, unsupported_operand};
use crate::error::EvalError;
use crate::function::{Context, Function, Overload};
use crate::types::Type;
use crate::value::time::{MAX_SECS, MIN_SECS, parse_timestamp};
use crate::value::{Timestamp, Val, format_double, format_duration, format_timestamp};

type Result<'a> = std::result::Result<Val<'a>, EvalError>;

pub fn functions() -> Vec<Function> {
    use Type::{Bool, Bytes, Double, Duration, Int, String, Timestamp, Uint};
    vec![
        Function::new(
            "type",
            vec![Overload::built_in("type", &[a()], Type::Type(Some(a().into())), type_of)],
        ),
        Function::new(
            "bool",
            vec![
                Overload::global("bool_to_bool", &[Bool], Bool, identity),
                Overload::global("string_to_bool", &[String], Bool, to_bool),
            ],
        ),
        Function::new(
            "bytes",
            vec![
                Overload::global("bytes_to_bytes", &[Bytes], Bytes, identity),
                Overload::global("string_to_bytes", &[String], Bytes, to_bytes)
                    .estimate(cost::estimate_to_bytes)
                    .cost_if_resolved(cost::traversal),
            ],
        ),
        Function::new(
            "double",
            vec![
                Overload::global("double_to_double", &[Double], Double, identity),
                Overload::global("int64_to_double", &[Int], Double, to_double),
                Overload::global("string_to_double", &[String], Double, to_double),
                Overload::global("uint64_to_double", &[Uint], Double, to_double),
            ],
        ),
        Function::new(
            "duration",
            vec![
                Overload::global("duration_to_duration", &[Duration], Duration, identity),
                Overload::global("string_to_duration", &[String], Duration, to_duration),
            ],
        ),
        Function::new("dyn", vec![Overload::built_in("to_dyn", &[a()], Type::Dyn, identity)]),
        Function::new(
            "int",
            vec![
                Overload::global("int64_to_int64", &[Int], Int, identity),
                Overload::global("double_to_int64", &[Double], Int, to_int),
                Overload::global("duration_to_int64", &[Duration], Int, to_int),
                Overload::global("string_to_int64", &[String], Int, to_int),
                Overload::global("timestamp_to_int64", &[Timestamp], Int, to_int),
                Overload::global("uint64_to_int64", &[Uint], Int, to_int),
            ],
        ),
        Function::new(
            "string",
            vec![
                Overload::global("string_to_string", &[String], String, identity),
                Overload::global("bool_to_string", &[Bool], String, to_string),
                Overload::global("bytes_to_string", &[Bytes], String, to_string)
                    .estimate(cost::estimate_to_string)
                    .cost_if_resolved(cost::traversal),
                Overload::global("double_to_string", &[Double], String, to_string),
                Overload::global("duration_to_string", &[Duration], String, to_string),
                Overload::global("int64_to_string", &[Int], String, to_string),
                Overload::global("timestamp_to_string", &[Timestamp], String, to_string),
                Overload::global("uint64_to_string", &[Uint], String, to_string),
            ],
        ),
        Function::new(
            "timestamp",
            vec![
                Overload::global("timestamp_to_timestamp", &[Timestamp], Timestamp, identity),
                Overload::global("int64_to_timestamp", &[Int], Timestamp, to_timestamp),
                Overload::global("string_to_timestamp", &[String], Timestamp, to_timestamp),
            ],
        ),
        Function::new(
            "uint",
            vec![
                Overload::global("uint64_to_uint64", &[Uint], Uint, identity),
                Overload::global("double_to_uint64", &[Double], Uint, to_uint),
                Overload::global("int64_to_uint64", &[Int], Uint, to_uint),
                Overload::global("string_to_uint64", &[String], Uint, to_uint),
            ],
        ),
    ]
}

fn first_arg<'v, 'a>(args: &'v [Val<'a>]) -> std::result::Result<&'v Val<'a>, EvalError> {
    args.first().ok_or_else(EvalError::no_such_overload)
}

fn identity<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    first_arg(args).cloned()
}

fn type_of<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    match val {
        Val::Unknown(_) => Err(EvalError::new(
            "type conversion to 'type' not supported for values preserved by \
             x-kubernetes-preserve-unknown-fields",
        )),
        _ => Ok(Val::Type(val.ty())),
    }
}

fn conversion_error(val: &Val<'_>, to: &str) -> EvalError {
    EvalError::new(format!("type conversion error from '{}' to '{to}'", val.ty().name()))
}

fn to_bool<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    match val.as_str() {
        Some("1" | "t" | "T" | "true" | "TRUE" | "True") => Ok(Val::Bool(true)),
        Some("0" | "f" | "F" | "false" | "FALSE" | "False") => Ok(Val::Bool(false)),
        _ => Err(conversion_error(val, "bool")),
    }
}

fn to_bytes<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    let text = val.as_str().ok_or_else(|| conversion_error(val, "bytes"))?;
    Ok(Val::Bytes(text.as_bytes().into()))
}

fn to_double<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    let double = match val {
        Val::Int(n) => Some(*n as f64),
        Val::Uint(n) => Some(*n as f64),
        Val::String(text) => parse_float(text),
        _ => None,
    };
    double.map(Val::Double).ok_or_else(|| conversion_error(val, "double"))
}

/// Parses a float like `strconv.ParseFloat`, except that hexadecimal floats and underscores are not
/// supported.
fn parse_float(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_non_finite = ["inf", "infinity", "nan"].iter().any(|n| unsigned.eq_ignore_ascii_case(n));
    if is_non_finite {
        // Go rejects a signed NaN.
        return text.parse().ok().filter(|d: &f64| !d.is_nan() || unsigned.len() == text.len());
    }
    text.parse().ok().filter(|d: &f64| d.is_finite())
}

fn to_duration<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    let nanos = val.as_str().and_then(|text| duration::parse(text).ok());
    nanos.map(Val::Duration).ok_or_else(|| conversion_error(val, "google.protobuf.Duration"))
}

fn to_int<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    let int = match val {
        Val::Double(d) => {
            // The bounds are exclusive, because doubles near them are not exact.
            let in_range = *d > i64::MIN as f64 && *d < i64::MAX as f64;
            in_range.then_some(*d as i64).ok_or_else(|| EvalError::new("integer overflow"))?
        }
        Val::Uint(n) => i64::try_from(*n).map_err(|_| EvalError::new("integer overflow"))?,
        Val::Duration(nanos) => *nanos,
        Val::Timestamp(at) => at.secs,
        Val::String(text) => text.parse().map_err(|_| conversion_error(val, "int"))?,
        _ => return Err(conversion_error(val, "int")),
    };
    Ok(Val::Int(int))
}

fn to_uint<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let overflow = || EvalError::new("unsigned integer overflow");
    let val = first_arg(args)?;
    let uint = match val {
        Val::Double(d) => {
            let in_range = *d >= 0.0 && *d < 2f64.powi(64);
            in_range.then_some(*d as u64).ok_or_else(overflow)?
        }
        Val::Int(n) => u64::try_from(*n).map_err(|_| overflow())?,
        // Go does not accept a sign here.
        Val::String(text) if !text.starts_with('+') => {
            text.parse().map_err(|_| conversion_error(val, "uint"))?
        }
        _ => return Err(conversion_error(val, "uint")),
    };
    Ok(Val::Uint(uint))
}

fn to_string<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let val = first_arg(args)?;
    let text = match val {
        Val::Bool(b) => b.to_string(),
        Val::Int(n) => n.to_string(),
        Val::Uint(n) => n.to_string(),
        Val::Double(d) => format_double(*d),
        Val::Bytes(bytes) => std::str::from_utf8(bytes)
            .map_err(|_| EvalError::new("invalid UTF-8 in bytes, cannot convert to string"))?
            .to_owned(),
        Val::Duration(nanos) => format_duration(*nanos),
        Val::Timestamp(at) => format_timestamp(*at),
        _ => return Err(unsupported_operand("string")),
    };
    Ok(Val::string(text))
}

fn to_timestamp<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let overflow = || EvalError::new("timestamp overflow");
    let val = first_arg(args)?;
    let time = match val {
        Val::Int(secs) if (MIN_SECS..=MAX_SECS).contains(secs) => {
            Timestamp { secs: *secs, nanos: 0, offset_secs: 0 }
        }
        Val::Int(_) => return Err(overflow()),
        Val::String(text) => parse_timestamp(text)
            .ok_or_else(|| conversion_error(val, "google.protobuf.Timestamp"))?
            .ok_or_else(overflow)?,
        _ => return Err(conversion_error(val, "google.protobuf.Timestamp")),
    };
    Ok(Val::Timestamp(time))
}
