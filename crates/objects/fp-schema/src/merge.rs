//! Merge schemas for server-side apply (`fp-apply`). They specify whether each field is atomic or
//! granular, and how list items are identified.
//!
//! Built-ins and custom resources use the same representation. It is derived from their OpenAPI
//! schemas following `kube-openapi/pkg/schemaconv`.
//!
//! Invariant: every [`TypeId`] in a schema refers to one of its nodes.

mod build;

use fp_object::Value;

/// Looks up the schema of a built-in component by name.
pub type ComponentLookup<'a> = &'a dyn Fn(&str) -> Option<&'static Value>;

/// The index of a type. It is only valid in the [`Schema`] it came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TypeId(u32);

impl TypeId {
    /// Any value. Maps and lists are atomic.
    pub const ATOMIC: Self = Self(0);
    /// Any value. Maps are merged by member, and lists are atomic.
    pub const DEDUCED: Self = Self(1);
    pub const STRING: Self = Self(2);
    pub const NUMERIC: Self = Self(3);
    pub const BOOLEAN: Self = Self(4);
    /// Any scalar.
    pub const SCALAR: Self = Self(5);
}

/// The merge types of one kind.
#[derive(Debug)]
pub struct Schema {
    nodes: Vec<Node>,
    root: TypeId,
}

impl Schema {
    pub fn root(&self) -> TypeId {
        self.root
    }

    pub fn node(&self, id: TypeId) -> &Node {
        &self.nodes[id.0 as usize]
    }
}

/// A type. If more than one of `scalar`, `list` and `map` is set, the one that matches the value
/// applies.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub scalar: Option<Scalar>,
    pub list: Option<List>,
    pub map: Option<Map>,
    /// Whether this is a named component rather than an inline type.
    pub named: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    Numeric,
    String,
    Boolean,
    Untyped,
}

#[derive(Clone, Debug)]
pub struct List {
    pub item: TypeId,
    pub kind: ListKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListKind {
    Atomic,
    Set,
    /// Items are identified by these key fields.
    Map(Box<[Box<str>]>),
}

#[derive(Clone, Debug)]
pub struct Map {
    /// Sorted by name.
    pub fields: Box<[Field]>,
    /// The type of members not listed in `fields`, or `None` if they are not allowed.
    pub additional: Option<TypeId>,
    pub atomic: bool,
}

#[derive(Clone, Debug)]
pub struct Field {
    pub name: Box<str>,
    pub id: TypeId,
    pub default: Option<Value>,
}

impl Map {
    pub fn field(&self, name: &str) -> Option<&Field> {
        let index = self.fields.binary_search_by(|field| (*field.name).cmp(name)).ok()?;
        Some(&self.fields[index])
    }

    /// Returns the type of a member, falling back to `additional` if it is not a declared field.
    pub fn member(&self, name: &str) -> Option<TypeId> {
        self.field(name).map(|field| field.id).or(self.additional)
    }
}

#[cfg(test)]
mod tests;
