//! Charges the real work of a step to the request's budget.
//!
//! Kubernetes' cost model counts one for concatenating two lists, and ignores the items of values
//! that it compares or formats. It counts nothing for constants, or for the length of a key. A
//! short expression can therefore double a value again and again, or run for minutes.
//! This budget is separate, so that the reported cost still matches cel-go's.

use fp_go::{Budget, BudgetExhausted};
use fp_object::{Object, Value};

use crate::error::EvalError;
use crate::value::{List, Map, Str, Val, take_parsed_bytes};

/// Computed values may be nested this deeply.
const DEPTH_MAX: usize = 500;
/// The rate for a new string, and for a string within a list or map, which may be copied.
const COPIED_BYTES_PER_STEP: usize = 4;
/// The cost of the call covers a new string up to this size.
const SHORT_BYTES: usize = 64;
const SCANNED_BYTES_PER_STEP: usize = 128;
const KEY_BYTES_PER_STEP: usize = 32;
const PARSED_BYTES_PER_STEP: usize = 2;
const STEPS_PER_NEW_ITEM: usize = 8;
const STEPS_PER_NEW_ENTRY: usize = 32;
/// The functions that neither look at the items of their arguments nor build a list.
const SHALLOW: [&str; 9] = [
    "size",
    "dyn",
    "type",
    "first",
    "last",
    "value",
    "hasValue",
    "optional.of",
    "optional.ofNonZeroValue",
];

type Charged = Result<(), BudgetExhausted>;

/// Charges for a node of the expression, including the text that it has parsed and its error.
pub fn after_node(budget: &Budget, result: &Result<Val<'_>, EvalError>) -> Charged {
    let error_bytes = match result {
        Err(EvalError::Value(text)) => text.len(),
        _ => 0,
    };
    let parsed_bytes = take_parsed_bytes();
    budget.charge(
        (1 + parsed_bytes / PARSED_BYTES_PER_STEP + error_bytes / COPIED_BYTES_PER_STEP) as u64,
    )
}

/// Charges for the memory of a list or map literal.
pub fn before_literal(budget: &Budget, n_items: usize) -> Charged {
    budget.charge((STEPS_PER_NEW_ITEM * n_items) as u64)
}

/// Charges for hashing a key, or for comparing it with other keys.
pub fn before_lookup(budget: &Budget, key: &Val<'_>) -> Charged {
    match key {
        Val::String(text) => budget.charge((text.len() / KEY_BYTES_PER_STEP) as u64),
        Val::Bytes(_) | Val::List(_) | Val::Map(_) | Val::Optional(_) | Val::Unknown(_) => {
            Walk { budget, n_passes: 1 }.value(key, 0)
        }
        _ => Ok(()),
    }
}

/// Charges for reading the arguments of a function.
pub fn before_call(budget: &Budget, function: &str, args: &[Val<'_>]) -> Charged {
    let n_passes = |arg: &Val<'_>| match (function, arg, args.last()) {
        ("@in", Val::Map(_), Some(Val::Map(_))) => 0,
        ("distinct" | "sets.contains" | "sets.equivalent" | "sets.intersects", ..) => {
            // Each item is compared with all items of the other list.
            let other = if std::ptr::eq(arg, &args[0]) { &args[args.len() - 1] } else { &args[0] };
            other.actual_size().div_ceil(2)
        }
        _ => u64::from(!SHALLOW.contains(&function)),
    };
    args.iter().try_for_each(|arg| match arg {
        Val::String(text) => budget.charge((text.len() / SCANNED_BYTES_PER_STEP) as u64),
        Val::Bytes(bytes) => budget.charge((bytes.len() / SCANNED_BYTES_PER_STEP) as u64),
        Val::List(_) | Val::Map(_) | Val::Optional(_) => match n_passes(arg) {
            0 => Ok(()),
            n_passes => Walk { budget, n_passes }.value(arg, 0),
        },
        _ => Ok(()),
    })
}

