//! Prunes unknown fields and nulls, and applies defaults (`apiserver/schema/pruning`,
//! `apiserver/schema/defaulting`).

use fp_object::field::Path;
use fp_object::{Object, Value};

use super::node::{Additional, Node};

/// Members that every resource has, even if its schema does not declare them.
const META: [&str; 3] = ["apiVersion", "kind", "metadata"];

pub fn prune(object: &mut Object, root: &Node, report: bool) -> Vec<String> {
    let mut pruner = Pruner { report, unknown: Vec::new() };
    if root.preserve_unknown {
        pruner.descend_object(object, root, true, &Path::Root);
    } else {
        pruner.object(object, root, true, &Path::Root);
    }
    pruner.unknown.sort();
    pruner.unknown
}

/// Prunes a value that is not the root of an object.
pub fn value(value: &mut Value, node: &Node) {
    Pruner { report: false, unknown: Vec::new() }.value(value, Some(node), &Path::Root);
}

struct Pruner {
    report: bool,
    unknown: Vec<String>,
}

impl Pruner {
    /// Prunes `value`. If it has no schema (`node` is `None`), all its members are removed.
    fn value(&mut self, value: &mut Value, node: Option<&Node>, path: &Path<'_>) {
        if let Some(node) = node.filter(|n| n.preserve_unknown) {
            return self.descend(value, node, path);
        }
        match value {
            Value::Object(map) => match node {
                Some(node) => self.object(map, node, node.embedded, path),
                None => {
                    map.keys().for_each(|key| self.record_unknown(&path.child(key)));
                    map.clear();
                }
            },
            Value::Array(list) => {
                let items = node.and_then(|n| n.items.as_deref());
                for (i, item) in list.iter_mut().enumerate() {
                    self.value(item, items, &path.index(i));
                }
            }
            _ => {}
        }
    }

    fn object(&mut self, map: &mut Object, node: &Node, resource: bool, path: &Path<'_>) {
        let at_root = matches!(path, Path::Root);
        map.retain(|key, value| {
            if resource && META.contains(&&**key) {
                return true;
            }
            let child_path = path.child(key);
            if let Some(child) = node.property(key) {
                self.value(value, Some(child), &child_path);
                return true;
            }
            match &node.additional {
                Additional::None => {
                    if !at_root || !META.contains(&&**key) {
                        self.record_unknown(&child_path);
                    }
                    false
                }
                other => {
                    self.value(value, other.schema(), &child_path);
                    true
                }
            }
        });
    }

    /// Handles `x-kubernetes-preserve-unknown-fields`: keeps unknown members, but still prunes
    /// inside the declared ones.
    fn descend(&mut self, value: &mut Value, node: &Node, path: &Path<'_>) {
        match value {
            Value::Object(map) => self.descend_object(map, node, node.embedded, path),
            Value::Array(list) => {
                let Some(items) = &node.items else { return };
                for (i, item) in list.iter_mut().enumerate() {
                    self.descend(item, items, &path.index(i));
                }
            }
            _ => {}
        }
    }

    fn descend_object(&mut self, map: &mut Object, node: &Node, resource: bool, path: &Path<'_>) {
        for (key, value) in map {
            if resource && META.contains(&&**key) {
                continue;
            }
            let child_path = path.child(key);
            if let Some(child) = node.property(key) {
                self.value(value, Some(child), &child_path);
            } else if !matches!(node.additional, Additional::None) {
                self.value(value, node.additional.schema(), &child_path);
            }
        }
    }

    fn record_unknown(&mut self, path: &Path<'_>) {
        if self.report {
            self.unknown.push(path.to_string());
        }
    }
}

/// Removes null members that are not nullable and have no default.
pub fn remove_nulls(object: &mut Object, node: &Node) {
    object.retain(|key, value| {
        let Some(child) = node.member(key) else { return true };
        if value.is_null() {
            return child.nullable || child.default.is_some();
        }
        remove_nulls_in(value, child);
        true
    });
}

fn remove_nulls_in(value: &mut Value, node: &Node) {
    match value {
        Value::Object(map) => remove_nulls(map, node),
        Value::Array(list) => {
            if let Some(items) = &node.items {
                list.iter_mut().for_each(|item| remove_nulls_in(item, items));
            }
        }
        _ => {}
    }
}

/// The maximum memory that defaults may add to one object. For comparison, a request body is at
/// most 3 MiB.
const DEFAULTS_BYTES_MAX: usize = 16 << 20;

/// Applies defaults to members that are missing, or that are null but not nullable.
///
/// # Errors
/// Fails if the defaults use too much memory, which can happen when a large default is applied many
/// times. The object is then only partially defaulted.
pub fn apply_defaults(object: &mut Object, node: &Node) -> Result<(), String> {
    Defaulter { bytes_left: DEFAULTS_BYTES_MAX }.object(object, node).ok_or_else(|| {
        format!("schema defaults exceed the limit of {} MiB", DEFAULTS_BYTES_MAX >> 20)
    })
}

struct Defaulter {
    bytes_left: usize,
}

impl Defaulter {
    /// Clones a default. Returns `None` if that would exceed the memory limit.
    fn copy(&mut self, default: &Value) -> Option<Value> {
        self.bytes_left = self.bytes_left.checked_sub(estimate_memory(default))?;
        Some(default.clone())
    }

    /// Applies defaults to an object. Returns `None` if the memory limit is reached.
    fn object(&mut self, object: &mut Object, node: &Node) -> Option<()> {
        for (name, child) in &node.properties {
            let Some(default) = &child.default else { continue };
            let replace = match object.get(&**name) {
                None => true,
                Some(value) => value.is_null() && !child.nullable,
            };
            if replace {
                object.insert((**name).to_owned(), self.copy(default)?);
            }
        }
        for (key, value) in object {
            if let Some(child) = node.property(key) {
                self.value(value, child)?;
            } else if let Some(child) = node.additional.schema() {
                self.replace_null(value, child)?;
                self.value(value, child)?;
            }
        }
        Some(())
    }

    fn value(&mut self, value: &mut Value, node: &Node) -> Option<()> {
        match value {
            Value::Object(map) => self.object(map, node),
            Value::Array(list) => {
                let Some(items) = &node.items else { return Some(()) };
                for item in list {
                    self.replace_null(item, items)?;
                    self.value(item, items)?;
                }
                Some(())
            }
            _ => Some(()),
        }
    }

    fn replace_null(&mut self, value: &mut Value, node: &Node) -> Option<()> {
        if value.is_null()
            && !node.nullable
            && let Some(default) = &node.default
        {
            *value = self.copy(default)?;
        }
        Some(())
    }
}

/// Estimates the memory used by a value, in bytes.
fn estimate_memory(value: &Value) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    OVERHEAD_BYTES
        + match value {
            Value::String(text) => text.len(),
            Value::Array(list) => list.iter().map(estimate_memory).sum(),
            Value::Object(map) => {
                map.iter().map(|(key, value)| key.len() + estimate_memory(value)).sum()
            }
            _ => 0,
        }
}
