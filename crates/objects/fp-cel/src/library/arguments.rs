//! What functions take and give: typed views of arguments, and values of the libraries' own types.

use std::any::Any;
use std::fmt;

use crate::error::EvalError;
use crate::limits::COST_PER_CALL_MAX;
use crate::types::Type;
use crate::value::{List, OpaqueValue, Val};

pub(super) const TEXT: Type = Type::String;

/// The most bytes of text that one call may make; a cost-limit error beyond. Go has no such limit
/// where the cost of a call does not follow the size of its result (`replace`, `format`).
pub const MAX_TEXT_BYTES: usize = 64 << 20;

/// A type of a function library; equal values are equal in expressions.
pub trait LibraryType: Any + fmt::Debug + PartialEq + Send + Sync {
    /// In full, as `net.IP`.
    const NAME: &'static str;
    /// Whether its values compare.
    const COMPARES: bool = true;

    /// What `size` is for the cost, of types that have one.
    fn size(&self) -> Option<u64> {
        None
    }
}

impl<T: LibraryType> OpaqueValue for T {
    fn type_name(&self) -> &'static str {
        T::NAME
    }

    fn equal(&self, other: &dyn OpaqueValue) -> Option<bool> {
        let other = other.as_any().downcast_ref::<T>().filter(|_| T::COMPARES)?;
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

/// A value of a library's type.
pub fn of<'v, T: LibraryType>(args: &'v [Val<'_>], i: usize) -> Result<&'v T, EvalError> {
    args.get(i).and_then(Val::downcast).ok_or_else(EvalError::no_such_overload)
}

/// A list of strings.
pub fn texts<'a>(items: impl IntoIterator<Item = String>) -> Val<'a> {
    Val::list(items.into_iter().map(Val::string).collect())
}

/// Bytes as a string; what is no UTF-8 is replaced, where Go would keep it.
pub fn lossy<'a>(bytes: &[u8]) -> Val<'a> {
    Val::string(String::from_utf8_lossy(bytes).into_owned())
}

/// Refuses a text that a call would make beyond [`MAX_TEXT_BYTES`].
pub fn check_size(n_bytes: usize) -> Result<(), EvalError> {
    if n_bytes > MAX_TEXT_BYTES { Err(EvalError::CostLimit) } else { Ok(()) }
}

/// Refuses a call whose own cost is beyond what any may cost, before it is done.
pub fn check_cost(cost: u64) -> Result<(), EvalError> {
    if cost > COST_PER_CALL_MAX { Err(EvalError::CostLimit) } else { Ok(()) }
}