/// Charges for the memory of a value that a function has built.
pub fn after_call(budget: &Budget, function: &str, result: &Val<'_>) -> Charged {
    let n_steps = match result {
        Val::String(Str::Shared(text)) if text.len() > SHORT_BYTES => {
            text.len() / COPIED_BYTES_PER_STEP
        }
        Val::Bytes(bytes) if bytes.len() > SHORT_BYTES => bytes.len() / COPIED_BYTES_PER_STEP,
        Val::List(List::Owned(items) | List::Joined { items, .. }) => {
            // `split` copies its argument into the items.
            let bytes: usize = if function == "split" {
                items.iter().filter_map(Val::as_str).map(str::len).sum()
            } else {
                0
            };
            STEPS_PER_NEW_ITEM * items.len() + bytes / COPIED_BYTES_PER_STEP
        }
        _ => return Ok(()),
    };
    if SHALLOW.contains(&function) { Ok(()) } else { budget.charge(n_steps as u64) }
}

/// Charges for copying the entries of a map into another one.
pub fn before_merge(budget: &Budget, map: &Map<'_>) -> Charged {
    budget.charge((STEPS_PER_NEW_ENTRY * map.len()) as u64)
}

/// Charges for comparing two values.
pub fn before_equality(budget: &Budget, a: &Val<'_>, b: &Val<'_>) -> Charged {
    match (a, b) {
        (Val::List(x), Val::List(y)) if x.len() != y.len() => Ok(()),
        (Val::List(_) | Val::Map(_) | Val::Optional(Some(_)) | Val::Unknown(_), _)
            if !matches!(b, Val::Null | Val::Optional(None)) =>
        {
            Walk { budget, n_passes: 1 }.value(a, 0)
        }
        (Val::Bytes(bytes), _) => budget.charge((bytes.len() / SCANNED_BYTES_PER_STEP) as u64),
        (Val::String(text), _) | (_, Val::String(text)) => {
            let longest = text.len().max(b.as_str().map_or(0, str::len));
            budget.charge((longest / SCANNED_BYTES_PER_STEP) as u64)
        }
        _ => Ok(()),
    }
}

/// Visits every part of a value. It charges as it goes, so the budget bounds its own work too.
struct Walk<'b> {
    budget: &'b Budget,
    n_passes: u64,
}

impl Walk<'_> {
    fn value(&self, value: &Val<'_>, depth: usize) -> Charged {
        if depth > DEPTH_MAX {
            return Err(BudgetExhausted);
        }
        match value {
            Val::String(text) => self.leaf(text.len()),
            Val::Bytes(bytes) => self.leaf(bytes.len()),
            Val::Optional(Some(inner)) => self.value(inner, depth + 1),
            Val::Unknown(json) => self.json(json),
            Val::List(List::Stored { items, .. }) => self.array(items),
            Val::List(List::Owned(items) | List::Joined { items, .. }) => {
                self.leaf(0)?;
                items.iter().try_for_each(|item| self.value(item, depth + 1))
            }
            Val::Map(Map::Owned(entries)) => {
                self.leaf(0)?;
                let mut parts = entries.values().flat_map(|(key, value)| [key, value]);
                parts.try_for_each(|part| self.value(part, depth + 1))
            }
            Val::Map(
                Map::Object { members, .. } | Map::Stored { members, .. } | Map::Any(members),
            ) => self.object(members),
            _ => self.leaf(0),
        }
    }

    fn json(&self, json: &Value) -> Charged {
        match json {
            Value::Array(items) => self.array(items),
            Value::Object(members) => self.object(members),
            _ => self.leaf(json.as_str().map_or(0, str::len)),
        }
    }

    fn array(&self, items: &[Value]) -> Charged {
        self.leaf(0)?;
        items.iter().try_for_each(|item| self.json(item))
    }

    fn object(&self, members: &Object) -> Charged {
        self.leaf(0)?;
        members.iter().try_for_each(|(key, value)| self.leaf(key.len()).and(self.json(value)))
    }

    fn leaf(&self, bytes: usize) -> Charged {
        self.budget.charge(self.n_passes.saturating_mul(1 + (bytes / COPIED_BYTES_PER_STEP) as u64))
    }
}
