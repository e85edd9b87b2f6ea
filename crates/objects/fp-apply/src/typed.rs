//! Schema-aware operations on objects: validating, listing fields, comparing, merging and removing
//! fields (`structured-merge-diff/typed`).
//!
//! All functions take whole objects. The inputs to `merge`, `remove` and `compare` must already be
//! validated.

mod compare;
mod errors;
mod field_set;
mod merge;
mod reconcile;
mod remove;
mod validate;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Node, Scalar, Schema};

use crate::element::Element;

pub use compare::{Comparison, compare};
pub use errors::ValidationErrors;
pub use field_set::field_set;
pub use merge::merge;
pub use reconcile::{reconcile, with_named_parents};
pub use remove::remove;
pub use validate::validate;

/// The representations that a type allows: scalar, list or map. structured-merge-diff calls this an
/// atom.
#[derive(Clone, Copy)]
struct Atom<'a> {
    scalar: Option<Scalar>,
    list: Option<&'a List>,
    map: Option<&'a Map>,
}

enum AtomKind<'a> {
    Scalar(Scalar),
    List(&'a List),
    Map(&'a Map),
    None,
}

impl<'a> Atom<'a> {
    fn from_node(node: &'a Node) -> Self {
        Self { scalar: node.scalar, list: node.list.as_ref(), map: node.map.as_ref() }
    }

    /// Narrows the type to the representation that `value` has, if the type allows it.
    fn deduce(node: &'a Node, value: Option<&Value>) -> Self {
        let all = Self::from_node(node);
        let none = Self { scalar: None, list: None, map: None };
        match value {
            Some(Value::Bool(_) | Value::Number(_) | Value::String(_)) if all.scalar.is_some() => {
                Self { scalar: all.scalar, ..none }
            }
            Some(Value::Array(_)) if all.list.is_some() => Self { list: all.list, ..none },
            Some(Value::Object(_)) if all.map.is_some() => Self { map: all.map, ..none },
            _ => all,
        }
    }

    fn has_same_kinds(self, other: Self) -> bool {
        self.scalar.is_some() == other.scalar.is_some()
            && self.list.is_some() == other.list.is_some()
            && self.map.is_some() == other.map.is_some()
    }

    fn kind(self) -> AtomKind<'a> {
        match self {
            Self { map: Some(map), .. } => AtomKind::Map(map),
            Self { scalar: Some(scalar), .. } => AtomKind::Scalar(scalar),
            Self { list: Some(list), .. } => AtomKind::List(list),
            _ => AtomKind::None,
        }
    }
}

/// Returns the map type of the top-level object.
fn root(schema: &Schema) -> Option<&Map> {
    schema.node(schema.root()).map.as_ref()
}

/// Returns the path element that identifies an item of an associative list.
fn item_element(schema: &Schema, list: &List, item: &Value) -> Result<Element, String> {
    match &list.kind {
        ListKind::Atomic => Err("invalid indexing of non-associative list".into()),
        ListKind::Set => match item {
            Value::Object(_) => {
                Err("associative list without keys has an element that's a map type".into())
            }
            Value::Array(_) => Err("not supported: associative list with lists as elements".into()),
            Value::Null => {
                Err("associative list without keys has an element that's an explicit null".into())
            }
            scalar => Ok(Element::Value(Box::new(scalar.clone()))),
        },
        ListKind::Map(keys) => match item {
            Value::Null => Err("associative list with keys may not have a null element".into()),
            Value::Object(item) => keyed_element(schema, list, keys, item),
            _ => Err("associative list with keys may not have non-map elements".into()),
        },
    }
}

fn keyed_element(
    schema: &Schema,
    list: &List,
    keys: &[Box<str>],
    item: &Object,
) -> Result<Element, String> {
    let mut key_fields = Vec::with_capacity(keys.len());
    for key in keys {
        if let Some(value) = item.get(&**key) {
            key_fields.push((key.clone(), value.clone()));
            continue;
        }
        let Some(map) = &schema.node(list.item).map else {
            let reason = "associative list may not have non-map types";
            return Err(format!("couldn't find default value for {key}: {reason}"));
        };
        if let Some(default) = map.field(key).and_then(|field| field.default.as_ref()) {
            key_fields.push((key.clone(), default.clone()));
        }
    }
    if key_fields.is_empty() && !keys.is_empty() {
        let keys: Vec<String> = keys.iter().map(|key| fp_go::quote(key)).collect();
        return Err(format!(
            "associative list with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
            keys.join(" ")
        ));
    }
    key_fields.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(Element::Key(key_fields.into()))
}
