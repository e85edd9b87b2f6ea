//! Validates an object against its merge schema.

use std::collections::BTreeSet;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Scalar, Schema, TypeId};

use super::{Atom, AtomKind, ValidationErrors, item_element, root};
use crate::element::Element;
use crate::value::{GoSyntax, GoValue};

/// Validates an object. `allow_duplicates` permits list items with the same key, which stored
/// objects may contain.
pub fn validate(
    schema: &Schema,
    object: &Object,
    allow_duplicates: bool,
) -> Result<(), ValidationErrors> {
    let mut walker =
        ValidateWalker { schema, allow_duplicates, errors: ValidationErrors::default() };
    if let Some(map) = root(schema) {
        walker.map(map, object);
    }
    walker.errors.into_result()
}

struct ValidateWalker<'a> {
    schema: &'a Schema,
    allow_duplicates: bool,
    errors: ValidationErrors,
}

impl ValidateWalker<'_> {
    fn value(&mut self, id: TypeId, value: &Value) {
        let kind = Atom::deduce(self.schema.node(id), Some(value)).kind();
        match (kind, value) {
            (AtomKind::None, _) => self.errors.push("schema error: invalid atom: inlined"),
            (_, Value::Null) => {}
            (AtomKind::Scalar(scalar), _) => {
                if let Some(reason) = scalar_error(scalar, value) {
                    self.errors.push(reason);
                }
            }
            (AtomKind::Map(map), Value::Object(object)) => self.map(map, object),
            (AtomKind::Map(_), other) => {
                self.errors.push(format!("expected map, got &{{{}}}", GoValue(other)))
            }
            (AtomKind::List(list), Value::Array(items)) => self.list(list, items),
            (AtomKind::List(_), other) => {
                self.errors.push(format!("expected list, got &{{{}}}", GoValue(other)))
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
                self.errors.prefix_paths(from, &Element::field(name));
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
                    Err(reason) => return self.errors.push(format!("element {i}: {reason}")),
                }
            };
            if list.kind != ListKind::Atomic
                && !self.allow_duplicates
                && !seen.insert(element.clone())
            {
                self.errors.push(format!("duplicate entries for key {element}"));
            }
            let from = self.errors.len();
            self.value(list.item, item);
            if self.errors.len() > from {
                self.errors.prefix_paths(from, &element);
            }
        }
    }
}

/// Returns an error message if a non-null value does not have the given scalar type.
fn scalar_error(scalar: Scalar, value: &Value) -> Option<String> {
    let is_scalar = matches!(value, Value::Bool(_) | Value::Number(_) | Value::String(_));
    match scalar {
        Scalar::Numeric if !value.is_number() => {
            Some(format!("expected numeric (int or float), got {}", fp_go::type_of(value)))
        }
        Scalar::String if !value.is_string() => {
            let formatted = GoSyntax(value);
            Some(format!("expected string, got &value.valueUnstructured{{Value:{formatted}}}"))
        }
        Scalar::Boolean if !value.is_boolean() => {
            Some(format!("expected boolean, got &{{{}}}", GoValue(value)))
        }
        Scalar::Untyped if !is_scalar => {
            Some(format!("expected any scalar, got &{{{}}}", GoValue(value)))
        }
        _ => None,
    }
}
