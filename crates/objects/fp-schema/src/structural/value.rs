//! Borrowed JSON values and numbers, compared as Go compares them.

use fp_object::{Object, Value};

/// A JSON value that may be a bare object.
#[derive(Clone, Copy)]
pub enum ValueRef<'a> {
    Value(&'a Value),
    Object(&'a Object),
}

impl<'a> ValueRef<'a> {
    pub(super) fn object(self) -> Option<&'a Object> {
        match self {
            Self::Value(value) => value.as_object(),
            Self::Object(object) => Some(object),
        }
    }

    pub(super) fn to_value(self) -> Value {
        match self {
            Self::Value(value) => value.clone(),
            Self::Object(object) => Value::Object(object.clone()),
        }
    }
}

/// A number as Kubernetes' decoder makes it: an int64, or else a float.
#[derive(Clone, Copy)]
pub enum Number {
    Int(i64),
    Float(f64),
}

impl Number {
    pub fn of(value: &Value) -> Option<Self> {
        match value.as_i64() {
            Some(n) => Some(Self::Int(n)),
            None => value.as_f64().map(Self::Float),
        }
    }

    pub(crate) fn as_f64(self) -> f64 {
        match self {
            Self::Int(n) => n as f64,
            Self::Float(f) => f,
        }
    }
}

/// Equal, numbers by value.
pub fn same(a: &Value, b: &Value) -> bool {
    match (Number::of(a), Number::of(b)) {
        (Some(Number::Int(a)), Some(Number::Int(b))) => a == b,
        (Some(a), Some(b)) => a.as_f64() == b.as_f64(),
        _ => a == b,
    }
}

/// go-openapi's `IsFloat64AJSONInteger`: whole within JavaScript's safe range.
pub fn is_json_integer(f: f64) -> bool {
    const MAX: f64 = ((1_i64 << 53) - 1) as f64;
    const EPSILON: f64 = 1e-9;
    if !f.is_finite() || f.abs() > MAX {
        return false;
    }
    let rounded = f.round();
    f == rounded || (rounded != 0.0 && (f - rounded).abs() < EPSILON * rounded.abs())
}
