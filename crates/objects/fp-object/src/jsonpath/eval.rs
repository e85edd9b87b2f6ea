//! Evaluates JSONPath steps.

use std::cmp::Ordering;

use fp_go::Budget;

use super::parse::{Comparison, Filter, PathStep, Slice};
use crate::Value;

/// The maximum number of values that one step may yield. Repeated `..` can match each value many
/// times.
const RESULTS_MAX: usize = 10_000;

/// Applies the steps in order. Returns `None` if a limit is exceeded or Go would return an error.
pub(super) fn apply_steps<'a>(
    mut values: Vec<&'a Value>,
    steps: &'a [PathStep],
    budget: &Budget,
) -> Option<Vec<&'a Value>> {
    for step in steps {
        budget.charge(1 + values.len() as u64).ok()?;
        values = apply_step(&values, step, budget)?;
        if values.len() > RESULTS_MAX {
            return None;
        }
    }
    Some(values)
}

fn apply_step<'a>(
    values: &[&'a Value],
    step: &'a PathStep,
    budget: &Budget,
) -> Option<Vec<&'a Value>> {
    let mut out = Vec::new();
    match step {
        PathStep::Field(name) => out.extend(values.iter().filter_map(|v| v.get(name))),
        PathStep::Wildcard => values.iter().for_each(|v| out.extend(children(v))),
        PathStep::Descend => {
            for value in values {
                descend(value, &mut out, budget)?;
            }
        }
        PathStep::Slice(slice) => {
            for value in values.iter().filter(|v| !v.is_null()) {
                out.extend(slice.select(value.as_array()?)?);
            }
        }
        PathStep::Union(items) => {
            for item in items {
                out.extend(apply_steps(values.to_vec(), item, budget)?);
            }
        }
        PathStep::Filter(filter) => {
            for value in values {
                for item in value.as_array()? {
                    if filter.passes(item, budget)? {
                        out.push(item);
                    }
                }
            }
        }
        PathStep::Literal(value) => out.extend(values.iter().map(|_| value)),
    }
    Some(out)
}

fn children(value: &Value) -> Vec<&Value> {
    match value {
        Value::Object(map) => map.values().collect(),
        Value::Array(items) => items.iter().collect(),
        _ => Vec::new(),
    }
}

/// Collects all non-empty containers in `value`, including itself, in pre-order.
fn descend<'a>(value: &'a Value, out: &mut Vec<&'a Value>, budget: &Budget) -> Option<()> {
    let children = children(value);
    budget.charge(1 + children.len() as u64).ok()?;
    if children.is_empty() {
        return Some(());
    }
    out.push(value);
    if out.len() > RESULTS_MAX {
        return None;
    }
    children.into_iter().try_for_each(|child| descend(child, out, budget))
}

impl Slice {
    fn select<'a>(&self, items: &'a [Value]) -> Option<Vec<&'a Value>> {
        let len = i64::try_from(items.len()).ok()?;
        let from_end = |at: i64| if at < 0 { at.saturating_add(len) } else { at };
        let from = from_end(self.from.unwrap_or(0));
        let to =
            if self.is_single { from.checked_add(1)? } else { from_end(self.to.unwrap_or(len)) };
        if from == to {
            return Some(Vec::new());
        }
        if from < 0 || from >= len || to > len || to < from {
            return None;
        }
        let step = usize::try_from(self.step.unwrap_or(1)).ok().filter(|s| *s > 0)?;
        let range = usize::try_from(from).ok()?..usize::try_from(to).ok()?;
        Some(items[range].iter().step_by(step).collect())
    }
}

impl Filter {
    fn passes(&self, item: &Value, budget: &Budget) -> Option<bool> {
        let lefts = apply_steps(vec![item], &self.left, budget);
        let Some((comparison, right)) = &self.comparison else {
            return Some(lefts.is_some_and(|l| !l.is_empty()));
        };
        match (lefts?.as_slice(), apply_steps(vec![item], right, budget)?.as_slice()) {
            ([], _) | (_, []) => Some(false),
            ([left], [right]) => compare(left, right, *comparison),
            _ => None,
        }
    }
}

/// Compares two values of the same type. Returns `None` if Go cannot compare them.
fn compare(left: &Value, right: &Value, comparison: Comparison) -> Option<bool> {
    let order = match (left, right) {
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Number(a), Value::Number(b)) if a.is_f64() == b.is_f64() => {
            match (a.as_i64(), b.as_i64()) {
                (Some(a), Some(b)) => a.cmp(&b),
                _ => a.as_f64()?.partial_cmp(&b.as_f64()?)?,
            }
        }
        (Value::Bool(a), Value::Bool(b))
            if matches!(comparison, Comparison::Equal | Comparison::NotEqual) =>
        {
            a.cmp(b)
        }
        _ => return None,
    };
    Some(match comparison {
        Comparison::Less => order == Ordering::Less,
        Comparison::LessEqual => order != Ordering::Greater,
        Comparison::Equal => order == Ordering::Equal,
        Comparison::NotEqual => order != Ordering::Equal,
        Comparison::GreaterEqual => order != Ordering::Less,
        Comparison::Greater => order == Ordering::Greater,
    })
}
