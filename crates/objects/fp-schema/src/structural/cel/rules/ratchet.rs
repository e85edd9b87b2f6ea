//! Old values and whether they are still the same: a rule that does not look at `oldSelf` is not
//! held against what was stored so before (`apiserver/pkg/cel/common/equality.go`).

use std::cell::Cell;
use std::collections::HashMap;

use fp_object::{Object, Value};

use crate::structural::node::{ListType, Node};
use crate::structural::validate::lists;

/// The items of an old list, by their keys if it has any.
pub struct Old<'v> {
    by_key: HashMap<String, &'v Value>,
    list: &'v ListType,
}

impl<'v> Old<'v> {
    pub fn of(items: Option<&'v Vec<Value>>, list: &'v ListType) -> Self {
        let mut by_key = HashMap::new();
        for item in items.into_iter().flatten() {
            if let Some(key) = key(item, list) {
                // The first of two with one key counts.
                by_key.entry(key).or_insert(item);
            }
        }
        Self { by_key, list }
    }

    /// The counterpart of an item; only lists of type map have any.
    pub fn find(&self, item: &Value) -> Option<&'v Value> {
        if self.by_key.is_empty() {
            return None;
        }
        self.by_key.get(&key(item, self.list)?).copied()
    }
}

/// A value and its counterpart in the old object, compared once if it is asked for. What has no
/// counterpart is as the value around it that has one.
pub struct Same<'v> {
    pair: Option<Pair<'v>>,
    around: Option<&'v Same<'v>>,
    known: Cell<Option<bool>>,
}

enum Pair<'v> {
    Roots(&'v Object, &'v Object, &'v Node),
    Values(&'v Value, &'v Value, &'v Node),
}

impl<'v> Same<'v> {
    pub fn of_objects(new: &'v Object, old: Option<&'v Object>, node: &'v Node) -> Self {
        let pair = old.map(|old| Pair::Roots(new, old, node));
        Self { pair, around: None, known: Cell::new(None) }
    }

    /// Of a value directly inside.
    pub fn child<'c>(&'c self, new: &'c Value, old: Option<&'c Value>, node: &'c Node) -> Same<'c>
    where
        'v: 'c,
    {
        let pair = old.map(|old| Pair::Values(new, old, node));
        Same { pair, around: Some(self), known: Cell::new(None) }
    }

    pub fn holds(&self) -> bool {
        let Some(pair) = &self.pair else { return self.around.is_some_and(Same::holds) };
        if let Some(known) = self.known.get() {
            return known;
        }
        let same = match pair {
            Pair::Roots(new, old, node) => are_same_objects(new, old, node),
            Pair::Values(new, old, node) => are_same(new, old, node),
        };
        self.known.set(Some(same));
        same
    }
}

fn are_same(new: &Value, old: &Value, node: &Node) -> bool {
    match (new, old) {
        (Value::Array(new), Value::Array(old)) => {
            if new.len() != old.len() {
                return false;
            }
            let (ListType::Map(_), Some(items)) = (&node.list, &node.items) else {
                return new == old;
            };
            let old = Old::of(Some(old), &node.list);
            new.iter().all(|item| old.find(item).is_some_and(|old| are_same(item, old, items)))
        }
        (Value::Object(new), Value::Object(old)) => are_same_objects(new, old, node),
        _ => new == old,
    }
}

/// A member that the schema does not know makes a difference by itself.
fn are_same_objects(new: &Object, old: &Object, node: &Node) -> bool {
    new.len() == old.len()
        && new.iter().all(|(name, value)| {
            let counterpart = node.member(name).zip(old.get(name));
            counterpart.is_some_and(|(node, old)| are_same(value, old, node))
        })
}

/// The keys of an item in a list of type map.
pub(super) fn key(item: &Value, list: &ListType) -> Option<String> {
    let ListType::Map(keys) = list else { return None };
    item.is_object().then(|| fp_object::json::to_string(&lists::key_of(item, keys)))
}
