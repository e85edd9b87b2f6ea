//! Compares two objects field by field.

use std::collections::BTreeMap;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Schema, TypeId};

use super::{Atom, AtomKind, item_element, root};
use crate::element::Element;
use crate::set::Set;
use crate::value;

/// The fields in which the second object differs from the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub added: Set,
    pub modified: Set,
    pub removed: Set,
}

impl Comparison {
    /// Removes `fields` and their descendants from the comparison.
    pub fn exclude(self, fields: &Set) -> Self {
        Self {
            added: self.added.recursive_difference(fields),
            modified: self.modified.recursive_difference(fields),
            removed: self.removed.recursive_difference(fields),
        }
    }
}

/// The change to a field itself, ignoring its children.
#[derive(Clone, Copy, PartialEq)]
enum FieldChange {
    Unchanged,
    Added,
    Modified,
    Removed,
}

pub fn compare(schema: &Schema, lhs: &Object, rhs: &Object) -> Comparison {
    let walker = CompareWalker { schema };
    let mut out = Comparison::default();
    if let Some(map) = root(schema).filter(|map| !map.atomic) {
        walker.compare_maps(map, Some(lhs), Some(rhs), &mut out);
    }
    out
}

struct CompareWalker<'a> {
    schema: &'a Schema,
}

type Pair<'v> = (Option<&'v Value>, Option<&'v Value>);

impl CompareWalker<'_> {
    fn compare_value(&self, id: TypeId, pair: Pair<'_>, out: &mut Comparison) -> FieldChange {
        let (lhs, rhs) = pair;
        let node = self.schema.node(id);
        let (left, right) = (Atom::deduce(node, lhs), Atom::deduce(node, rhs));
        let is_leaf = match (lhs, rhs) {
            (_, None) => self.compare_children(left, pair, out),
            (None, _) => self.compare_children(right, pair, out),
            _ if left.has_same_kinds(right) => self.compare_children(right, pair, out),
            // The value changed its type, so compare it as both types and combine the results.
            _ => {
                let mut other = Comparison::default();
                let leaf_left = self.compare_children(left, pair, &mut other);
                let leaf_right = self.compare_children(right, pair, out);
                let union_into = |a: &mut Set, b: Set| *a = Set::union([std::mem::take(a), b]);
                union_into(&mut out.added, other.added);
                union_into(&mut out.modified, other.modified);
                union_into(&mut out.removed, other.removed);
                leaf_left || leaf_right
            }
        };
        match pair {
            (None, _) => FieldChange::Added,
            (_, None) => FieldChange::Removed,
            (Some(lhs), Some(rhs)) if is_leaf && !value::equal(lhs, rhs) => FieldChange::Modified,
            _ => FieldChange::Unchanged,
        }
    }

    /// Compares the children of two values. Returns true if the values are leaves.
    fn compare_children<'v>(
        &self,
        atom: Atom<'_>,
        (lhs, rhs): Pair<'v>,
        out: &mut Comparison,
    ) -> bool {
        match atom.kind() {
            AtomKind::Scalar(_) | AtomKind::None => true,
            AtomKind::Map(map) => {
                let (lhs, rhs) = (lhs.and_then(Value::as_object), rhs.and_then(Value::as_object));
                let empty = lhs.is_none_or(Object::is_empty) && rhs.is_none_or(Object::is_empty);
                if map.atomic || empty {
                    return true;
                }
                self.compare_maps(map, lhs, rhs, out);
                false
            }
            AtomKind::List(list) => {
                let items = |value: &'v Value| value.as_array().map_or(&[][..], Vec::as_slice);
                let (lhs, rhs) = (lhs.map_or(&[][..], items), rhs.map_or(&[][..], items));
                if list.kind == ListKind::Atomic || lhs.is_empty() && rhs.is_empty() {
                    return true;
                }
                self.compare_lists(list, lhs, rhs, out);
                false
            }
        }
    }

    fn compare_maps(
        &self,
        map: &Map,
        lhs: Option<&Object>,
        rhs: Option<&Object>,
        out: &mut Comparison,
    ) {
        let mut left = lhs.into_iter().flatten().peekable();
        let mut right = rhs.into_iter().flatten().peekable();
        loop {
            let (name, pair) = match (left.peek(), right.peek()) {
                (None, None) => return,
                (Some((l, _)), Some((r, _))) if l == r => {
                    let (name, value) = left.next().expect("peek returned an item");
                    (name, (Some(value), right.next().map(|(_, value)| value)))
                }
                (Some((l, _)), r) if r.is_none_or(|(r, _)| l < r) => {
                    let (name, value) = left.next().expect("peek returned an item");
                    (name, (Some(value), None))
                }
                _ => {
                    let (name, value) = right.next().expect("peek returned an item");
                    (name, (None, Some(value)))
                }
            };
            if let Some(id) = map.member(name) {
                let mut nested = Comparison::default();
                let change = self.compare_value(id, pair, &mut nested);
                record_change(out, change, nested, || Element::field(name));
            }
        }
    }

    fn compare_lists(&self, list: &List, lhs: &[Value], rhs: &[Value], out: &mut Comparison) {
        let mut by_element: BTreeMap<Element, (Vec<&Value>, Vec<&Value>)> = BTreeMap::new();
        for item in lhs {
            if let Ok(element) = item_element(self.schema, list, item) {
                by_element.entry(element).or_default().0.push(item);
            }
        }
        for item in rhs {
            if let Ok(element) = item_element(self.schema, list, item) {
                by_element.entry(element).or_default().1.push(item);
            }
        }
        for (element, (lhs, rhs)) in by_element {
            let mut nested = Comparison::default();
            let mut compare_item = |lhs: Option<&Value>, rhs: Option<&Value>| {
                self.compare_value(list.item, (lhs, rhs), &mut nested)
            };
            // Items with duplicate keys are compared as a group.
            let changes = match (lhs.as_slice(), rhs.as_slice()) {
                ([] | [_], [] | [_]) => [
                    compare_item(lhs.first().copied(), rhs.first().copied()),
                    FieldChange::Unchanged,
                ],
                ([_, _, ..], [_, _, ..]) => {
                    let same = lhs.len() == rhs.len()
                        && lhs.iter().zip(&rhs).all(|(a, b)| value::equal(a, b));
                    [
                        if same { FieldChange::Unchanged } else { FieldChange::Modified },
                        FieldChange::Unchanged,
                    ]
                }
                ([_, _, ..], []) => [FieldChange::Removed, FieldChange::Unchanged],
                ([_, _, ..], [one]) => [compare_item(None, Some(one)), FieldChange::Removed],
                ([], _) => [FieldChange::Added, FieldChange::Unchanged],
                ([one], _) => [compare_item(Some(one), None), FieldChange::Added],
            };
            record_change(out, changes[1], Comparison::default(), || element.clone());
            record_change(out, changes[0], nested, || element.clone());
        }
    }
}

/// Records the changes to a field and its children under `element`. Must be called in element
/// order.
fn record_change(
    out: &mut Comparison,
    change: FieldChange,
    nested: Comparison,
    element: impl Fn() -> Element,
) {
    match change {
        FieldChange::Unchanged => {}
        FieldChange::Added => out.added.members.push(element()),
        FieldChange::Modified => out.modified.members.push(element()),
        FieldChange::Removed => out.removed.members.push(element()),
    }
    for (set, nested) in [
        (&mut out.added, nested.added),
        (&mut out.modified, nested.modified),
        (&mut out.removed, nested.removed),
    ] {
        if !nested.members.is_empty() || !nested.children.is_empty() {
            set.children.push((element(), nested));
        }
    }
}
