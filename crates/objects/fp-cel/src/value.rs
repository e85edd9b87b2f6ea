//! Run-time values. Input JSON is borrowed and interpreted according to its declared type. Computed
//! values are owned.

mod equal;
mod list;
mod map;
mod read;
mod text;
pub mod time;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use fp_object::{Object, Value};

pub use self::equal::{compare, equal};
pub(crate) use self::read::take_parsed_bytes;
pub use self::read::{read, read_any};
pub use self::text::{format_double, format_duration, format_timestamp};
use crate::decl::{Decl, ListKind, ObjectDecl};
use crate::types::Type;

/// A CEL value. It may borrow from the input objects, their declarations and the program.
#[derive(Clone, Debug)]
pub enum Val<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Str<'a>),
    Bytes(Arc<[u8]>),
    /// Nanoseconds.
    Duration(i64),
    Timestamp(Timestamp),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<Arc<Val<'a>>>),
    Type(Type),
    /// A value of a library type.
    Opaque(Arc<dyn OpaqueValue>),
    /// JSON without a schema. It only supports equality.
    Unknown(&'a Value),
}

/// A value whose type is defined by a function library.
pub trait OpaqueValue: Any + fmt::Debug + Send + Sync {
    /// Returns the name used in [`Type::Opaque`].
    fn type_name(&self) -> &'static str;

    /// Returns `None` if the values cannot be compared, which is always the case for different
    /// types.
    fn equal(&self, other: &dyn OpaqueValue) -> Option<bool>;

    /// Returns the size used for cost tracking, if the value has one.
    fn size(&self) -> Option<u64> {
        None
    }

    fn as_any(&self) -> &dyn Any;
}

/// A borrowed or computed string.
#[derive(Clone, Debug)]
pub enum Str<'a> {
    Borrowed(&'a str),
    Shared(Arc<str>),
}

impl Deref for Str<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Borrowed(s) => s,
            Self::Shared(s) => s,
        }
    }
}

impl From<String> for Str<'_> {
    fn from(s: String) -> Self {
        Self::Shared(s.into())
    }
}

impl<'a> From<&'a str> for Str<'a> {
    fn from(s: &'a str) -> Self {
        Self::Borrowed(s)
    }
}

/// A point in time between the years 1 and 9999.
#[derive(Clone, Copy, Debug)]
pub struct Timestamp {
    /// Seconds since the Unix epoch.
    pub secs: i64,
    pub nanos: u32,
    /// The UTC offset that the timestamp was written with. Formatting preserves it.
    pub offset_secs: i32,
}

impl<'a> Val<'a> {
    /// Returns whether the value's type has an ordering.
    pub fn is_ordered(&self) -> bool {
        matches!(
            self,
            Self::Bool(_)
                | Self::Int(_)
                | Self::Uint(_)
                | Self::Double(_)
                | Self::String(_)
                | Self::Bytes(_)
                | Self::Duration(_)
                | Self::Timestamp(_)
        )
    }

    pub fn string(s: impl Into<Str<'a>>) -> Self {
        Self::String(s.into())
    }

    pub fn list(items: Vec<Val<'a>>) -> Self {
        Self::List(List::from(items))
    }

    pub fn opaque(value: impl OpaqueValue) -> Self {
        Self::Opaque(Arc::new(value))
    }

    pub fn some(value: Val<'a>) -> Self {
        Self::Optional(Some(Arc::new(value)))
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(s) => Some(s),
            _ => None,
        }
    }

    /// Returns the library value if it has type `T`.
    pub fn downcast<T: OpaqueValue>(&self) -> Option<&T> {
        match self {
            Self::Opaque(value) => value.as_any().downcast_ref(),
            _ => None,
        }
    }

    /// Returns the run-time type. The element types of lists, maps and optionals are erased.
    pub fn ty(&self) -> Type {
        match self {
            Self::Null => Type::Null,
            Self::Bool(_) => Type::Bool,
            Self::Int(_) => Type::Int,
            Self::Uint(_) => Type::Uint,
            Self::Double(_) => Type::Double,
            Self::String(_) => Type::String,
            Self::Bytes(_) => Type::Bytes,
            Self::Duration(_) => Type::Duration,
            Self::Timestamp(_) => Type::Timestamp,
            Self::List(_) => Type::list(Type::Dyn),
            Self::Map(_) => Type::map(Type::Dyn, Type::Dyn),
            Self::Optional(_) => Type::optional(Type::Dyn),
            Self::Type(_) => Type::Type(None),
            Self::Opaque(value) => Type::Opaque(value.type_name()),
            Self::Unknown(_) => Type::Error,
        }
    }

    /// Returns the size used for cost tracking, or 1 for values without a size (`actualSize` in
    /// `runtimecost.go`).
    pub fn actual_size(&self) -> u64 {
        match self {
            Self::String(s) => s.chars().count() as u64,
            Self::Bytes(b) => b.len() as u64,
            Self::List(list) => list.len() as u64,
            Self::Map(map) => map.len() as u64,
            Self::Opaque(value) => value.size().unwrap_or(1),
            Self::Optional(Some(value)) => value.actual_size(),
            _ => 1,
        }
    }
}

