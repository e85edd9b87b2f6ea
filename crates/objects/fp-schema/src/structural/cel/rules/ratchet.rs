//! Ratcheting for CEL rules: an unchanged value may keep violating a rule that does not use
//! `oldSelf` (`apiserver/pkg/cel/common/equality.go`).

use std::cell::Cell;
use std::collections::HashMap;

use fp_object::{Object, Value};

use crate::structural::node::{ListType, Node};
use crate::structural::validate::lists;

/// The items of an old list, indexed by key. Empty unless the list has type `map`.
pub struct OldListIndex<'v> {
    by_key: HashMap<String, &'v Value>,
    list: &'v ListType,
}

impl<'v> OldListIndex<'v> {
    pub fn build(items: Option<&'v Vec<Value>>, list: &'v ListType) -> Self {
        let mut by_key = HashMap::new();
        for item in items.into_iter().flatten() {
            if let Some(key) = item_key(item, list) {
                // If a key is duplicated, the first item wins.
                by_key.entry(key).or_insert(item);
            }
        }
        Self { by_key, list }
    }

    /// Returns the old item that has the same key as `item`.
    pub fn find(&self, item: &Value) -> Option<&'v Value> {
        if self.by_key.is_empty() {
            return None;
        }
        self.by_key.get(&item_key(item, self.list)?).copied()
    }
}

/// A lazy, cached comparison of a value with its counterpart in the old object. A value without a
/// counterpart uses the result of its nearest ancestor that has one.
pub struct Comparison<'v> {
    pair: Option<Pair<'v>>,
    parent: Option<&'v Comparison<'v>>,
    cached: Cell<Option<bool>>,
}

enum Pair<'v> {
    Roots(&'v Object, &'v Object, &'v Node),
    Values(&'v Value, &'v Value, &'v Node),
}

impl<'v> Comparison<'v> {
    pub fn for_root(new: &'v Object, old: Option<&'v Object>, node: &'v Node) -> Self {
        let pair = old.map(|old| Pair::Roots(new, old, node));
        Self { pair, parent: None, cached: Cell::new(None) }
    }

    /// Returns the comparison for a direct child.
    pub fn child<'c>(
        &'c self,
        new: &'c Value,
        old: Option<&'c Value>,
        node: &'c Node,
    ) -> Comparison<'c>
    where
        'v: 'c,
    {
        let pair = old.map(|old| Pair::Values(new, old, node));
        Comparison { pair, parent: Some(self), cached: Cell::new(None) }
    }

    pub fn is_unchanged(&self) -> bool {
        let Some(pair) = &self.pair else {
            return self.parent.is_some_and(Comparison::is_unchanged);
        };
        if let Some(cached) = self.cached.get() {
            return cached;
        }
        let same = match pair {
            Pair::Roots(new, old, node) => are_same_objects(new, old, node),
            Pair::Values(new, old, node) => are_same(new, old, node),
        };
        self.cached.set(Some(same));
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
            let old = OldListIndex::build(Some(old), &node.list);
            new.iter().all(|item| old.find(item).is_some_and(|old| are_same(item, old, items)))
        }
        (Value::Object(new), Value::Object(old)) => are_same_objects(new, old, node),
        _ => new == old,
    }
}

/// Compares two objects. A member without a schema always counts as changed.
fn are_same_objects(new: &Object, old: &Object, node: &Node) -> bool {
    new.len() == old.len()
        && new.iter().all(|(name, value)| {
            let counterpart = node.member(name).zip(old.get(name));
            counterpart.is_some_and(|(node, old)| are_same(value, old, node))
        })
}

/// Returns the key of an item in a list of type `map`.
pub(super) fn item_key(item: &Value, list: &ListType) -> Option<String> {
    let ListType::Map(keys) = list else { return None };
    item.is_object().then(|| fp_object::json::to_string(&lists::key_of(item, keys)))
}
