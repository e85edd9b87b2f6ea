//! The types of expressions, as the checker sees them.

use std::fmt;
use std::sync::Arc;

use crate::decl::{Decl, Kind, ObjectDecl};

#[derive(Clone, Debug)]
pub enum Type {
    /// Known only when evaluated.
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
    /// The type of a type; without a parameter any type.
    Type(Option<Arc<Type>>),
    List(Arc<Type>),
    /// Key and value.
    Map(Arc<(Type, Type)>),
    /// An object of a declared schema.
    Object(Arc<ObjectDecl>),
    Optional(Arc<Type>),
    /// A type of a function library by its full name, as `net.IP`.
    Opaque(&'static str),
    /// A parameter of a function's signature.
    Param(&'static str),
    /// A parameter made fresh by the checker.
    Fresh(u32),
    /// What an erroneous expression has: it agrees with all, so that no error follows from it.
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

    /// The parameters, in order.
    pub fn params(&self) -> Vec<&Type> {
        match self {
            Self::Type(Some(inner)) | Self::List(inner) | Self::Optional(inner) => vec![inner],
            Self::Map(pair) => vec![&pair.0, &pair.1],
            _ => Vec::new(),
        }
    }

    /// Whether the type has at most `left` nodes; takes them off.
    pub fn fits(&self, left: &mut usize) -> bool {
        if *left == 0 {
            return false;
        }
        *left -= 1;
        match self {
            Self::Type(Some(inner)) | Self::List(inner) | Self::Optional(inner) => inner.fits(left),
            Self::Map(pair) => pair.0.fits(left) && pair.1.fits(left),
            _ => true,
        }
    }

    /// Same kind, name and parameters.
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

    /// The name that `type(x)` prints at run time, without parameters.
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

/// As in the messages of the checker (`checker/format.go`).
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
    /// The type that the checker sees.
    pub fn ty(&self) -> Type {
        match &self.kind {
            Kind::Any | Kind::IntOrString | Kind::Unknown | Kind::Unreadable(_) => Type::Dyn,
            Kind::Bool => Type::Bool,
            Kind::Int => Type::Int,
            Kind::Double => Type::Double,
            Kind::String => Type::String,
            Kind::Bytes => Type::Bytes,
            Kind::Duration => Type::Duration,
            Kind::Date | Kind::DateTime => Type::Timestamp,
            Kind::List(_, items) => Type::list(items.as_ref().map_or(Type::Dyn, |d| d.ty())),
            Kind::Map(values) => Type::map(Type::String, values.ty()),
            Kind::Object(object) => Type::Object(object.clone()),
        }
    }
}