#[derive(Clone, Debug)]
pub enum List<'a> {
    /// A JSON array and the declaration of its items.
    Stored {
        items: &'a [Value],
        kind: &'a ListKind,
        decl: &'a Decl,
    },
    Owned(Arc<Vec<Val<'a>>>),
    /// The result of appending to a schema-typed list. It keeps the list type.
    Joined {
        items: Arc<Vec<Val<'a>>>,
        kind: &'a ListKind,
    },
}

impl<'a> List<'a> {
    pub fn len(&self) -> usize {
        match self {
            Self::Stored { items, .. } => items.len(),
            Self::Owned(items) | Self::Joined { items, .. } => items.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[derive(Clone, Debug)]
pub enum Map<'a> {
    /// A JSON object whose schema has `properties`.
    Object { members: &'a Object, decl: &'a ObjectDecl },
    /// A JSON object whose values all have the same declaration.
    Stored { members: &'a Object, decl: &'a Decl },
    /// A JSON object without a schema.
    Any(&'a Object),
    /// A map built by an expression, sorted by key.
    Owned(Arc<BTreeMap<MapKey<'a>, (Val<'a>, Val<'a>)>>),
}

/// A normalized map key. Equal numbers are the same key, regardless of their type.
#[derive(Clone, Debug)]
pub enum MapKey<'a> {
    Bool(bool),
    Int(i64),
    /// Only used for values above `i64::MAX`.
    Uint(u64),
    String(Str<'a>),
}

impl<'a> MapKey<'a> {
    /// Returns `None` if the value's type is not a valid key type.
    pub fn new(val: &Val<'a>) -> Option<Self> {
        match val {
            Val::Bool(b) => Some(Self::Bool(*b)),
            Val::Int(n) => Some(Self::Int(*n)),
            Val::Uint(n) => Some(i64::try_from(*n).map_or(Self::Uint(*n), Self::Int)),
            Val::String(s) => Some(Self::String(s.clone())),
            _ => None,
        }
    }

    /// Converts a value to a key for a lookup. Unlike `new`, this also accepts doubles that are
    /// whole numbers.
    pub fn lookup(val: &Val<'a>) -> Option<Self> {
        match val {
            Val::Double(d) if d.fract() != 0.0 => None,
            Val::Double(d) if (-(2f64.powi(63))..2f64.powi(63)).contains(d) => {
                Some(Self::Int(*d as i64))
            }
            Val::Double(d) if (2f64.powi(63)..2f64.powi(64)).contains(d) => {
                Some(Self::Uint(*d as u64))
            }
            _ => Self::new(val),
        }
    }
}

impl PartialEq for MapKey<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for MapKey<'_> {}

impl PartialOrd for MapKey<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for MapKey<'_> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let rank = |key: &Self| match key {
            Self::Bool(_) => 0,
            Self::Int(_) => 1,
            Self::Uint(_) => 2,
            Self::String(_) => 3,
        };
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Uint(a), Self::Uint(b)) => a.cmp(b),
            (Self::String(a), Self::String(b)) => a.cmp(b),
            _ => rank(self).cmp(&rank(other)),
        }
    }
}

impl<'a> Map<'a> {
    pub fn len(&self) -> usize {
        match self {
            Self::Object { members, .. } | Self::Stored { members, .. } | Self::Any(members) => {
                members.len()
            }
            Self::Owned(entries) => entries.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
