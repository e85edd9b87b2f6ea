//! Defaults without what the server would take away again: fields that the schema does not know,
//! and, within embedded resources, what is no valid metadata
//! (`apiserver/schema/defaulting/prune.go`).

use fp_object::{Object, Value};
use serde_json::json;

use super::node::{Additional, Node};
use super::{embedded, prune};

/// A place within the `metadata`, `apiVersion` or `kind` of an embedded resource: the names that
/// lead there, `None` for an item of a list.
#[derive(Clone, Copy)]
pub struct Inside<'a> {
    up: Option<&'a Inside<'a>>,
    name: Option<&'a str>,
}

impl<'a> Inside<'a> {
    /// The place of a member of an embedded resource, or of a member within its metadata.
    pub fn member(up: Option<&'a Self>, embedded: bool, name: &'a str) -> Option<Self> {
        let enters = embedded && matches!(name, "metadata" | "apiVersion" | "kind");
        (up.is_some() || enters).then_some(Self { up, name: Some(name) })
    }

    pub fn item(up: Option<&'a Self>) -> Option<Self> {
        up.map(|up| Self { up: Some(up), name: None })
    }

    /// An embedded resource in which only this value is set, and what every resource has.
    pub fn resource(&self, value: Value) -> Object {
        let mut resource = match self.surround(value) {
            Value::Object(object) => object,
            _ => Object::new(),
        };
        for (name, text) in [("apiVersion", "validation/v1"), ("kind", "Validation")] {
            resource.entry(name).or_insert_with(|| text.into());
        }
        resource
    }

    fn surround(&self, value: Value) -> Value {
        let around = match self.name {
            Some(name) => json!({ name: value }),
            None => json!([value]),
        };
        match self.up {
            Some(up) => up.surround(around),
            None => around,
        }
    }

    /// The value at this place of such a resource.
    fn take(&self, resource: &mut Value) -> Option<Value> {
        let around = self.within(resource)?;
        match self.name {
            Some(name) => around.get_mut(name).map(Value::take),
            None => around.get_mut(0).map(Value::take),
        }
    }

    fn within<'v>(&self, resource: &'v mut Value) -> Option<&'v mut Value> {
        let Some(up) = self.up else { return Some(resource) };
        let around = up.within(resource)?;
        match up.name {
            Some(name) => around.get_mut(name),
            None => around.get_mut(0),
        }
    }
}

/// Prunes the defaults of the schema and of all below it.
pub fn prune(node: &mut Node, inside: Option<&Inside<'_>>) {
    let inside = inside.filter(|_| !node.embedded);
    if let Some(default) = node.default.take() {
        node.default = match inside {
            None => Some(pruned(default, node)),
            Some(inside) => {
                let mut resource = inside.resource(default);
                // What cannot be read is dropped, so there is no error.
                let _ = embedded::coerce_root(&mut resource, false, true);
                inside.take(&mut Value::Object(resource))
            }
        };
    }
    if let Some(items) = &mut node.items {
        prune(items, Inside::item(inside).as_ref());
    }
    if let Additional::Schema(others) = &mut node.additional {
        prune(others, Inside::item(inside).as_ref());
    }
    let embedded = node.embedded;
    for (name, child) in &mut node.properties {
        prune(child, Inside::member(inside, embedded, name).as_ref());
    }
}

fn pruned(mut default: Value, node: &Node) -> Value {
    prune::value(&mut default, node);
    let _ = embedded::coerce_value(&mut default, node);
    default
}
