//! The values of an `enum`, of which there may be thousands.

use std::sync::{Arc, OnceLock};

use fp_go::{Budget, Spent, quote};
use fp_object::{Value, json};

use crate::structural::validate::same;
use crate::structural::value::ValueRef;

/// Comparing two numbers, or a byte of two lists or objects.
const STEPS_OF_COMPARISON: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct Choices {
    pub list: Box<[Value]>,
    /// The indices of the texts among them, in the order of the texts.
    texts: Box<[usize]>,
    shown: OnceLock<Shown>,
}

/// The list in errors.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    pub message: Arc<str>,
    pub detail: Arc<str>,
}

impl Choices {
    pub fn new(list: &[Value]) -> Self {
        let mut texts: Vec<_> = (0..list.len()).filter(|i| list[*i].is_string()).collect();
        texts.sort_by_key(|i| list[*i].as_str());
        Self { list: list.into(), texts: texts.into(), shown: OnceLock::new() }
    }

    /// Whether a value is one of them. Null is in no `enum`, not even in one that lists it.
    pub fn has(&self, value: ValueRef<'_>, budget: &Budget) -> Result<bool, Spent> {
        let size = match value {
            ValueRef::Value(Value::String(text)) => {
                let text = Some(text.as_str());
                let found = self.texts.binary_search_by_key(&text, |i| self.list[*i].as_str());
                return Ok(found.is_ok());
            }
            ValueRef::Value(Value::Number(_)) => 1,
            ValueRef::Value(value) => json::length(value),
            ValueRef::Object(object) => object.values().map(json::length).sum(),
        };
        budget.take((size * self.list.len()) as u64 * STEPS_OF_COMPARISON)?;
        Ok(self.list.iter().any(|one| match value {
            ValueRef::Value(value) => !one.is_null() && same(value, one),
            ValueRef::Object(object) => one.as_object() == Some(object),
        }))
    }

    /// Made once, for all errors: it may be long.
    pub fn shown(&self) -> &Shown {
        self.shown.get_or_init(|| {
            let text = |v: &Value| v.as_str().map_or_else(|| v.to_string(), str::to_owned);
            let texts: Vec<String> = self.list.iter().map(text).collect();
            let quoted: Vec<String> = texts.iter().map(|t| quote(t)).collect();
            Shown {
                message: format!("should be one of [{}]", texts.join(" ")).into(),
                detail: format!("supported values: {}", quoted.join(", ")).into(),
            }
        })
    }
}
