//! Adapts stored field sets to the current schema.

use fp_schema::merge::{ListKind, Map, Node, Scalar, Schema, TypeId};

use super::{Atom, AtomKind};
use crate::element::Element;
use crate::set::Set;

/// Updates a set for maps and lists that have become atomic: a manager that owned any part of one
/// now owns all of it. Returns `None` if the set is unchanged.
pub fn reconcile(schema: &Schema, set: &Set) -> Option<Set> {
    let walker = ReconcileWalker { schema };
    match Atom::from_node(schema.node(schema.root())).kind() {
        AtomKind::Map(map) if !walker.is_deduced(map) => walker.reconcile_map(map, set),
        _ => None,
    }
}

struct ReconcileWalker<'a> {
    schema: &'a Schema,
}

/// The change to one field of a set.
enum FieldUpdate {
    Unchanged,
    /// The field is now atomic, so it becomes a member and loses its children.
    NowAtomic,
    Changed(Set),
}

impl ReconcileWalker<'_> {
    fn is_deduced(&self, map: &Map) -> bool {
        let untyped = |node: &Node| !node.named && node.scalar == Some(Scalar::Untyped);
        let rest =
            map.additional.is_some_and(|id| id == TypeId::DEDUCED || untyped(self.schema.node(id)));
        rest && map.fields.is_empty()
    }

    /// Reconciles one field. `is_leaf` is true for a member without children.
    fn reconcile_field(&self, id: TypeId, nested: Option<&Set>, is_leaf: bool) -> FieldUpdate {
        let changed = |set: Option<Set>| set.map_or(FieldUpdate::Unchanged, FieldUpdate::Changed);
        match Atom::from_node(self.schema.node(id)).kind() {
            AtomKind::Map(map) if self.is_deduced(map) => FieldUpdate::Unchanged,
            AtomKind::Map(map) if !is_leaf && map.atomic => {
                if nested.is_some_and(|set| !set.is_empty()) {
                    FieldUpdate::NowAtomic
                } else {
                    FieldUpdate::Unchanged
                }
            }
            AtomKind::Map(map) => changed(nested.and_then(|set| self.reconcile_map(map, set))),
            AtomKind::List(list) if !is_leaf && list.kind == ListKind::Atomic => {
                FieldUpdate::NowAtomic
            }
            AtomKind::List(list) => {
                changed(nested.and_then(|set| self.reconcile_children(set, &|_| Some(list.item))))
            }
            AtomKind::Scalar(_) | AtomKind::None => FieldUpdate::Unchanged,
        }
    }

    fn reconcile_map(&self, map: &Map, set: &Set) -> Option<Set> {
        self.reconcile_children(set, &|element| match element {
            Element::Field(name) => map.member(name),
            _ => map.additional,
        })
    }

    fn reconcile_children(
        &self,
        set: &Set,
        id_of: &dyn Fn(&Element) -> Option<TypeId>,
    ) -> Option<Set> {
        let mut now_atomic = Set::default();
        let mut children = Vec::new();
        let mut is_changed = false;
        for (element, nested) in &set.children {
            let update = id_of(element)
                .map_or(FieldUpdate::Unchanged, |id| self.reconcile_field(id, Some(nested), false));
            match update {
                FieldUpdate::Unchanged => children.push((element.clone(), nested.clone())),
                FieldUpdate::NowAtomic => {
                    is_changed = true;
                    now_atomic.members.push(element.clone());
                }
                FieldUpdate::Changed(nested) => {
                    is_changed = true;
                    children.push((element.clone(), nested));
                }
            }
        }
        is_changed.then(|| Set::union([Set { members: set.members.clone(), children }, now_atomic]))
    }
}

/// Returns a copy of `set` in which every declared field that has children is also a member.
pub fn with_named_parents(schema: &Schema, set: &Set) -> Set {
    add_named_parents(schema, Some(schema.root()), set)
}

fn add_named_parents(schema: &Schema, id: Option<TypeId>, set: &Set) -> Set {
    let node = id.map(|id| schema.node(id));
    let map = node.and_then(|node| node.map.as_ref());
    let mut members = set.members.clone();
    let mut children = Vec::with_capacity(set.children.len());
    for (element, nested) in &set.children {
        let (declared, id) = match element {
            Element::Field(name) => {
                (map.is_some_and(|map| map.field(name).is_some()), map.and_then(|m| m.member(name)))
            }
            Element::Key(_) => (false, node.and_then(|node| node.list.as_ref()).map(|l| l.item)),
            _ => (false, None),
        };
        if declared {
            members.push(element.clone());
        }
        children.push((element.clone(), add_named_parents(schema, id, nested)));
    }
    if !members.is_sorted() {
        members.sort();
    }
    members.dedup();
    Set { members, children }
}
