//! Which value stood in a value's place before an update: what ratcheting and transition rules go
//! by (apiserver `cel/common/equality.go`).
//!
//! Members correspond by name where a schema says what they are, items only in lists of type map,
//! by their keys. Cost: a list is indexed once, so that looking up all its items is linear.

use std::collections::HashMap;

use fp_object::{Object, Value};

use crate::structural::node::{ListType, Node};

/// The value before, and the schema of its place.
#[derive(Clone, Copy)]
pub struct Before<'a> {
    was: Was<'a>,
    node: &'a Node,
}

#[derive(Clone, Copy)]
enum Was<'a> {
    Root(&'a Object),
    Value(&'a Value),
}

impl<'a> Before<'a> {
    pub fn root(object: &'a Object, node: &'a Node) -> Self {
        Self { was: Was::Root(object), node }
    }

    pub fn member(self, name: &str) -> Option<Self> {
        let object = match self.was {
            // Both are read in the version of the request: their change is not to be seen.
            Was::Root(_) if matches!(name, "apiVersion" | "kind") => return None,
            Was::Root(object) => object,
            Was::Value(value) => value.as_object()?,
        };
        Some(Self { was: Was::Value(object.get(name)?), node: self.node.member(name)? })
    }

    /// The items before, when they can be told apart.
    pub fn items(self) -> Option<Items<'a>> {
        match self.was {
            Was::Value(Value::Array(list)) => Items::of(list, self.node),
            _ => None,
        }
    }

    /// Whether the value is what it was: a list of type map in any order. A member without a schema
    /// corresponds to nothing, so that the root, whose metadata has none, is never what it was.
    pub fn equals(self, value: &Value) -> bool {
        match self.was {
            Was::Root(_) => false,
            Was::Value(old) => same(value, old, self.node),
        }
    }
}

/// The items of a list of type map by their keys.
pub struct Items<'a> {
    keys: &'a [Box<str>],
    node: &'a Node,
    by_key: HashMap<String, &'a Value>,
}

impl<'a> Items<'a> {
    fn of(list: &'a [Value], node: &'a Node) -> Option<Self> {
        let (ListType::Map(keys), Some(items)) = (&node.list, &node.items) else { return None };
        let mut by_key = HashMap::with_capacity(list.len());
        for item in list {
            if let Some(key) = key_text(item, keys) {
                by_key.entry(key).or_insert(item);
            }
        }
        Some(Self { keys, node: items, by_key })
    }

    /// The item with the same keys.
    pub fn before(&self, item: &Value) -> Option<Before<'a>> {
        let old = self.by_key.get(&key_text(item, self.keys)?)?;
        Some(Before { was: Was::Value(old), node: self.node })
    }
}

/// `None`: some key is missing, or no scalar.
fn key_text(item: &Value, keys: &[Box<str>]) -> Option<String> {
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

fn same(value: &Value, old: &Value, node: &Node) -> bool {
    match (value, old) {
        (Value::Array(new), Value::Array(before)) if new.len() == before.len() => {
            match Items::of(before, node) {
                None => new == before,
                Some(items) => {
                    new.iter().all(|item| items.before(item).is_some_and(|old| old.equals(item)))
                }
            }
        }
        (Value::Object(new), Value::Object(before)) if new.len() == before.len() => {
            let stays =
                |(name, value): (&String, &Value)| match (before.get(name), node.member(name)) {
                    (Some(old), Some(node)) => same(value, old, node),
                    _ => false,
                };
            new.iter().all(stays)
        }
        (Value::Array(_), Value::Array(_)) | (Value::Object(_), Value::Object(_)) => false,
        _ => value == old,
    }
}
