//! Values by their merge types: check, name their fields, compare, merge, take away
//! (`structured-merge-diff/typed`).
//!
//! The functions take whole objects; what `merge`, `remove` and `compare` are given has been
//! validated.

mod compare;
mod field_set;
mod invalid;
mod merge;
mod reconcile;
mod remove;
mod validate;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Node, Scalar, Schema};

use crate::element::Element;

pub use compare::{Comparison, compare};
pub use field_set::field_set;
pub use invalid::Invalid;
pub use merge::merge;
pub use reconcile::{ensure_named, reconcile};
pub use remove::remove;
pub use validate::validate;

/// What is left of a type's forms once a value has spoken.
#[derive(Clone, Copy)]
struct Forms<'a> {
    scalar: Option<Scalar>,
    list: Option<&'a List>,
    map: Option<&'a Map>,
}

enum Form<'a> {
    Scalar(Scalar),
    List(&'a List),
    Map(&'a Map),
    None,
}

impl<'a> Forms<'a> {
    fn of(node: &'a Node) -> Self {
        Self { scalar: node.scalar, list: node.list.as_ref(), map: node.map.as_ref() }
    }

    /// Only the form that the value has, when the type has it.
    fn deduce(node: &'a Node, value: Option<&Value>) -> Self {
        let all = Self::of(node);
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

    fn same(self, other: Self) -> bool {
        self.scalar.is_some() == other.scalar.is_some()
            && self.list.is_some() == other.list.is_some()
            && self.map.is_some() == other.map.is_some()
    }

    fn form(self) -> Form<'a> {
        match self {
            Self { map: Some(map), .. } => Form::Map(map),
            Self { scalar: Some(scalar), .. } => Form::Scalar(scalar),
            Self { list: Some(list), .. } => Form::List(list),
            _ => Form::None,
        }
    }
}

/// The map type of whole objects.
fn root(schema: &Schema) -> Option<&Map> {
    schema.node(schema.root()).map.as_ref()
}

/// How an item of a list that merges is told apart.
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
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        if let Some(value) = item.get(&**key) {
            found.push((key.clone(), value.clone()));
            continue;
        }
        let Some(map) = &schema.node(list.item).map else {
            let why = "associative list may not have non-map types";
            return Err(format!("couldn't find default value for {key}: {why}"));
        };
        if let Some(default) = map.field(key).and_then(|field| field.default.as_ref()) {
            found.push((key.clone(), default.clone()));
        }
    }
    if found.is_empty() && !keys.is_empty() {
        let keys: Vec<String> = keys.iter().map(|key| fp_go::quote(key)).collect();
        return Err(format!(
            "associative list with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
            keys.join(" ")
        ));
    }
    found.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(Element::Key(found.into()))
}
