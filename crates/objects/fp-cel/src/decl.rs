//! Declarations derived from a schema: a value's type, how to read it from JSON, and its maximum
//! size.
//!
//! Kubernetes uses two trees for this, `DeclType` for the checker and the schema for values
//! (`apiserver/pkg/cel/common`). We use one tree, in which each field records whether it is visible
//! to the checker.

use std::borrow::Cow;
use std::sync::Arc;

use crate::syntax::RESERVED;

/// Returns whether `name` is a reserved word.
fn is_reserved(name: &str) -> bool {
    matches!(name, "true" | "false" | "null" | "in") || RESERVED.contains(&name)
}

/// A declared type.
#[derive(Debug)]
pub struct Decl {
    pub kind: DeclKind,
    pub nullable: bool,
    /// The maximum number of items, entries, characters or bytes, or 0 for types without a size.
    pub max_elements: u64,
    /// The minimum size of the value in JSON.
    pub min_bytes: u64,
}

#[derive(Debug)]
pub enum DeclKind {
    /// Any JSON value, without a schema.
    Any,
    /// `x-kubernetes-int-or-string`.
    IntOrString,
    /// `x-kubernetes-preserve-unknown-fields` without a type: hidden from expressions.
    Unknown,
    /// A schema with an unsupported type, whose name is stored here. Reading a value fails.
    Unreadable(Box<str>),
    Bool,
    Int,
    Double,
    String,
    /// A base64-encoded string.
    Bytes,
    Duration,
    Date,
    DateTime,
    /// An array. The item declaration is `None` if the schema has no `items`.
    List(ListKind, Option<Arc<Decl>>),
    /// A map with string keys and values of the given type.
    Map(Arc<Decl>),
    Object(Arc<ObjectDecl>),
}

/// The `x-kubernetes-list-type`, which determines how lists are compared and concatenated.
#[derive(Clone, Debug, PartialEq)]
pub enum ListKind {
    Atomic,
    Set,
    /// Holds the unescaped names of the key fields.
    Map(Arc<[Box<str>]>),
}

#[derive(Debug)]
pub struct ObjectDecl {
    /// The type name for error messages.
    pub name: Box<str>,
    /// Sorted by name.
    pub fields: Box<[Field]>,
    /// Whether the schema has `properties`. If not, members can be neither selected nor listed.
    pub has_properties: bool,
}

#[derive(Debug)]
pub struct Field {
    /// The name in JSON.
    pub name: Box<str>,
    /// The name in expressions, or `None` if the name cannot be escaped or the field's type is
    /// hidden.
    pub escaped: Option<Box<str>>,
    pub decl: Arc<Decl>,
}

impl ObjectDecl {
    /// Looks up a field by its JSON name.
    pub fn by_json_name(&self, name: &str) -> Option<&Field> {
        let index = self.fields.binary_search_by(|f| (*f.name).cmp(name)).ok()?;
        Some(&self.fields[index])
    }

    /// Looks up a field that is visible to the checker by its exact escaped name.
    pub fn by_escaped_name(&self, name: &str) -> Option<&Field> {
        let field = self.runtime_field(name)?;
        (field.escaped.as_deref() == Some(name)).then_some(field)
    }

    /// Resolves a field selection for the checker. A reserved word also matches without escaping.
    pub fn resolve_selection(&self, name: &str) -> Option<&Field> {
        let reserved = || is_reserved(name).then(|| self.by_json_name(name)).flatten();
        self.by_escaped_name(name).or_else(reserved).filter(|field| field.escaped.is_some())
    }

    /// Looks up a field at run time by unescaping `name`. This also finds hidden fields.
    pub fn runtime_field(&self, name: &str) -> Option<&Field> {
        self.by_json_name(&unescape(name)?)
    }
}

impl Decl {
    pub fn new(kind: DeclKind) -> Self {
        Self { kind, nullable: false, max_elements: 0, min_bytes: 1 }
    }
}

/// Escapes a field name for use in expressions, or returns `None` if it cannot be escaped
/// (`apiserver/pkg/cel/escaping.go`).
pub fn escape(name: &str) -> Option<Cow<'_, str>> {
    if name.is_empty() || name.as_bytes()[0].is_ascii_digit() {
        return None;
    }
    if is_reserved(name) {
        return Some(format!("__{name}__").into());
    }
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b"_-./".contains(&b);
    if !name.bytes().all(allowed) {
        return None;
    }
    if !name.contains(['-', '.', '/']) && !name.contains("__") {
        return Some(name.into());
    }
    let mut out = String::with_capacity(name.len() + 16);
    let mut rest = name;
    while let Some(c) = rest.chars().next() {
        let (from, to) = match c {
            '_' if rest.starts_with("__") => ("__", "__underscores__"),
            '.' => (".", "__dot__"),
            '-' => ("-", "__dash__"),
            '/' => ("/", "__slash__"),
            _ => {
                out.push(c);
                rest = &rest[c.len_utf8()..];
                continue;
            }
        };
        out.push_str(to);
        rest = &rest[from.len()..];
    }
    Some(out.into())
}

/// Converts an escaped name back to its JSON name. Returns `None` for an invalid escape sequence.
pub fn unescape(escaped: &str) -> Option<Cow<'_, str>> {
    if !escaped.contains("__") {
        return Some(escaped.into());
    }
    let mut out = String::with_capacity(escaped.len());
    let mut rest = escaped;
    // Scan from the left for `__x__`, where `x` contains no underscore.
    while let Some(start) = rest.find("__") {
        let inner = &rest[start + 2..];
        let end = inner.find('_').unwrap_or(inner.len());
        if end == 0 || !inner[end..].starts_with("__") {
            // No escape sequence starts here, but one may start at the next underscore.
            out.push_str(&rest[..=start]);
            rest = &rest[start + 1..];
            continue;
        }
        out.push_str(&rest[..start]);
        let word = &inner[..end];
        match word {
            "underscores" => out.push_str("__"),
            "dot" => out.push('.'),
            "dash" => out.push('-'),
            "slash" => out.push('/'),
            _ if is_reserved(word) && word.len() + 4 == escaped.len() => out.push_str(word),
            _ => return None,
        }
        rest = &inner[end + 2..];
    }
    out.push_str(rest);
    Some(out.into())
}
