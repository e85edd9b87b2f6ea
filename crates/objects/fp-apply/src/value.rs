//! Compares and formats values like structured-merge-diff. An integer is converted to a float when
//! it is compared with one.

use std::cmp::Ordering;
use std::fmt::{self, Write};

use fp_object::{Object, Value};
use serde_json::Number;

/// Orders two values. Different types sort as numbers, strings, booleans, lists, maps and then
/// null.
pub fn compare(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => compare_numbers(a, b),
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::Array(a), Value::Array(b)) => {
            let items = a.iter().zip(b).map(|(a, b)| compare(a, b));
            first_difference(items).unwrap_or_else(|| a.len().cmp(&b.len()))
        }
        (Value::Object(a), Value::Object(b)) => compare_maps(a, b),
        _ => rank(a).cmp(&rank(b)),
    }
}

fn rank(value: &Value) -> u8 {
    match value {
        Value::Number(_) => 0,
        Value::String(_) => 1,
        Value::Bool(_) => 2,
        Value::Array(_) => 3,
        Value::Object(_) => 4,
        Value::Null => 5,
    }
}

fn first_difference(mut all: impl Iterator<Item = Ordering>) -> Option<Ordering> {
    all.find(|order| order.is_ne())
}

fn compare_numbers(a: &Number, b: &Number) -> Ordering {
    match (a.as_i64(), b.as_i64()) {
        (Some(a), Some(b)) => a.cmp(&b),
        _ => {
            let float = |n: &Number| n.as_f64().unwrap_or_default();
            float(a).partial_cmp(&float(b)).unwrap_or(Ordering::Equal)
        }
    }
}

/// Compares two maps lexicographically, as sorted lists of key-value pairs.
fn compare_maps(a: &Object, b: &Object) -> Ordering {
    for ((key_a, a), (key_b, b)) in a.iter().zip(b) {
        match key_a.cmp(key_b) {
            Ordering::Equal => {}
            order => return order,
        }
        match compare(a, b) {
            Ordering::Equal => {}
            order => return order,
        }
    }
    a.len().cmp(&b.len())
}

pub fn equal(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => compare_numbers(a, b).is_eq(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| equal(a, b))
        }
        (Value::Object(a), Value::Object(b)) => equal_maps(a, b),
        _ => a == b,
    }
}

pub fn equal_maps(a: &Object, b: &Object) -> bool {
    let members = a.iter().zip(b);
    a.len() == b.len() && members.into_iter().all(|((j, a), (k, b))| j == k && equal(a, b))
}

/// Formats a value for paths and error messages (`value.ToString`).
pub struct DisplayValue<'a>(pub &'a Value);

impl fmt::Display for DisplayValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Null => f.write_str("null"),
            Value::Bool(b) => write!(f, "{b}"),
            Value::Number(n) => f.write_str(&format_number(n)),
            Value::String(text) => f.write_str(&fp_go::quote(text)),
            Value::Array(items) => {
                f.write_char('[')?;
                for (i, item) in items.iter().enumerate() {
                    let comma = if i > 0 { "," } else { "" };
                    write!(f, "{comma}{}", DisplayValue(item))?;
                }
                f.write_char(']')
            }
            Value::Object(map) => {
                map.iter().try_for_each(|(key, value)| write!(f, "{key}={}", DisplayValue(value)))
            }
        }
    }
}

fn format_number(n: &Number) -> String {
    match (n.as_i64(), n.as_f64()) {
        (None, Some(float)) => fp_go::display_float(float),
        _ => n.to_string(),
    }
}

/// Formats a value like Go's `%v`.
pub struct GoValue<'a>(pub &'a Value);

impl fmt::Display for GoValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Null => f.write_str("<nil>"),
            Value::String(text) => f.write_str(text),
            Value::Array(items) => {
                f.write_char('[')?;
                for (i, item) in items.iter().enumerate() {
                    let space = if i > 0 { " " } else { "" };
                    write!(f, "{space}{}", GoValue(item))?;
                }
                f.write_char(']')
            }
            Value::Object(map) => {
                f.write_str("map[")?;
                for (i, (key, value)) in map.iter().enumerate() {
                    let space = if i > 0 { " " } else { "" };
                    write!(f, "{space}{key}:{}", GoValue(value))?;
                }
                f.write_char(']')
            }
            other => DisplayValue(other).fmt(f),
        }
    }
}

/// Formats a value like Go's `%#v`.
pub struct GoSyntax<'a>(pub &'a Value);

impl fmt::Display for GoSyntax<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Null => f.write_str("interface {}(nil)"),
            Value::Array(items) => {
                f.write_str("[]interface {}{")?;
                for (i, item) in items.iter().enumerate() {
                    let comma = if i > 0 { ", " } else { "" };
                    write!(f, "{comma}{}", GoSyntax(item))?;
                }
                f.write_char('}')
            }
            Value::Object(map) => {
                f.write_str("map[string]interface {}{")?;
                for (i, (key, value)) in map.iter().enumerate() {
                    let comma = if i > 0 { ", " } else { "" };
                    write!(f, "{comma}{}:{}", fp_go::quote(key), GoSyntax(value))?;
                }
                f.write_char('}')
            }
            other => DisplayValue(other).fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn order_is_total_over_kinds() {
        let ascending = [
            json!(-1),
            json!(0.5),
            json!(1),
            json!("a"),
            json!("b"),
            json!(false),
            json!(true),
            json!([]),
            json!([1]),
            json!([2]),
            json!({}),
            json!({"a": 1}),
            json!({"a": 2}),
            json!({"b": 0}),
            json!(null),
        ];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(compare(a, b), i.cmp(&j), "{a} and {b}");
                assert_eq!(equal(a, b), i == j, "{a} and {b}");
            }
        }
        assert!(equal(&json!({"a": [1]}), &json!({"a": [1.0]})));
        assert!(!equal(&json!(9007199254740993_i64), &json!(9007199254740992_i64)));
    }

    #[test]
    fn formatting_matches_go() {
        let value = json!({"a": [1, 2.5, null], "b": {"c": "x y"}, "d": true, "e": 1000000.0});
        assert_eq!(GoValue(&value).to_string(), "map[a:[1 2.5 <nil>] b:map[c:x y] d:true e:1e+06]");
        assert_eq!(
            GoSyntax(&value).to_string(),
            r#"map[string]interface {}{"a":[]interface {}{1, 2.5, interface {}(nil)}, "b":map[string]interface {}{"c":"x y"}, "d":true, "e":1e+06}"#
        );
        assert_eq!(DisplayValue(&json!(["a", 1, null])).to_string(), r#"["a",1,null]"#);
    }
}
