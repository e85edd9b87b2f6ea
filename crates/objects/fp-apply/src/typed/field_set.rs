//! Computes the set of fields in an object.

use std::collections::BTreeMap;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Schema, TypeId};

use super::{Atom, AtomKind, item_element, root};
use crate::element::Element;
use crate::set::Set;

/// Returns the paths of an object's leaves, list items and undeclared map entries.
pub fn field_set(schema: &Schema, object: &Object) -> Set {
    let walker = FieldSetWalker { schema };
    root(schema).map(|map| walker.map(map, object)).unwrap_or_default()
}

struct FieldSetWalker<'a> {
    schema: &'a Schema,
}

impl FieldSetWalker<'_> {
    /// Returns whether the value is a leaf, and the set of fields inside it.
    fn value(&self, id: TypeId, value: &Value) -> (bool, Set) {
        match Atom::deduce(self.schema.node(id), Some(value)).kind() {
            AtomKind::Scalar(_) => (true, Set::default()),
            AtomKind::Map(map) if map.atomic => (true, Set::default()),
            AtomKind::List(list) if list.kind == ListKind::Atomic => (true, Set::default()),
            AtomKind::Map(map) => match value {
                Value::Object(object) => (false, self.map(map, object)),
                _ => (false, Set::default()),
            },
            AtomKind::List(list) => match value {
                Value::Array(items) => (false, self.list(list, items)),
                _ => (false, Set::default()),
            },
            AtomKind::None => (false, Set::default()),
        }
    }

    fn map(&self, map: &Map, object: &Object) -> Set {
        let mut set = Set::default();
        for (name, value) in object {
            let field = map.field(name);
            let Some(id) = field.map(|field| field.id).or(map.additional) else { continue };
            let (is_leaf, nested) = self.value(id, value);
            let is_empty = value.is_null() || value.as_object().is_some_and(Object::is_empty);
            if is_leaf || is_empty || field.is_none() {
                set.members.push(Element::field(name));
            }
            if !nested.is_empty() {
                set.children.push((Element::field(name), nested));
            }
        }
        set
    }

    fn list(&self, list: &List, items: &[Value]) -> Set {
        let mut by_element: BTreeMap<Element, Option<&Value>> = BTreeMap::new();
        for item in items {
            if let Ok(element) = item_element(self.schema, list, item) {
                // Items with duplicate keys count as a single field whose content has no owner.
                by_element.entry(element).and_modify(|item| *item = None).or_insert(Some(item));
            }
        }
        let mut set = Set::default();
        for (element, item) in by_element {
            let nested = item.map(|item| self.value(list.item, item).1).unwrap_or_default();
            if !nested.is_empty() {
                set.children.push((element.clone(), nested));
            }
            set.members.push(element);
        }
        set
    }
}
