//! What a schema says about a value: its type, how a stored one is read, and how large it may be.
//!
//! Kubernetes keeps two trees for this, `DeclType` for the checker and the schema for the values
//! (`apiserver/pkg/cel/common`); here a field of an object says whether the checker sees it.

use std::borrow::Cow;
use std::sync::Arc;

use crate::syntax::RESERVED;

/// Words that no expression may use as a name.
fn is_reserved(name: &str) -> bool {
    matches!(name, "true" | "false" | "null" | "in") || RESERVED.contains(&name)
}

/// A declared type.
#[derive(Debug)]
pub struct Decl {
    pub kind: Kind,
    pub nullable: bool,
    /// The most items, entries, characters or bytes a value has; 0 where it has none.
    pub max_elements: u64,
    /// The least bytes that a value takes in JSON.
    pub min_bytes: u64,
}

#[derive(Debug)]
pub enum Kind {
    /// Read as the JSON value is: no schema.
    Any,
    /// `x-kubernetes-int-or-string`.
    IntOrString,
    /// `x-kubernetes-preserve-unknown-fields` without a type: hidden from expressions.
    Unknown,
    /// A schema that no value has a reading for, by its type's name.
    Unreadable(Box<str>),
    Bool,
    Int,
    Double,
    String,
    /// Base64.
    Bytes,
    Duration,
    Date,
    DateTime,
    /// `None`: an array without a schema of its items.
    List(ListKind, Option<Arc<Decl>>),
    /// String to value.
    Map(Arc<Decl>),
    Object(Arc<ObjectDecl>),
}

/// `x-kubernetes-list-type`, by which lists are compared and added.
#[derive(Clone, Debug, PartialEq)]
pub enum ListKind {
    Atomic,
    Set,
    /// The names of the keys, as they are stored.
    Map(Arc<[Box<str>]>),
}

#[derive(Debug)]
pub struct ObjectDecl {
    /// Shown in messages.
    pub name: Box<str>,
    /// Sorted by name.
    pub fields: Box<[Field]>,
    /// It has properties; without, members are neither found nor listed.
    pub has_properties: bool,
}

#[derive(Debug)]
pub struct Field {
    /// As stored.
    pub name: Box<str>,
    /// As expressions write it; `None` when no expression can, or the type is hidden.
    pub escaped: Option<Box<str>>,
    pub decl: Arc<Decl>,
}

impl ObjectDecl {
    /// The field that is stored under this name.
    pub fn stored(&self, name: &str) -> Option<&Field> {
        let at = self.fields.binary_search_by(|f| (*f.name).cmp(name)).ok()?;
        Some(&self.fields[at])
    }

    /// The field that the checker knows under this name.
    pub fn escaped(&self, name: &str) -> Option<&Field> {
        let field = self.written(name)?;
        (field.escaped.as_deref() == Some(name)).then_some(field)
    }

    /// The field that the checker takes a selection to mean: of a reserved word also the one that
    /// should be written escaped.
    pub fn selected(&self, name: &str) -> Option<&Field> {
        let reserved = || is_reserved(name).then(|| self.stored(name)).flatten();
        self.escaped(name).or_else(reserved).filter(|field| field.escaped.is_some())
    }

    /// The field that a value has under this name, as an expression writes it.
    pub fn written(&self, name: &str) -> Option<&Field> {
        self.stored(&unescape(name)?)
    }
}

impl Decl {
    pub fn new(kind: Kind) -> Self {
        Self { kind, nullable: false, max_elements: 0, min_bytes: 1 }
    }
}

/// The name of a field as expressions write it; `None`: they cannot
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

/// The name of a field as it is stored; `None`: no field is written so.
pub fn unescape(written: &str) -> Option<Cow<'_, str>> {
    if !written.contains("__") {
        return Some(written.into());
    }
    let mut out = String::with_capacity(written.len());
    let mut rest = written;
    // Each `__x__` without an underscore in `x`, from the left, shortest start first.
    while let Some(start) = rest.find("__") {
        let inner = &rest[start + 2..];
        let end = inner.find('_').unwrap_or(inner.len());
        if end == 0 || !inner[end..].starts_with("__") {
            // Not a sequence from here; perhaps from the next underscore.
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
            _ if is_reserved(word) && word.len() + 4 == written.len() => out.push_str(word),
            _ => return None,
        }
        rest = &inner[end + 2..];
    }
    out.push_str(rest);
    Some(out.into())
}
