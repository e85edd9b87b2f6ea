//! Limits on the estimated cost of CEL rules
//! (`apiextensions/validation/{validation,cel_validation}.go`).

use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

/// The maximum cost of one rule, summed over all its evaluations for one object.
pub const PER_EXPRESSION_MAX: u64 = 10_000_000;
/// The maximum total cost of all rules in a schema.
const PER_SCHEMA_MAX: u64 = 100_000_000;
/// The number of most expensive rules to report when the total is exceeded.
const REPORTED_RULES_MAX: usize = 4;

/// The maximum number of times a schema node can occur in one object. `None` if the enclosing
/// schemas set no bound.
#[derive(Clone, Copy)]
pub struct Cardinality(Option<u64>);

impl Default for Cardinality {
    fn default() -> Self {
        Self(Some(1))
    }
}

impl Cardinality {
    /// Returns the cardinality of the children of `schema`, where `self` is the cardinality of
    /// `schema`.
    pub fn for_children(self, schema: &Object) -> Self {
        let limit = |key: &str| {
            let n = schema.get(key).and_then(Value::as_i64)?;
            Some(u64::try_from(n).unwrap_or(0))
        };
        let per_parent = match schema.get("type").and_then(Value::as_str) {
            Some("object") if schema.get("additionalProperties").is_some_and(|a| !a.is_null()) => {
                limit("maxProperties")
            }
            Some("array") => limit("maxItems"),
            _ => Some(1),
        };
        Self(self.0.zip(per_parent).map(|(n, per_parent)| n.saturating_mul(per_parent)))
    }

    /// Returns the bound, falling back to `by_size`, the number of times the value fits in a
    /// request.
    pub fn bound_or(self, by_size: u64) -> u64 {
        self.0.unwrap_or(by_size)
    }
}

/// The accumulated cost of all rules in a schema.
#[derive(Default)]
pub struct TotalCost {
    sum: u64,
    /// The costs and paths of the most expensive rules, in descending order.
    most_expensive: Vec<(u64, String)>,
}

impl TotalCost {
    pub fn add(&mut self, path: &Path<'_>, cost: u64) {
        self.sum = self.sum.saturating_add(cost);
        if cost < PER_SCHEMA_MAX / 100 {
            return;
        }
        let index = self.most_expensive.partition_point(|(existing, _)| *existing >= cost);
        if index < REPORTED_RULES_MAX {
            self.most_expensive.insert(index, (cost, path.to_string()));
            self.most_expensive.truncate(REPORTED_RULES_MAX);
        }
    }

    pub fn errors(&self, path: &Path<'_>) -> Vec<FieldError> {
        if self.sum <= PER_SCHEMA_MAX {
            return Vec::new();
        }
        let detail = "contributed to estimated rule cost total exceeding cost limit for entire \
                   OpenAPIv3 schema";
        let rule_errors =
            self.most_expensive.iter().map(|(_, path)| FieldError::forbidden(path, detail));
        let name = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        let total_error =
            FieldError::forbidden(path, exceeded_message(name, self.sum, PER_SCHEMA_MAX));
        rule_errors.chain([total_error]).collect()
    }
}

pub fn exceeded_message(name: &str, cost: u64, max: u64) -> String {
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

/// Formats a rule like the JSON encoding of Go's internal type.
pub fn format_rule(rule: &Value) -> String {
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
