//! Looks up values in a schema's `enum`, which may have thousands of entries.

use std::sync::{Arc, OnceLock};

use fp_go::{Budget, BudgetExhausted, quote};
use fp_object::{Value, json};

use crate::structural::validate::values_equal;
use crate::structural::value::ValueRef;

/// The cost of comparing two numbers, or of comparing one byte of two lists or objects.
const STEPS_PER_COMPARISON: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct EnumValues {
    pub list: Box<[Value]>,
    /// The indices of the strings in `list`, sorted by value.
    string_indices: Box<[usize]>,
    messages: OnceLock<EnumMessages>,
}

/// The error messages that list the allowed values.
#[derive(Clone, Debug)]
pub(crate) struct EnumMessages {
    pub message: Arc<str>,
    pub detail: Arc<str>,
}

impl EnumValues {
    pub fn new(list: &[Value]) -> Self {
        let mut string_indices: Vec<_> = (0..list.len()).filter(|i| list[*i].is_string()).collect();
        string_indices.sort_by_key(|i| list[*i].as_str());
        Self { list: list.into(), string_indices: string_indices.into(), messages: OnceLock::new() }
    }

    /// Returns whether `value` is allowed. Null never matches, even if the `enum` lists it.
    pub fn contains(&self, value: ValueRef<'_>, budget: &Budget) -> Result<bool, BudgetExhausted> {
        let size = match value {
            ValueRef::Value(Value::String(text)) => {
                let text = Some(text.as_str());
                let found =
                    self.string_indices.binary_search_by_key(&text, |i| self.list[*i].as_str());
                return Ok(found.is_ok());
            }
            ValueRef::Value(Value::Number(_)) => 1,
            ValueRef::Value(value) => json::encoded_len(value),
            ValueRef::Object(object) => object.values().map(json::encoded_len).sum(),
        };
        budget.charge((size * self.list.len()) as u64 * STEPS_PER_COMPARISON)?;
        Ok(self.list.iter().any(|allowed| match value {
            ValueRef::Value(value) => !allowed.is_null() && values_equal(value, allowed),
            ValueRef::Object(object) => allowed.as_object() == Some(object),
        }))
    }

    /// Returns the error messages. They can be long, so they are built once and shared.
    pub fn messages(&self) -> &EnumMessages {
        self.messages.get_or_init(|| {
            let text = |v: &Value| v.as_str().map_or_else(|| v.to_string(), str::to_owned);
            let texts: Vec<String> = self.list.iter().map(text).collect();
            let quoted: Vec<String> = texts.iter().map(|t| quote(t)).collect();
            EnumMessages {
                message: format!("should be one of [{}]", texts.join(" ")).into(),
                detail: format!("supported values: {}", quoted.join(", ")).into(),
            }
        })
    }
}
