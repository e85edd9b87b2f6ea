//! Matches the values in an updated object with their old values, for ratcheting and transition
//! rules (apiserver `cel/common/equality.go`).
//!
//! Members are matched by name if they have a schema. List items are matched by key, and only in
//! lists of type `map`. Each list is indexed once, so looking up all its items takes linear time.

use std::collections::HashMap;

use fp_object::{Object, Value};

use crate::structural::node::{ListType, Node};

/// A value from the old object, together with its schema.
#[derive(Clone, Copy)]
pub struct OldValue<'a> {
    inner: OldRef<'a>,
    node: &'a Node,
}

#[derive(Clone, Copy)]
enum OldRef<'a> {
    Root(&'a Object),
    Value(&'a Value),
}

impl<'a> OldValue<'a> {
    pub fn root(object: &'a Object, node: &'a Node) -> Self {
        Self { inner: OldRef::Root(object), node }
    }

    pub fn member(self, name: &str) -> Option<Self> {
        let object = match self.inner {
            // The old object has been converted to the request's version, so changes to these
            // fields cannot be detected.
            OldRef::Root(_) if matches!(name, "apiVersion" | "kind") => return None,
            OldRef::Root(object) => object,
            OldRef::Value(value) => value.as_object()?,
        };
        Some(Self { inner: OldRef::Value(object.get(name)?), node: self.node.member(name)? })
    }

    /// Returns the old list items indexed by key, if this is a list of type `map`.
    pub fn items(self) -> Option<OldItems<'a>> {
        match self.inner {
            OldRef::Value(Value::Array(list)) => OldItems::index(list, self.node),
            _ => None,
        }
    }

    /// Returns whether `value` is unchanged, ignoring the order of lists of type `map`.
    ///
    /// Members without a schema always count as changed. So does the root, because its metadata has
    /// no schema.
    pub fn equals(self, value: &Value) -> bool {
        match self.inner {
            OldRef::Root(_) => false,
            OldRef::Value(old) => is_unchanged(value, old, self.node),
        }
    }
}

/// The old items of a list of type `map`, indexed by key.
pub struct OldItems<'a> {
    keys: &'a [Box<str>],
    node: &'a Node,
    by_key: HashMap<String, &'a Value>,
}

impl<'a> OldItems<'a> {
    fn index(list: &'a [Value], node: &'a Node) -> Option<Self> {
        let (ListType::Map(keys), Some(items)) = (&node.list, &node.items) else { return None };
        let mut by_key = HashMap::with_capacity(list.len());
        for item in list {
            if let Some(key) = item_key(item, keys) {
                by_key.entry(key).or_insert(item);
            }
        }
        Some(Self { keys, node: items, by_key })
    }

    /// Returns the old item that has the same key as `item`.
    pub fn find(&self, item: &Value) -> Option<OldValue<'a>> {
        let old = self.by_key.get(&item_key(item, self.keys)?)?;
        Some(OldValue { inner: OldRef::Value(old), node: self.node })
    }
}

/// Joins an item's key fields into a string. Returns `None` if one is missing or not a scalar.
fn item_key(item: &Value, keys: &[Box<str>]) -> Option<String> {
    let mut text = String::new();
    for key in keys {
        match item.get(&**key)? {
            Value::Null | Value::Array(_) | Value::Object(_) => return None,
            scalar => text.push_str(&scalar.to_string()),
        }
        text.push(',');
    }
    Some(text)
}

fn is_unchanged(value: &Value, old: &Value, node: &Node) -> bool {
    match (value, old) {
        (Value::Array(new), Value::Array(before)) if new.len() == before.len() => {
            match OldItems::index(before, node) {
                None => new == before,
                Some(items) => {
                    new.iter().all(|item| items.find(item).is_some_and(|old| old.equals(item)))
                }
            }
        }
        (Value::Object(new), Value::Object(before)) if new.len() == before.len() => {
            let is_member_unchanged =
                |(name, value): (&String, &Value)| match (before.get(name), node.member(name)) {
                    (Some(old), Some(node)) => is_unchanged(value, old, node),
                    _ => false,
                };
            new.iter().all(is_member_unchanged)
        }
        (Value::Array(_), Value::Array(_)) | (Value::Object(_), Value::Object(_)) => false,
        _ => value == old,
    }
}
