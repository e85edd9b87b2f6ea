//! Merges one object into another.

use std::collections::BTreeMap;

use fp_object::{Object, Value};
use fp_schema::merge::{List, ListKind, Map, Schema, TypeId};

use super::{Atom, AtomKind, item_element, root};
use crate::element::Element;

/// Merges `overlay` into `base`. Both must be valid for the schema. If both set a leaf, `overlay`
/// wins. In associative lists, the items of `overlay` keep their relative order.
pub fn merge(schema: &Schema, base: &Object, overlay: &Object) -> Object {
    let walker = MergeWalker { schema };
    match root(schema) {
        Some(map) if !map.atomic => walker.merge_maps(map, Some(base), overlay),
        _ => overlay.clone(),
    }
}

struct MergeWalker<'a> {
    schema: &'a Schema,
}

impl MergeWalker<'_> {
    /// Merges two values. Returns `None` if the merged map or list ends up empty.
    fn merge_values<'v>(&self, id: TypeId, base: &'v Value, overlay: &'v Value) -> Option<Value> {
        match Atom::deduce(self.schema.node(id), Some(overlay)).kind() {
            AtomKind::Map(map) => {
                let (base, overlay_map) = (base.as_object(), overlay.as_object());
                let empty =
                    base.is_none_or(Object::is_empty) && overlay_map.is_none_or(Object::is_empty);
                if map.atomic || empty {
                    return Some(overlay.clone());
                }
                let none = Object::new();
                let out = self.merge_maps(map, base, overlay_map.unwrap_or(&none));
                (!out.is_empty()).then_some(Value::Object(out))
            }
            AtomKind::List(list) => {
                let items = |value: &'v Value| value.as_array().map_or(&[][..], Vec::as_slice);
                let (base, overlay_items) = (items(base), items(overlay));
                if list.kind == ListKind::Atomic || base.is_empty() && overlay_items.is_empty() {
                    return Some(overlay.clone());
                }
                let out = self.merge_lists(list, base, overlay_items);
                (!out.is_empty()).then_some(Value::Array(out))
            }
            AtomKind::Scalar(_) | AtomKind::None => Some(overlay.clone()),
        }
    }

    fn merge_maps(&self, map: &Map, base: Option<&Object>, overlay: &Object) -> Object {
        let mut out = base.cloned().unwrap_or_default();
        for (name, overlay) in overlay {
            let merged = match (base.and_then(|base| base.get(name)), map.member(name)) {
                (Some(base), Some(id)) => self.merge_values(id, base, overlay),
                _ => Some(overlay.clone()),
            };
            match merged {
                Some(merged) => drop(out.insert(name.clone(), merged)),
                None => drop(out.remove(name)),
            }
        }
        out
    }
    /// Merges two associative lists. Items that are only in `base` keep their position relative to
    /// the shared items.
    fn merge_lists(&self, list: &List, base: &[Value], overlay: &[Value]) -> Vec<Value> {
        let mut index = ElementIds::default();
        let left = index.assign_ids(base.iter().map(|item| item_element(self.schema, list, item)));
        let right =
            index.assign_ids(overlay.iter().map(|item| item_element(self.schema, list, item)));
        let n = index.ids.len();
        let (mut left_by_id, mut right_by_id) = (vec![None; n], vec![None; n]);
        for (id, item) in left.iter().zip(base).filter_map(|(id, item)| Some(((*id)?, item))) {
            // Items with duplicate keys are merged as if they were null.
            left_by_id[id] = Some(if left_by_id[id].is_some() { &Value::Null } else { item });
        }
        for (id, item) in right.iter().zip(overlay).filter_map(|(id, item)| Some(((*id)?, item))) {
            right_by_id[id].get_or_insert(item);
        }
        let left: Vec<(usize, &Value)> =
            left.into_iter().zip(base).filter_map(|(id, item)| Some((id?, item))).collect();
        let right: Vec<usize> = right.into_iter().flatten().collect();
        let mut shared = right.iter().filter(|id| left_by_id[**id].is_some()).peekable();
        let merged = |id: usize| match (left_by_id[id], right_by_id[id]) {
            (Some(base), Some(overlay)) => self.merge_values(list.item, base, overlay),
            (_, overlay) => overlay.cloned(),
        };

        let mut out = Vec::with_capacity(left.len().max(right.len()));
        let mut done = vec![false; n];
        let (mut l, mut r) = (0, 0);
        while l < left.len() || r < right.len() {
            if let (Some((id, _)), Some(overlay)) = (left.get(l), right.get(r)) {
                if id == overlay {
                    done[*id] = true;
                    out.extend(merged(*id));
                    (l, r) = (l + 1, r + 1);
                    shared.next();
                    continue;
                }
                if right_by_id[*id].is_some() && shared.peek().is_some_and(|next| *next != id) {
                    l += 1;
                    continue;
                }
            }
            if let Some((id, item)) = left.get(l) {
                if right_by_id[*id].is_none() {
                    out.push((*item).clone());
                    l += 1;
                    continue;
                }
                if done[*id] {
                    l += 1;
                }
            }
            if let Some(id) = right.get(r) {
                done[*id] = true;
                out.extend(merged(*id));
                r += 1;
                shared.next_if(|next| *next == id);
            }
        }
        out
    }
}

/// Assigns a number to each distinct element.
#[derive(Default)]
struct ElementIds {
    ids: BTreeMap<Element, usize>,
}

impl ElementIds {
    fn assign_ids(
        &mut self,
        all: impl Iterator<Item = Result<Element, String>>,
    ) -> Vec<Option<usize>> {
        all.map(|element| {
            let next = self.ids.len();
            Some(*self.ids.entry(element.ok()?).or_insert(next))
        })
        .collect()
    }
}
