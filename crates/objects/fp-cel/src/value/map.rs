//! Maps and objects, stored ones and those that an expression makes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Key, Map, Str, Val, read, read_any};
use crate::error::EvalError;

impl<'a> Map<'a> {
    /// A map of entries; of two with one key the last stays.
    pub fn of(entries: Vec<(Val<'a>, Val<'a>)>) -> Result<Self, EvalError> {
        let mut map = BTreeMap::new();
        for (key, value) in entries {
            let by = Key::new(&key).ok_or_else(|| EvalError::new("unsupported key type"))?;
            map.insert(by, (key, value));
        }
        Ok(Self::Made(Arc::new(map)))
    }

    /// It is stored with a declared type: what does not compare with it is an error.
    pub fn is_typed(&self) -> bool {
        matches!(self, Self::Object { .. } | Self::Stored { .. })
    }

    /// The value of a key. A stored map has only strings for keys, and takes no others.
    pub fn find(&self, key: &Val<'a>) -> Result<Option<Val<'a>>, EvalError> {
        if let Self::Made(entries) = self {
            return Ok(Key::lookup(key).and_then(|k| entries.get(&k)).map(|e| e.1.clone()));
        }
        let Val::String(name) = key else { return Err(EvalError::no_such_overload()) };
        self.member(name)
    }

    /// The member of a name as expressions write it. Objects hide members that are null, as if
    /// absent.
    pub fn member(&self, name: &str) -> Result<Option<Val<'a>>, EvalError> {
        match self {
            Self::Object { members, decl } => {
                let Some(field) = decl.written(name) else { return Ok(None) };
                match members.get(&*field.name) {
                    None | Some(fp_object::Value::Null) => Ok(None),
                    Some(value) => read(value, &field.decl).map(Some),
                }
            }
            Self::Stored { members, decl } => {
                members.get(name).map(|value| read(value, decl)).transpose()
            }
            Self::Any(members) => Ok(members.get(name).map(read_any)),
            Self::Made(entries) => {
                let found = entries.get(&Key::String(Str::Borrowed(name)));
                Ok(found.map(|entry| entry.1.clone()))
            }
        }
    }

    /// The keys, in order.
    pub fn keys(&self) -> Vec<Val<'a>> {
        match self {
            Self::Object { members, decl } => {
                let known = members.keys().filter_map(|name| decl.stored(name));
                known.map(|f| Val::string(f.escaped.as_deref().unwrap_or(&f.name))).collect()
            }
            Self::Stored { members, .. } | Self::Any(members) => {
                members.keys().map(|name| Val::string(name.as_str())).collect()
            }
            Self::Made(entries) => entries.values().map(|entry| entry.0.clone()).collect(),
        }
    }
}
