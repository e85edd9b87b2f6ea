//! Whether an object fits its type.

use std::collections::BTreeSet;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Scalar, Schema, TypeId};

use super::{Form, Forms, Invalid, item_element, root};
use crate::element::Element;
use crate::value::{Plain, Syntax};

/// Checks an object. With `duplicates`, as in objects that are stored already, a list may hold
/// items that cannot be told apart.
pub fn validate(schema: &Schema, object: &Object, duplicates: bool) -> Result<(), Invalid> {
    let mut walk = Walk { schema, duplicates, errors: Invalid::default() };
    if let Some(map) = root(schema) {
        walk.map(map, object);
    }
    walk.errors.into_result()
}

struct Walk<'a> {
    schema: &'a Schema,
    duplicates: bool,
    errors: Invalid,
}

impl Walk<'_> {
    fn value(&mut self, id: TypeId, value: &Value) {
        let form = Forms::deduce(self.schema.node(id), Some(value)).form();
        match (form, value) {
            (Form::None, _) => self.errors.push("schema error: invalid atom: inlined"),
            (_, Value::Null) => {}
            (Form::Scalar(scalar), _) => {
                if let Some(why) = scalar_error(scalar, value) {
                    self.errors.push(why);
                }
            }
            (Form::Map(map), Value::Object(object)) => self.map(map, object),
            (Form::Map(_), other) => {
                self.errors.push(format!("expected map, got &{{{}}}", Plain(other)))
            }
            (Form::List(list), Value::Array(items)) => self.list(list, items),
            (Form::List(_), other) => {
                self.errors.push(format!("expected list, got &{{{}}}", Plain(other)))
            }
        }
    }

    fn map(&mut self, map: &Map, object: &Object) {
        for (name, value) in object {
            let from = self.errors.len();
            match map.member(name) {
                Some(id) => self.value(id, value),
                None => self.errors.push("field not declared in schema"),
            }
            if self.errors.len() > from {
                self.errors.within(from, &Element::field(name));
            }
        }
    }

    fn list(&mut self, list: &List, items: &[Value]) {
        let mut seen = BTreeSet::new();
        for (i, item) in items.iter().enumerate() {
            let element = if list.kind == ListKind::Atomic {
                Element::Index(i64::try_from(i).unwrap_or(i64::MAX))
            } else {
                match item_element(self.schema, list, item) {
                    Ok(element) => element,
                    Err(why) => return self.errors.push(format!("element {i}: {why}")),
                }
            };
            if list.kind != ListKind::Atomic && !self.duplicates && !seen.insert(element.clone()) {
                self.errors.push(format!("duplicate entries for key {element}"));
            }
            let from = self.errors.len();
            self.value(list.item, item);
            if self.errors.len() > from {
                self.errors.within(from, &element);
            }
        }
    }
}

/// What is wrong with a value, not null, as a scalar of this type.
fn scalar_error(scalar: Scalar, value: &Value) -> Option<String> {
    let is_scalar = matches!(value, Value::Bool(_) | Value::Number(_) | Value::String(_));
    match scalar {
        Scalar::Numeric if !value.is_number() => {
            Some(format!("expected numeric (int or float), got {}", fp_go::type_of(value)))
        }
        Scalar::String if !value.is_string() => {
            let shown = Syntax(value);
            Some(format!("expected string, got &value.valueUnstructured{{Value:{shown}}}"))
        }
        Scalar::Boolean if !value.is_boolean() => {
            Some(format!("expected boolean, got &{{{}}}", Plain(value)))
        }
        Scalar::Untyped if !is_scalar => {
            Some(format!("expected any scalar, got &{{{}}}", Plain(value)))
        }
        _ => None,
    }
}
