//! List values, either borrowed from input JSON or built by an expression.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::equal::{equal, map_key, scalar_key};
use super::{List, Val, read};
use crate::decl::{DeclKind, ListKind};
use crate::error::EvalError;

impl<'a> From<Vec<Val<'a>>> for List<'a> {
    fn from(items: Vec<Val<'a>>) -> Self {
        Self::Owned(Arc::new(items))
    }
}

impl<'a> List<'a> {
    /// Returns the item at `index`. Fails if it is out of bounds or does not match its declared
    /// type.
    pub fn get(&self, index: usize) -> Result<Val<'a>, EvalError> {
        match self {
            Self::Stored { items, decl, .. } => {
                items.get(index).map_or_else(|| Err(out_of_bounds(index)), |item| read(item, decl))
            }
            Self::Owned(items) | Self::Joined { items, .. } => {
                items.get(index).cloned().ok_or_else(|| out_of_bounds(index))
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Result<Val<'a>, EvalError>> {
        (0..self.len()).map(|i| self.get(i))
    }

    /// Returns whether the list has a declared type or was derived from such a list. For these
    /// lists, an invalid comparison is an error.
    pub fn is_typed(&self) -> bool {
        match self {
            Self::Stored { decl, .. } => !matches!(decl.kind, DeclKind::Any),
            Self::Owned(_) => false,
            Self::Joined { .. } => true,
        }
    }

    /// Returns whether the list contains `needle`.
    ///
    /// A typed list evaluates `item == needle`, and returns the first comparison error if no item
    /// matches. Other lists evaluate `needle == item` and ignore errors.
    pub fn contains(&self, needle: &Val<'a>) -> Result<bool, EvalError> {
        if !self.is_typed() {
            return Ok(self.iter().any(|item| item.and_then(|i| equal(needle, &i)) == Ok(true)));
        }
        let mut first_error = None;
        for item in self.iter() {
            match item.and_then(|item| equal(&item, needle)) {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(error) => {
                    first_error.get_or_insert(error);
                }
            }
        }
        first_error.map_or(Ok(false), Err)
    }

    /// Concatenates two lists. A `set` skips items that it already contains, and a list of type
    /// `map` replaces items with the same keys.
    pub fn concat(&self, other: &Self) -> Result<Self, EvalError> {
        let kind = match self {
            Self::Stored { kind, .. } | Self::Joined { kind, .. } if self.is_typed() => Some(*kind),
            _ if other.is_empty() => return Ok(self.clone()),
            _ if self.is_empty() => return Ok(other.clone()),
            _ => None,
        };
        let mut items = Vec::with_capacity(self.len() + other.len());
        items.extend(self.to_vec()?);
        let Some(kind) = kind else {
            items.extend(other.to_vec()?);
            return Ok(Self::from(items));
        };
        match kind {
            ListKind::Atomic => items.extend(other.to_vec()?),
            ListKind::Set => {
                let keys: Result<HashSet<_>, _> = items.iter().map(scalar_key).collect();
                let mut keys = keys?;
                for item in other.iter() {
                    let item = item?;
                    if keys.insert(scalar_key(&item)?) {
                        items.push(item);
                    }
                }
            }
            ListKind::Map(names) => {
                let mut index_by_key = HashMap::new();
                for (i, item) in items.iter().enumerate() {
                    index_by_key.insert(map_key(item, names)?, i);
                }
                for item in other.iter() {
                    let item = item?;
                    match index_by_key.get(&map_key(&item, names)?) {
                        Some(i) => items[*i] = item,
                        None => items.push(item),
                    }
                }
            }
        }
        Ok(Self::Joined { items: Arc::new(items), kind })
    }

    /// Converts all items to values.
    pub fn to_vec(&self) -> Result<Vec<Val<'a>>, EvalError> {
        self.iter().collect()
    }
}

fn out_of_bounds(index: usize) -> EvalError {
    EvalError::new(format!("index out of bounds: {index}"))
}
