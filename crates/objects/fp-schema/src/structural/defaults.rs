//! Prunes a schema's defaults, removing unknown fields and invalid metadata of embedded resources.
//! The server would drop these from objects anyway (`apiserver/schema/defaulting/prune.go`).

use fp_object::{Object, Value};
use serde_json::json;

use super::node::{Additional, Node};
use super::{embedded, prune};

/// A path into the `metadata`, `apiVersion` or `kind` of an embedded resource. `name` is `None` for
/// a list item.
#[derive(Clone, Copy)]
pub struct MetaPath<'a> {
    parent: Option<&'a MetaPath<'a>>,
    name: Option<&'a str>,
}

impl<'a> MetaPath<'a> {
    /// Returns the path of member `name`, or `None` if it is outside the meta fields of an embedded
    /// resource.
    pub fn member(parent: Option<&'a Self>, embedded: bool, name: &'a str) -> Option<Self> {
        let is_meta_field = embedded && matches!(name, "metadata" | "apiVersion" | "kind");
        (parent.is_some() || is_meta_field).then_some(Self { parent, name: Some(name) })
    }

    pub fn item(parent: Option<&'a Self>) -> Option<Self> {
        parent.map(|parent| Self { parent: Some(parent), name: None })
    }

    /// Builds a minimal resource that contains `value` at this path.
    pub fn wrap_in_resource(&self, value: Value) -> Object {
        let mut resource = match self.wrap(value) {
            Value::Object(object) => object,
            _ => Object::new(),
        };
        for (name, text) in [("apiVersion", "validation/v1"), ("kind", "Validation")] {
            resource.entry(name).or_insert_with(|| text.into());
        }
        resource
    }

    fn wrap(&self, value: Value) -> Value {
        let container = match self.name {
            Some(name) => json!({ name: value }),
            None => json!([value]),
        };
        match self.parent {
            Some(parent) => parent.wrap(container),
            None => container,
        }
    }

    /// Takes the value at this path out of `resource`.
    fn take(&self, resource: &mut Value) -> Option<Value> {
        let container = self.container_mut(resource)?;
        match self.name {
            Some(name) => container.get_mut(name).map(Value::take),
            None => container.get_mut(0).map(Value::take),
        }
    }

    fn container_mut<'v>(&self, resource: &'v mut Value) -> Option<&'v mut Value> {
        let Some(parent) = self.parent else { return Some(resource) };
        let container = parent.container_mut(resource)?;
        match parent.name {
            Some(name) => container.get_mut(name),
            None => container.get_mut(0),
        }
    }
}

/// Prunes the defaults of `node` and all its descendants.
pub fn prune(node: &mut Node, meta_path: Option<&MetaPath<'_>>) {
    let meta_path = meta_path.filter(|_| !node.embedded);
    if let Some(default) = node.default.take() {
        node.default = match meta_path {
            None => Some(prune_default(default, node)),
            Some(meta_path) => {
                let mut resource = meta_path.wrap_in_resource(default);
                // Invalid fields are dropped rather than reported.
                let _ = embedded::coerce_root(&mut resource, false, true);
                meta_path.take(&mut Value::Object(resource))
            }
        };
    }
    if let Some(items) = &mut node.items {
        prune(items, MetaPath::item(meta_path).as_ref());
    }
    if let Additional::Schema(additional) = &mut node.additional {
        prune(additional, MetaPath::item(meta_path).as_ref());
    }
    let embedded = node.embedded;
    for (name, child) in &mut node.properties {
        prune(child, MetaPath::member(meta_path, embedded, name).as_ref());
    }
}

fn prune_default(mut default: Value, node: &Node) -> Value {
    prune::value(&mut default, node);
    let _ = embedded::coerce_value(&mut default, node);
    default
}
