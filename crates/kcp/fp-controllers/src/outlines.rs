//! A cache of outlines: parsed exports and definitions with their schemas removed.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_object::{Object, Value};
use parking_lot::Mutex;

/// The maximum total JSON size of the cached outlines. They use about twenty times as much memory
/// when parsed.
const CACHE_BYTES_MAX: usize = 8 << 20;

/// Caches the latest outline of each object.
#[derive(Default)]
pub struct OutlineCache(Mutex<State>);

#[derive(Default)]
struct State {
    outlines: HashMap<ObjectKey, Outline>,
    bytes: usize,
}

struct Outline {
    revision: Revision,
    object: Arc<Object>,
    bytes: usize,
}

impl OutlineCache {
    /// Returns an APIExport, APIResourceSchema or CRD without its schemas. The result is cached,
    /// because the bindings of all workspaces read the same few objects.
    pub fn get(&self, entry: &Entry) -> Arc<Object> {
        let cached = |state: &State| {
            let cached = state.outlines.get(&entry.key)?;
            (cached.revision == entry.revision).then(|| cached.object.clone())
        };
        if let Some(cached) = cached(&self.0.lock()) {
            return cached;
        }
        let object = Arc::new(without_schemas(entry.object()));
        let bytes = fp_object::json::encoded_len(&*object);
        let outline = Outline { revision: entry.revision, object: object.clone(), bytes };
        let mut state = self.0.lock();
        if state.bytes + bytes > CACHE_BYTES_MAX {
            *state = State::default();
        }
        state.bytes += bytes;
        let old = state.outlines.insert(entry.key.clone(), outline);
        state.bytes -= old.map_or(0, |old| old.bytes);
        object
    }
}

fn without_schemas(mut object: Object) -> Object {
    let versions = object.get_mut("spec").and_then(|spec| spec.get_mut("versions"));
    let versions = versions.and_then(Value::as_array_mut);
    for version in versions.into_iter().flatten().filter_map(Value::as_object_mut) {
        version.remove("schema");
    }
    object
}
