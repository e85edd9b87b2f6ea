//! Pruning of unknown fields and of nulls, and defaulting
//! (`apiserver/schema/pruning`, `apiserver/schema/defaulting`).

use fp_object::field::Path;
use fp_object::{Object, Value};

use super::node::{Additional, Node};

/// Members that every resource has, whether its schema names them or not.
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

/// Prunes a value that is no resource of its own.
pub fn value(value: &mut Value, node: &Node) {
    Pruner { report: false, unknown: Vec::new() }.value(value, Some(node), &Path::Root);
}

struct Pruner {
    report: bool,
    unknown: Vec<String>,
}

impl Pruner {
    /// `node` is `None` where nothing is known of the value: its members all go.
    fn value(&mut self, value: &mut Value, node: Option<&Node>, path: &Path<'_>) {
        if let Some(node) = node.filter(|n| n.preserve_unknown) {
            return self.descend(value, node, path);
        }
        match value {
            Value::Object(map) => match node {
                Some(node) => self.object(map, node, node.embedded, path),
                None => {
                    map.keys().for_each(|key| self.note(&path.child(key)));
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
            let here = path.child(key);
            if let Some(child) = node.property(key) {
                self.value(value, Some(child), &here);
                return true;
            }
            match &node.additional {
                Additional::None => {
                    if !at_root || !META.contains(&&**key) {
                        self.note(&here);
                    }
                    false
                }
                other => {
                    self.value(value, other.schema(), &here);
                    true
                }
            }
        });
    }

    /// Under `x-kubernetes-preserve-unknown-fields` only what the schema names is pruned inside.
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
            let here = path.child(key);
            if let Some(child) = node.property(key) {
                self.value(value, Some(child), &here);
            } else if !matches!(node.additional, Additional::None) {
                self.value(value, node.additional.schema(), &here);
            }
        }
    }

    fn note(&mut self, path: &Path<'_>) {
        if self.report {
            self.unknown.push(path.to_string());
        }
    }
}

/// Removes members that are null where their schema neither allows null nor has a default.
pub fn nulls(object: &mut Object, node: &Node) {
    object.retain(|key, value| {
        let Some(child) = node.member(key) else { return true };
        if value.is_null() {
            return child.nullable || child.default.is_some();
        }
        nulls_in(value, child);
        true
    });
}

fn nulls_in(value: &mut Value, node: &Node) {
    match value {
        Value::Object(map) => nulls(map, node),
        Value::Array(list) => {
            if let Some(items) = &node.items {
                list.iter_mut().for_each(|item| nulls_in(item, items));
            }
        }
        _ => {}
    }
}

/// How much memory defaults may take in one object. A request has at most 3 MiB.
const DEFAULTS_BYTES_MAX: usize = 16 << 20;

/// Fills in defaults where a member is absent, or null against its schema.
///
/// # Errors
/// If they take too much memory: a small object may have many places for a large default. The rest
/// is not filled in.
pub fn default(object: &mut Object, node: &Node) -> Result<(), String> {
    Defaults { bytes_left: DEFAULTS_BYTES_MAX }.object(object, node).ok_or_else(|| {
        format!("the defaults of its schema take more than {} MiB", DEFAULTS_BYTES_MAX >> 20)
    })
}

struct Defaults {
    bytes_left: usize,
}

impl Defaults {
    /// A copy of a default, if there is room for it.
    fn copy(&mut self, default: &Value) -> Option<Value> {
        self.bytes_left = self.bytes_left.checked_sub(memory(default))?;
        Some(default.clone())
    }

    /// `None`: there was no room for all defaults.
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
                self.null(value, child)?;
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
                    self.null(item, items)?;
                    self.value(item, items)?;
                }
                Some(())
            }
            _ => Some(()),
        }
    }

    fn null(&mut self, value: &mut Value, node: &Node) -> Option<()> {
        if value.is_null()
            && !node.nullable
            && let Some(default) = &node.default
        {
            *value = self.copy(default)?;
        }
        Some(())
    }
}

/// About how much memory a value takes.
fn memory(value: &Value) -> usize {
    const PARTS: usize = 64;
    PARTS
        + match value {
            Value::String(text) => text.len(),
            Value::Array(list) => list.iter().map(memory).sum(),
            Value::Object(map) => map.iter().map(|(key, value)| key.len() + memory(value)).sum(),
            _ => 0,
        }
}
