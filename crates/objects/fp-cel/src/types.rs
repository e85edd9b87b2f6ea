//! The static types of expressions.

use std::fmt;
use std::sync::Arc;

use crate::decl::{Decl, DeclKind, ObjectDecl};

#[derive(Clone, Debug)]
pub enum Type {
    /// A type that is only known at run time.
    Dyn,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    /// The type of a type value. `None` means any type.
    Type(Option<Arc<Type>>),
    List(Arc<Type>),
    /// Holds the key and value types.
    Map(Arc<(Type, Type)>),
    /// An object with a declared schema.
    Object(Arc<ObjectDecl>),
    Optional(Arc<Type>),
    /// A library type, identified by its qualified name, such as `net.IP`.
    Opaque(&'static str),
    /// A type parameter in a function signature.
    Param(&'static str),
    /// A type variable created by the checker.
    Fresh(u32),
    /// The type of an invalid expression. It is compatible with every type, which prevents
    /// follow-up errors.
    Error,
}

impl Type {
    pub fn list(item: Type) -> Self {
        Self::List(Arc::new(item))
    }

    pub fn map(key: Type, value: Type) -> Self {
        Self::Map(Arc::new((key, value)))
    }

    pub fn optional(inner: Type) -> Self {
        Self::Optional(Arc::new(inner))
    }

    /// Returns the type parameters in order.
    pub fn params(&self) -> Vec<&Type> {
        match self {
            Self::Type(Some(inner)) | Self::List(inner) | Self::Optional(inner) => vec![inner],
            Self::Map(pair) => vec![&pair.0, &pair.1],
            _ => Vec::new(),
        }
    }

    /// Subtracts the number of nodes in this type from `budget`. Returns false if it runs out.
    pub fn fits(&self, budget: &mut usize) -> bool {
        if *budget == 0 {
            return false;
        }
        *budget -= 1;
        match self {
            Self::Type(Some(inner)) | Self::List(inner) | Self::Optional(inner) => {
                inner.fits(budget)
            }
            Self::Map(pair) => pair.0.fits(budget) && pair.1.fits(budget),
            _ => true,
        }
    }

    /// Returns whether both types have the same kind, name and parameters.
    pub fn is_exactly(&self, other: &Type) -> bool {
        match (self, other) {
            (Self::Type(a), Self::Type(b)) => match (a, b) {
                (Some(a), Some(b)) => a.is_exactly(b),
                (a, b) => a.is_none() == b.is_none(),
            },
            (Self::List(a), Self::List(b)) | (Self::Optional(a), Self::Optional(b)) => {
                a.is_exactly(b)
            }
            (Self::Map(a), Self::Map(b)) => a.0.is_exactly(&b.0) && a.1.is_exactly(&b.1),
            (Self::Object(a), Self::Object(b)) => Arc::ptr_eq(a, b),
            (Self::Opaque(a), Self::Opaque(b)) | (Self::Param(a), Self::Param(b)) => a == b,
            (Self::Fresh(a), Self::Fresh(b)) => a == b,
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        }
    }

    /// Returns the name that `type(x)` prints at run time, without parameters.
    pub fn name(&self) -> &str {
        match self {
            Self::Dyn => "dyn",
            Self::Null => "null_type",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Uint => "uint",
            Self::Double => "double",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Duration => "google.protobuf.Duration",
            Self::Timestamp => "google.protobuf.Timestamp",
            Self::Type(_) => "type",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Object(object) => &object.name,
            Self::Optional(_) => "optional_type",
            Self::Opaque(name) | Self::Param(name) => name,
            Self::Fresh(_) => "_",
            Self::Error => "!error!",
        }
    }
}

/// Formats a type as in cel-go's checker errors (`checker/format.go`).
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Duration => f.write_str("duration"),
            Self::Timestamp => f.write_str("timestamp"),
            Self::Fresh(n) => write!(f, "_var{n}"),
            _ => {
                f.write_str(self.name())?;
                let params = self.params();
                for (i, param) in params.iter().enumerate() {
                    write!(f, "{}{param}", if i == 0 { "(" } else { ", " })?;
                }
                f.write_str(if params.is_empty() { "" } else { ")" })
            }
        }
    }
}

impl Decl {
    /// Returns the type that the checker uses.
    pub fn ty(&self) -> Type {
        match &self.kind {
            DeclKind::Any | DeclKind::IntOrString | DeclKind::Unknown | DeclKind::Unreadable(_) => {
                Type::Dyn
            }
            DeclKind::Bool => Type::Bool,
            DeclKind::Int => Type::Int,
            DeclKind::Double => Type::Double,
            DeclKind::String => Type::String,
            DeclKind::Bytes => Type::Bytes,
            DeclKind::Duration => Type::Duration,
            DeclKind::Date | DeclKind::DateTime => Type::Timestamp,
            DeclKind::List(_, items) => Type::list(items.as_ref().map_or(Type::Dyn, |d| d.ty())),
            DeclKind::Map(values) => Type::map(Type::String, values.ty()),
            DeclKind::Object(object) => Type::Object(object.clone()),
        }
    }
}
