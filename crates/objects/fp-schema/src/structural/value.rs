//! Borrowed JSON values and numbers, compared as Go compares them.

use fp_object::{Object, Value};

/// A reference to either a JSON value or a root object.
#[derive(Clone, Copy)]
pub enum ValueRef<'a> {
    Value(&'a Value),
    Object(&'a Object),
}

impl<'a> ValueRef<'a> {
    pub(super) fn as_object(self) -> Option<&'a Object> {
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

/// A number as Kubernetes decodes it: an `int64` if possible and a float otherwise.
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

/// Returns whether two values are equal, comparing integers and floats numerically.
pub fn values_equal(a: &Value, b: &Value) -> bool {
    match (Number::of(a), Number::of(b)) {
        (Some(Number::Int(a)), Some(Number::Int(b))) => a == b,
        (Some(a), Some(b)) => a.as_f64() == b.as_f64(),
        _ => a == b,
    }
}

/// Returns whether `f` is an integer within JavaScript's safe range (go-openapi's
/// `IsFloat64AJSONInteger`).
pub fn is_json_integer(f: f64) -> bool {
    const MAX: f64 = ((1_i64 << 53) - 1) as f64;
    const EPSILON: f64 = 1e-9;
    if !f.is_finite() || f.abs() > MAX {
        return false;
    }
    let rounded = f.round();
    f == rounded || (rounded != 0.0 && (f - rounded).abs() < EPSILON * rounded.abs())
}
