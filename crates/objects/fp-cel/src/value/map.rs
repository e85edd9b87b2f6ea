//! Map and object values, either borrowed from input JSON or built by an expression.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Map, MapKey, Str, Val, read, read_any};
use crate::error::EvalError;

impl<'a> Map<'a> {
    /// Builds a map. If a key occurs more than once, the last entry wins.
    pub fn from_entries(entries: Vec<(Val<'a>, Val<'a>)>) -> Result<Self, EvalError> {
        let mut map = BTreeMap::new();
        for (key, value) in entries {
            let map_key =
                MapKey::new(&key).ok_or_else(|| EvalError::new("unsupported key type"))?;
            map.insert(map_key, (key, value));
        }
        Ok(Self::Owned(Arc::new(map)))
    }

    /// Returns whether the map has a declared type. For these maps, an invalid comparison is an
    /// error.
    pub fn is_typed(&self) -> bool {
        matches!(self, Self::Object { .. } | Self::Stored { .. })
    }

    /// Looks up a key. For a JSON object, a key that is not a string is an error.
    pub fn find(&self, key: &Val<'a>) -> Result<Option<Val<'a>>, EvalError> {
        if let Self::Owned(entries) = self {
            return Ok(MapKey::lookup(key).and_then(|k| entries.get(&k)).map(|e| e.1.clone()));
        }
        let Val::String(name) = key else { return Err(EvalError::no_such_overload()) };
        self.member(name)
    }

    /// Looks up a member by the name used in expressions. Null properties of an object count as
    /// absent.
    pub fn member(&self, name: &str) -> Result<Option<Val<'a>>, EvalError> {
        match self {
            Self::Object { members, decl } => {
                let Some(field) = decl.runtime_field(name) else { return Ok(None) };
                match members.get(&*field.name) {
                    None | Some(fp_object::Value::Null) => Ok(None),
                    Some(value) => read(value, &field.decl).map(Some),
                }
            }
            Self::Stored { members, decl } => {
                members.get(name).map(|value| read(value, decl)).transpose()
            }
            Self::Any(members) => Ok(members.get(name).map(read_any)),
            Self::Owned(entries) => {
                let found = entries.get(&MapKey::String(Str::Borrowed(name)));
                Ok(found.map(|entry| entry.1.clone()))
            }
        }
    }

    /// Returns the keys in order.
    pub fn keys(&self) -> Vec<Val<'a>> {
        match self {
            Self::Object { members, decl } => {
                let declared = members.keys().filter_map(|name| decl.by_json_name(name));
                declared.map(|f| Val::string(f.escaped.as_deref().unwrap_or(&f.name))).collect()
            }
            Self::Stored { members, .. } | Self::Any(members) => {
                members.keys().map(|name| Val::string(name.as_str())).collect()
            }
            Self::Owned(entries) => entries.values().map(|entry| entry.0.clone()).collect(),
        }
    }
}
