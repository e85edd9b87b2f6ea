//! Lists, stored ones and those that an expression makes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::equal::{equal, map_key, scalar_key};
use super::{List, Val, read};
use crate::decl::{Kind, ListKind};
use crate::error::EvalError;

impl<'a> From<Vec<Val<'a>>> for List<'a> {
    fn from(items: Vec<Val<'a>>) -> Self {
        Self::Made(Arc::new(items))
    }
}

impl<'a> List<'a> {
    /// The item at an index within the list; an error when it is stored against its type.
    pub fn get(&self, index: usize) -> Result<Val<'a>, EvalError> {
        match self {
            Self::Stored { items, decl, .. } => {
                items.get(index).map_or_else(|| Err(out_of_bounds(index)), |item| read(item, decl))
            }
            Self::Made(items) | Self::Joined { items, .. } => {
                items.get(index).cloned().ok_or_else(|| out_of_bounds(index))
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Result<Val<'a>, EvalError>> {
        (0..self.len()).map(|i| self.get(i))
    }

    /// It is stored with a declared type, or has grown from such a list: what does not compare with
    /// it is an error.
    pub fn is_typed(&self) -> bool {
        match self {
            Self::Stored { decl, .. } => !matches!(decl.kind, Kind::Any),
            Self::Made(_) => false,
            Self::Joined { .. } => true,
        }
    }

    /// Whether an item is equal. Of a stored list the item is compared with what is asked for, and
    /// an item that does not compare is an error unless another is equal; of others the other way
    /// round, and without errors.
    pub fn contains(&self, asked: &Val<'a>) -> Result<bool, EvalError> {
        if !self.is_typed() {
            return Ok(self.iter().any(|item| item.and_then(|i| equal(asked, &i)) == Ok(true)));
        }
        let mut failed = None;
        for item in self.iter() {
            match item.and_then(|item| equal(&item, asked)) {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(false), Err)
    }

    /// This list and another after it. To a set, what it has is not added again; in a list of type
    /// map, items take the place of those with the same keys.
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
                let mut at = HashMap::new();
                for (i, item) in items.iter().enumerate() {
                    at.insert(map_key(item, names)?, i);
                }
                for item in other.iter() {
                    let item = item?;
                    match at.get(&map_key(&item, names)?) {
                        Some(i) => items[*i] = item,
                        None => items.push(item),
                    }
                }
            }
        }
        Ok(Self::Joined { items: Arc::new(items), kind })
    }

    /// All items, read.
    pub fn to_vec(&self) -> Result<Vec<Val<'a>>, EvalError> {
        self.iter().collect()
    }
}

fn out_of_bounds(index: usize) -> EvalError {
    EvalError::new(format!("index out of bounds: {index}"))
}
