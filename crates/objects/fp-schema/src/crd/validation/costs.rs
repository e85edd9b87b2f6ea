//! What rules may cost by estimate (`apiextensions/validation/{validation,cel_validation}.go`).

use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

/// Of one rule, run as often as one object can make it run.
pub const PER_EXPRESSION_MAX: u64 = 10_000_000;
/// Of all rules of a schema.
const PER_SCHEMA_MAX: u64 = 100_000_000;
/// How many of the rules that cost most are named.
const NAMED_MAX: usize = 4;

/// How often the data of a schema can be in one object, if the schemas around it say.
#[derive(Clone, Copy)]
pub struct Cardinality(Option<u64>);

impl Default for Cardinality {
    fn default() -> Self {
        Self(Some(1))
    }
}

impl Cardinality {
    /// Of a schema directly inside one that occurs so often.
    pub fn inside(self, schema: &Object) -> Self {
        let limit = |key: &str| {
            let n = schema.get(key).and_then(Value::as_i64)?;
            Some(u64::try_from(n).unwrap_or(0))
        };
        let each = match schema.get("type").and_then(Value::as_str) {
            Some("object") if schema.get("additionalProperties").is_some_and(|a| !a.is_null()) => {
                limit("maxProperties")
            }
            Some("array") => limit("maxItems"),
            _ => Some(1),
        };
        Self(self.0.zip(each).map(|(n, each)| n.saturating_mul(each)))
    }

    /// `by_size` is how often the data fits into a request.
    pub fn times(self, by_size: u64) -> u64 {
        self.0.unwrap_or(by_size)
    }
}

/// The costs of all rules together.
#[derive(Default)]
pub struct Total {
    sum: u64,
    /// Most expensive first.
    most: Vec<(u64, String)>,
}

impl Total {
    pub fn add(&mut self, path: &Path<'_>, cost: u64) {
        self.sum = self.sum.saturating_add(cost);
        if cost < PER_SCHEMA_MAX / 100 {
            return;
        }
        let at = self.most.partition_point(|(known, _)| *known >= cost);
        if at < NAMED_MAX {
            self.most.insert(at, (cost, path.to_string()));
            self.most.truncate(NAMED_MAX);
        }
    }

    pub fn errors(&self, path: &Path<'_>) -> Vec<FieldError> {
        if self.sum <= PER_SCHEMA_MAX {
            return Vec::new();
        }
        let why = "contributed to estimated rule cost total exceeding cost limit for entire \
                   OpenAPIv3 schema";
        let named = self.most.iter().map(|(_, path)| FieldError::forbidden(path, why));
        let name = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        let all = FieldError::forbidden(path, exceeded(name, self.sum, PER_SCHEMA_MAX));
        named.chain([all]).collect()
    }
}

pub fn exceeded(name: &str, cost: u64, max: u64) -> String {
    let factor = cost as f64 / max as f64;
    let factor = if factor > 100.0 {
        "more than 100x".to_owned()
    } else if factor < 1.5 {
        format!("{factor:.6}x")
    } else {
        format!("{factor:.1}x")
    };
    format!(
        "{name} exceeds budget by factor of {factor} (try simplifying the rule, or adding maxItems, \
         maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )
}

/// A rule as Go's internal type prints it.
pub fn show_rule(rule: &Value) -> String {
    let text = |key: &str| fp_object::json::to_go_string(&rule[key].as_str().unwrap_or(""));
    let other = |key: &str| fp_object::json::to_go_string(&rule[key]);
    format!(
        "{{\"Rule\":{},\"Message\":{},\"MessageExpression\":{},\"Reason\":{},\"FieldPath\":{},\
         \"OptionalOldSelf\":{}}}",
        text("rule"),
        text("message"),
        text("messageExpression"),
        other("reason"),
        text("fieldPath"),
        other("optionalOldSelf")
    )
}
