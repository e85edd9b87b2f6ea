//! How the parts of an object merge: for each place of a kind whether it is one value or many, and
//! by what the items of its lists are told apart. Server-side apply works by it (`fp-apply`).
//!
//! One tree for built-ins and custom resources, made of their OpenAPI schema by the rules of
//! `kube-openapi/pkg/schemaconv`.
//! Invariant: every [`TypeId`] of a schema names one of its nodes.

mod build;

use fp_object::Value;

/// Gives the schema of a built-in component by its name.
pub type Component<'a> = &'a dyn Fn(&str) -> Option<&'static Value>;

/// The type of one place, valid in its own [`Schema`] only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TypeId(u32);

impl TypeId {
    /// Anything; maps and lists in it are one value each.
    pub const ATOMIC: Self = Self(0);
    /// Anything; the members of maps merge, lists are one value.
    pub const DEDUCED: Self = Self(1);
    pub const STRING: Self = Self(2);
    pub const NUMERIC: Self = Self(3);
    pub const BOOLEAN: Self = Self(4);
    /// Any scalar.
    pub const SCALAR: Self = Self(5);
}

/// A kind's types.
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

/// What a value of a type may be. With several forms, the value decides.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub scalar: Option<Scalar>,
    pub list: Option<List>,
    pub map: Option<Map>,
    /// A component of its own, not written where it is used.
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
    /// The items' key members.
    Map(Box<[Box<str>]>),
}

#[derive(Clone, Debug)]
pub struct Map {
    /// Sorted by name.
    pub fields: Box<[Field]>,
    /// The type of members that are no field; `None`: there are none.
    pub rest: Option<TypeId>,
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
        let at = self.fields.binary_search_by(|field| (*field.name).cmp(name)).ok()?;
        Some(&self.fields[at])
    }

    /// The type of a member, whether field or not.
    pub fn member(&self, name: &str) -> Option<TypeId> {
        self.field(name).map(|field| field.id).or(self.rest)
    }
}

#[cfg(test)]
mod tests;
