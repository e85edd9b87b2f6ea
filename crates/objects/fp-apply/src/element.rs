//! The elements of a field path. An element is a field name, or selects a list item by its keys,
//! value or index.

use std::cmp::Ordering;
use std::fmt;

use fp_object::{Value, json};
use serde_json::Number;

use crate::value::{self, DisplayValue};

/// Integers up to this value are exact as floats. We parse them as floats in paths because Go does,
/// which affects how error messages print them.
const EXACT_FLOAT_MAX: u64 = 1 << 53;

#[derive(Clone, Debug)]
pub enum Element {
    Field(Box<str>),
    /// The key fields of a list item, sorted by name.
    Key(Box<[(Box<str>, Value)]>),
    Value(Box<Value>),
    Index(i64),
}

/// An invalid path element.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("key must be 2 characters long:")]
    Short,
    #[error("missing colon: {0}")]
    NoColon(String),
    #[error("{0}")]
    Json(#[from] json::Error),
    #[error("strconv.Atoi: parsing {0:?}: invalid syntax")]
    Index(String),
    #[error("expect {{ or n, but found {0:?}")]
    Key(String),
}

impl Element {
    pub fn field(name: &str) -> Self {
        Self::Field(name.into())
    }

    /// Parses `f:name`, `k:{...}`, `v:...` or `i:n`. Returns `None` for an unknown prefix, which
    /// callers skip.
    pub fn parse(text: &str) -> Result<Option<Self>, Error> {
        let bytes = text.as_bytes();
        let (Some(kind), Some(colon)) = (bytes.first(), bytes.get(1)) else {
            return Err(Error::Short);
        };
        if *colon != b':' {
            return Err(Error::NoColon(text.into()));
        }
        let rest = &text[2..];
        Ok(Some(match kind {
            b'f' => Self::Field(rest.into()),
            b'v' => Self::Value(Box::new(int_to_float(json::decode_value(rest.as_bytes())?.0))),
            b'k' => match json::decode_value(rest.as_bytes())?.0 {
                Value::Object(map) => {
                    Self::Key(map.into_iter().map(|(k, v)| (k.into(), int_to_float(v))).collect())
                }
                Value::Null => Self::Key(Box::default()),
                _ => return Err(Error::Key(rest.into())),
            },
            b'i' => Self::Index(rest.parse().map_err(|_| Error::Index(rest.into()))?),
            _ => return Ok(None),
        }))
    }

    /// Serializes the element. This is the inverse of [`parse`](Self::parse).
    pub fn to_key(&self) -> String {
        match self {
            Self::Field(name) => {
                let mut out = String::with_capacity(name.len() + 2);
                out.push_str("f:");
                out.push_str(name);
                out
            }
            Self::Value(value) => format!("v:{}", json::to_go_string(value)),
            Self::Index(index) => format!("i:{index}"),
            Self::Key(fields) => {
                let mut out = String::from("k:{");
                for (i, (name, value)) in fields.iter().enumerate() {
                    if i > 0 {
                        out.push(',');
                    }
                    out.push_str(&json::to_string(name));
                    out.push(':');
                    out.push_str(&json::to_go_string(value));
                }
                out.push('}');
                out
            }
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Field(_) => 0,
            Self::Key(_) => 1,
            Self::Value(_) => 2,
            Self::Index(_) => 3,
        }
    }
}

fn int_to_float(value: Value) -> Value {
    match value.as_i64() {
        Some(int) if int.unsigned_abs() <= EXACT_FLOAT_MAX => {
            Number::from_f64(int as f64).map_or(value, Value::Number)
        }
        _ => value,
    }
}

impl Ord for Element {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Field(a), Self::Field(b)) => a.cmp(b),
            (Self::Key(a), Self::Key(b)) => {
                for ((name_a, a), (name_b, b)) in a.iter().zip(b) {
                    let order = name_a.cmp(name_b).then_with(|| value::compare(a, b));
                    if order.is_ne() {
                        return order;
                    }
                }
                a.len().cmp(&b.len())
            }
            (Self::Value(a), Self::Value(b)) => value::compare(a, b),
            (Self::Index(a), Self::Index(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Element {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Element {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Element {}

/// Formats the element as `.name`, `[name="x"]`, `[="x"]` or `[3]`.
impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => write!(f, ".{name}"),
            Self::Value(value) => write!(f, "[={}]", DisplayValue(value)),
            Self::Index(index) => write!(f, "[{index}]"),
            Self::Key(fields) => {
                f.write_str("[")?;
                for (i, (name, value)) in fields.iter().enumerate() {
                    let comma = if i > 0 { "," } else { "" };
                    write!(f, "{comma}{name}={}", DisplayValue(value))?;
                }
                f.write_str("]")
            }
        }
    }
}

/// Formats a path for error messages.
pub struct Path<'a>(pub &'a [Element]);

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|element| element.fmt(f))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_displays_elements() {
        for (text, displayed) in [
            ("f:name", ".name"),
            ("f:", "."),
            ("f:a:b", ".a:b"),
            (r#"k:{"name":"a<"}"#, r#"[name="a<"]"#),
            (r#"k:{"port":80,"protocol":"TCP"}"#, r#"[port=80,protocol="TCP"]"#),
            (r#"k:{"port":1000000}"#, "[port=1e+06]"),
            (r#"v:"x""#, r#"[="x"]"#),
            ("v:1.5", "[=1.5]"),
            ("v:9007199254740993", "[=9007199254740993]"),
            ("v:true", "[=true]"),
            ("i:3", "[3]"),
        ] {
            let element = Element::parse(text).unwrap().unwrap();
            assert_eq!(element.to_key(), text.replace('<', "\\u003c"));
            assert_eq!(element.to_string(), displayed);
        }
    }

    #[test]
    fn rejects_invalid_and_skips_unknown_elements() {
        for (text, want) in [
            ("f", "key must be 2 characters long:"),
            ("name", "missing colon: name"),
            ("i:x", "strconv.Atoi: parsing \"x\": invalid syntax"),
            ("k:[]", "expect { or n, but found \"[]\""),
            ("v:", "unexpected end of JSON input"),
        ] {
            assert_eq!(Element::parse(text).unwrap_err().to_string(), want);
        }
        assert_eq!(Element::parse("x:y"), Ok(None));
    }
}
