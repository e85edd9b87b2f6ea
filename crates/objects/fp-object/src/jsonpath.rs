//! The subset of Kubernetes' JSONPath (`client-go/util/jsonpath`) used by printer columns and
//! selectable fields.
//!
//! A path is a single expression without braces: `.spec.x`, `.a\.b`, `['a.b']`, `[0]`, `[*]`,
//! `[1:3]`, `['a','b']`, `..x` or `[?(@.type=="Ready")].status`. Missing keys and evaluation errors
//! both produce an empty result.

mod eval;
mod parse;

use fp_go::Budget;

pub use self::parse::Error;
use self::parse::PathStep;
use crate::{Value, json};

/// A compiled path. Compile once, evaluate often.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    steps: Vec<PathStep>,
}

impl JsonPath {
    /// Compiles an expression as written in a CRD, without `{}`. A leading `$` is allowed.
    pub fn compile(text: &str) -> Result<Self, Error> {
        parse::steps(text).map(|steps| Self { steps })
    }

    /// Returns all matching values in order, or none if the budget runs out.
    pub fn eval<'a>(&'a self, value: &'a Value, budget: &Budget) -> Vec<&'a Value> {
        eval::apply_steps(vec![value], &self.steps, budget).unwrap_or_default()
    }

    /// Returns the first matching value, which is the one that a printer column shows.
    pub fn first<'a>(&'a self, value: &'a Value, budget: &Budget) -> Option<&'a Value> {
        self.eval(value, budget).into_iter().next()
    }
}

/// Formats a value for a `string` column, like `PrintResults`.
pub fn print(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "<no value>".into(),
        Value::Number(number) => match number.as_f64() {
            Some(float) if number.is_f64() => fp_go::display_float(float),
            _ => number.to_string(),
        },
        other => json::to_go_string(other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_values() {
        let object = json!({
            "spec": {"replicas": 3, "a.b": "dot", "list": [10, 20, 30], "none": null, "f": 1.5},
            "status": {"conditions": [
                {"type": "Ready", "status": "True", "n": 1},
                {"type": "Synced", "status": "False", "n": 2, "reason": "x)y"},
            ]},
        });
        for (path, want) in [
            (".spec.replicas", "3"),
            ("$.spec.replicas", "3"),
            (".spec.missing.deeper", ""),
            (r".spec.a\.b", "dot"),
            (".spec['a.b']", ""),
            (r".spec['a\.b']", "dot"),
            (".spec.list[0]", "10"),
            (".spec.list[-1]", "30"),
            (".spec.list[3]", ""),
            (".spec.list[]", "10"),
            (".spec.list[*]", "10 20 30"),
            (".spec.list[1:]", "20 30"),
            (".spec.list[:2]", "10 20"),
            (".spec.list[0:3:2]", "10 30"),
            (".spec.list[0,2]", "10 30"),
            (".spec['replicas','f']", "3 1.5"),
            (".spec.none", "<no value>"),
            (".spec.none.x", ""),
            (".spec.list.x", ""),
            (".spec.replicas[0]", ""),
            (".status.conditions[?(@.type==\"Ready\")].status", "True"),
            (".status.conditions[?(@.type=='Synced')].status", "False"),
            (".status.conditions[?(@.type!='Synced')].status", "True"),
            (".status.conditions[?(@.n>1)].type", "Synced"),
            (".status.conditions[?(@.n<=1)].type", "Ready"),
            (".status.conditions[?(@.n==1.0)].type", ""),
            (".status.conditions[?(@.reason)].type", "Synced"),
            (".status.conditions[?(@.reason==\"x)y\")].type", "Synced"),
            (".status.conditions[?(@.type==\"None\")].status", ""),
            (".status.conditions[*].type", "Ready Synced"),
            (".status..type", "Ready Synced"),
            (".spec.*", "dot 1.5 [10,20,30] <no value> 3"),
            (".", "{\"spec\":"),
        ] {
            let compiled = JsonPath::compile(path).expect(path);
            let got: Vec<String> =
                compiled.eval(&object, &Budget::default()).into_iter().map(print).collect();
            let got = got.join(" ");
            assert!(if path == "." { got.starts_with(want) } else { got == want }, "{path}: {got}");
        }
    }

    #[test]
    fn rejects_invalid_paths() {
        for (path, want) in [
            (".a[", "unterminated array"),
            (".a[x]", "invalid array index x"),
            (".a[?(@.b", "unterminated filter"),
            (".a[?(@.b)", "unclosed array expect ]"),
            (".a[?(@.b=~1)]", "unrecognized filter operator ="),
            (".a[?(@.b=<1)]", "unrecognized filter operator =<"),
            (".a....b", "invalid multiple recursive descent"),
            (".a}", "unrecognized character in action: U+007D '}'"),
            ("foo", "unrecognized identifier foo"),
            ("!", "unrecognized character in action: U+0021 '!'"),
            (".a\n", "unclosed action"),
        ] {
            assert_eq!(JsonPath::compile(path).map_err(|e| e.0), Err(want.to_owned()), "{path}");
        }
    }

    #[test]
    fn results_are_bounded() {
        let mut value = json!({});
        for _ in 0..100 {
            value = json!({"a": value, "b": [1, 2]});
        }
        let path = JsonPath::compile("..a..a..a..a").expect("compiles");
        assert!(path.eval(&value, &Budget::default()).is_empty());
    }
}
