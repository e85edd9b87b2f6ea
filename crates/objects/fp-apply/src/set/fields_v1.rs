//! Converts sets to and from `FieldsV1` (`fieldpath/serialize.go`). Each node is a JSON object, and
//! a member that also has children is marked with a `.` key. Keys are sorted, as they are when Go
//! serializes a map.

use fp_object::{Object, Value, json};

use super::{DEPTH_MAX, Set};
use crate::element::{self, Element};

/// An invalid `FieldsV1` value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("parsing key as path element: {0}")]
    Element(#[from] element::Error),
    #[error("ReadMapCB: expect {{ or n, but found {0}")]
    NotObject(&'static str),
    #[error("ReadMapCB: exceeded max depth")]
    TooDeep,
}

impl Set {
    pub fn from_value(value: &Value) -> Result<Self, Error> {
        Ok(read(value, 0)?.0)
    }

    pub fn to_value(&self) -> Value {
        Value::Object(self.to_object(false))
    }

    fn to_object(&self, is_member: bool) -> Object {
        let mut out = Object::new();
        if is_member && !(self.members.is_empty() && self.children.is_empty()) {
            out.insert(".".into(), Value::Object(Object::new()));
        }
        let mut members = self.members.iter().peekable();
        for (element, set) in &self.children {
            while let Some(member) = members.next_if(|member| *member < element) {
                out.insert(member.to_key(), Value::Object(Object::new()));
            }
            let is_member = members.next_if(|member| *member == element).is_some();
            out.insert(element.to_key(), Value::Object(set.to_object(is_member)));
        }
        for member in members {
            out.insert(member.to_key(), Value::Object(Object::new()));
        }
        out
    }
}

/// Parses a node. Returns its subtree and whether the node itself is a member.
fn read(value: &Value, depth: usize) -> Result<(Set, bool), Error> {
    let map = match value {
        Value::Object(map) => map,
        Value::Null => return Ok((Set::default(), true)),
        other => return Err(Error::NotObject(json::type_name(other))),
    };
    if depth > DEPTH_MAX {
        return Err(Error::TooDeep);
    }
    let mut set = Set::default();
    let mut is_member = false;
    for (key, nested) in map {
        if key == "." {
            is_member = true;
            continue;
        }
        let Some(element) = Element::parse(key)? else { continue };
        let (children, child_is_member) = read(nested, depth + 1)?;
        let has_children = !(children.members.is_empty() && children.children.is_empty());
        if has_children {
            set.children.push((element.clone(), children));
        }
        if child_is_member {
            set.members.push(element);
        }
    }
    if !set.members.is_sorted() {
        set.members.sort();
    }
    set.members.dedup();
    if !set.children.is_sorted_by(|(a, _), (b, _)| a <= b) {
        set.children.sort_by(|(a, _), (b, _)| a.cmp(b));
    }
    set.children.dedup_by(|(a, _), (b, _)| a == b);
    is_member |= set.members.is_empty() && set.children.is_empty();
    Ok((set, is_member))
}
