//! Removes fields from an object.

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Schema, TypeId};

use super::{Atom, AtomKind, item_element, root};
use crate::element::Element;
use crate::set::Set;

/// Removes `fields` from an object. A map or list that loses all its entries is kept as an empty
/// one. Removing any part of an atomic map or list empties it.
pub fn remove(schema: &Schema, object: Object, fields: &Set) -> Object {
    let walker = RemoveWalker { schema };
    match root(schema) {
        Some(map) => walker.remove_from_map(map, object, fields).unwrap_or_default(),
        None => object,
    }
}

struct RemoveWalker<'a> {
    schema: &'a Schema,
}

impl RemoveWalker<'_> {
    /// Removes `fields` from inside a value.
    fn remove_from_value(&self, id: TypeId, value: Value, fields: &Set) -> Value {
        let kind = Atom::deduce(self.schema.node(id), Some(&value)).kind();
        match (kind, value) {
            (AtomKind::Map(map), Value::Object(object)) => {
                Value::Object(self.remove_from_map(map, object, fields).unwrap_or_default())
            }
            (AtomKind::List(list), Value::Array(items)) => {
                Value::Array(self.remove_from_list(list, items, fields).unwrap_or_default())
            }
            (AtomKind::Scalar(_) | AtomKind::None, value) => value,
            (AtomKind::Map(_), Value::Array(_)) => Value::Array(Vec::new()),
            (AtomKind::List(_), Value::Object(_)) => Value::Object(Object::new()),
            (AtomKind::Map(_) | AtomKind::List(_), _) => Value::Null,
        }
    }

    fn remove_from_map(&self, map: &Map, object: Object, fields: &Set) -> Option<Object> {
        if object.is_empty() || map.atomic {
            return None;
        }
        let mut out = Object::new();
        for (name, value) in object {
            let element = Element::field(&name);
            if fields.has_member(&element) {
                continue;
            }
            let value =
                match (fields.child(&element).filter(|set| !set.is_empty()), map.member(&name)) {
                    (Some(nested), Some(id)) => self.remove_from_value(id, value, nested),
                    _ => value,
                };
            out.insert(name, value);
        }
        Some(out)
    }

    fn remove_from_list(&self, list: &List, items: Vec<Value>, fields: &Set) -> Option<Vec<Value>> {
        if items.is_empty() || list.kind == ListKind::Atomic {
            return None;
        }
        let mut out = Vec::with_capacity(items.len());
        for item in items {
            let Ok(element) = item_element(self.schema, list, &item) else {
                out.push(item);
                continue;
            };
            if fields.has_member(&element) {
                continue;
            }
            out.push(match fields.child(&element).filter(|set| !set.is_empty()) {
                Some(nested) => self.remove_from_value(list.item, item, nested),
                None => item,
            });
        }
        Some(out)
    }
}
