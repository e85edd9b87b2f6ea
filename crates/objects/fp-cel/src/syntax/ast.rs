//! The AST of an expression. All nodes are stored in one vector.

use std::sync::Arc;

/// The index of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Id(pub u32);

#[derive(Debug)]
pub struct Ast {
    nodes: Vec<Node>,
    pub root: Id,
}

#[derive(Clone, Debug)]
pub struct Node {
    /// Byte offset in the text.
    pub offset: u32,
    pub kind: ExprKind,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Arc<str>),
    Bytes(Arc<[u8]>),
}

#[derive(Clone, Debug)]
pub enum ExprKind {
    Literal(Literal),
    /// A leading dot is part of the name.
    Ident(Arc<str>),
    Select {
        operand: Id,
        field: Arc<str>,
        /// Set by `has()`: only tests whether the field exists.
        test_only: bool,
    },
    /// A function call. Operators are functions with names like `_+_`.
    Call {
        function: Arc<str>,
        target: Option<Id>,
        args: Box<[Id]>,
    },
    List {
        items: Box<[ListItem]>,
    },
    Map {
        entries: Box<[MapEntry]>,
    },
    /// A protobuf message literal. Kubernetes declares no message types.
    Struct {
        name: Arc<str>,
        fields: Box<[(Arc<str>, Id)]>,
    },
    Comprehension(Box<Comprehension>),
}

#[derive(Clone, Copy, Debug)]
pub struct ListItem {
    pub value: Id,
    /// `[?x]`: the value is an optional and is omitted if it is empty.
    pub optional: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct MapEntry {
    pub offset: u32,
    pub key: Id,
    pub value: Id,
    /// `{?k: v}`.
    pub optional: bool,
}

/// A loop over a list or the keys of a map.
#[derive(Clone, Debug)]
pub struct Comprehension {
    pub range: Id,
    /// The list item or map key. If `var2` is set, this is the list index or map key.
    pub var: Arc<str>,
    /// The list item or map value.
    pub var2: Option<Arc<str>>,
    pub accumulator: Arc<str>,
    pub init: Id,
    pub condition: Id,
    pub step: Id,
    pub result: Id,
}

impl Ast {
    pub(super) fn new() -> Self {
        Self { nodes: Vec::new(), root: Id(0) }
    }

    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub fn node(&self, id: Id) -> &Node {
        &self.nodes[id.0 as usize]
    }

    pub fn kind(&self, id: Id) -> &ExprKind {
        &self.node(id).kind
    }

    pub(super) fn push(&mut self, offset: u32, kind: ExprKind) -> Id {
        // Bounded by `NODES_MAX`, which the parser checks.
        let id = Id(self.nodes.len() as u32);
        self.nodes.push(Node { offset, kind });
        id
    }
}
