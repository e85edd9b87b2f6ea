//! Helpers for library functions: typed access to arguments, result constructors and size limits.

use std::any::Any;
use std::fmt;

use crate::error::EvalError;
use crate::limits::COST_PER_CALL_MAX;
use crate::types::Type;
use crate::value::{List, OpaqueValue, Val};

pub(super) const TEXT: Type = Type::String;

/// The maximum size of a string that one call may produce. Exceeding it is a cost limit error.
/// cel-go has no such limit, although the cost of `replace` and `format` does not depend on the
/// size of their result.
pub const TEXT_BYTES_MAX: usize = 64 << 20;

/// A type defined by a function library. CEL equality uses its `PartialEq`.
pub trait LibraryType: Any + fmt::Debug + PartialEq + Send + Sync {
    /// The qualified name, such as `net.IP`.
    const NAME: &'static str;
    /// Whether values can be compared for equality.
    const COMPARABLE: bool = true;

    /// Returns the size used for cost tracking, if the type has one.
    fn size(&self) -> Option<u64> {
        None
    }
}

impl<T: LibraryType> OpaqueValue for T {
    fn type_name(&self) -> &'static str {
        T::NAME
    }

    fn equal(&self, other: &dyn OpaqueValue) -> Option<bool> {
        let other = other.as_any().downcast_ref::<T>().filter(|_| T::COMPARABLE)?;
        Some(self == other)
    }

    fn size(&self) -> Option<u64> {
        LibraryType::size(self)
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

pub fn text<'v>(args: &'v [Val<'_>], i: usize) -> Result<&'v str, EvalError> {
    args.get(i).and_then(Val::as_str).ok_or_else(EvalError::no_such_overload)
}

pub fn int(args: &[Val<'_>], i: usize) -> Result<i64, EvalError> {
    match args.get(i) {
        Some(Val::Int(n)) => Ok(*n),
        _ => Err(EvalError::no_such_overload()),
    }
}

pub fn list<'v, 'a>(args: &'v [Val<'a>], i: usize) -> Result<&'v List<'a>, EvalError> {
    match args.get(i) {
        Some(Val::List(list)) => Ok(list),
        _ => Err(EvalError::no_such_overload()),
    }
}

/// Returns argument `i` as a library type.
pub fn opaque<'v, T: LibraryType>(args: &'v [Val<'_>], i: usize) -> Result<&'v T, EvalError> {
    args.get(i).and_then(Val::downcast).ok_or_else(EvalError::no_such_overload)
}

/// Builds a list of strings.
pub fn string_list<'a>(items: impl IntoIterator<Item = String>) -> Val<'a> {
    Val::list(items.into_iter().map(Val::string).collect())
}

/// Converts bytes to a string. Invalid UTF-8 is replaced, whereas Go would keep it.
pub fn lossy_string<'a>(bytes: &[u8]) -> Val<'a> {
    Val::string(String::from_utf8_lossy(bytes).into_owned())
}

/// Fails if a string of `n_bytes` would exceed [`TEXT_BYTES_MAX`].
pub fn check_size(n_bytes: usize) -> Result<(), EvalError> {
    if n_bytes > TEXT_BYTES_MAX { Err(EvalError::CostLimit) } else { Ok(()) }
}

/// Fails before any work is done if a call's own cost exceeds the limit for a whole evaluation.
pub fn check_cost(cost: u64) -> Result<(), EvalError> {
    if cost > COST_PER_CALL_MAX { Err(EvalError::CostLimit) } else { Ok(()) }
}
