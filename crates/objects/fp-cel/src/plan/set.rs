//! Fast membership tests for constant lists.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use crate::value::{MapKey, Val};

/// A set of constants. Numbers are compared by value, regardless of their type.
#[derive(Debug, Default)]
pub struct LiteralSet {
    texts: HashSet<Arc<str>>,
    /// Booleans and integers.
    keys: BTreeSet<MapKey<'static>>,
    /// The bit patterns of doubles that are not integers.
    doubles: HashSet<u64>,
}

impl LiteralSet {
    /// Returns `None` if any item is not a string, boolean or number.
    pub fn new(items: &[Val<'static>]) -> Option<Self> {
        let mut set = Self::default();
        for item in items {
            match item {
                Val::String(text) => {
                    set.texts.insert(Arc::from(&**text));
                }
                Val::Double(d) if MapKey::lookup(item).is_none() => {
                    set.doubles.insert(d.to_bits());
                }
                Val::Bool(_) | Val::Int(_) | Val::Uint(_) | Val::Double(_) => {
                    set.keys.extend(MapKey::lookup(item));
                }
                _ => return None,
            }
        }
        Some(set)
    }

    pub fn contains(&self, val: &Val<'_>) -> bool {
        match val {
            Val::String(text) => self.texts.contains(&**text),
            Val::Double(d) if MapKey::lookup(val).is_none() => {
                !d.is_nan() && self.doubles.contains(&d.to_bits())
            }
            Val::Bool(b) => self.keys.contains(&MapKey::Bool(*b)),
            Val::Int(n) => self.keys.contains(&MapKey::Int(*n)),
            Val::Uint(_) | Val::Double(_) => match MapKey::lookup(val) {
                Some(MapKey::Int(n)) => self.keys.contains(&MapKey::Int(n)),
                Some(MapKey::Uint(n)) => self.keys.contains(&MapKey::Uint(n)),
                _ => false,
            },
            _ => false,
        }
    }
}
