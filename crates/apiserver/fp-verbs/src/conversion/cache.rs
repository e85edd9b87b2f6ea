//! Caches the results of conversion webhooks for lists and watches.
//!
//! Kubernetes serves lists and watches from a cache of converted objects, so it only calls a
//! webhook once per change. As in Kubernetes, gets and writes always call the webhook.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_schema::{ResourceInfo, VersionInfo};
use parking_lot::Mutex;

/// The size limit, measured as the JSON size before conversion. The cache is cleared when it is
/// full.
const CACHE_BYTES_MAX: usize = 8 << 20;

#[derive(Default)]
pub struct ConversionCache(Mutex<State>);

#[derive(Default)]
struct State {
    objects: HashMap<CacheKey, Arc<Object>>,
    n_bytes: usize,
}

/// Identifies an object revision and its target version. `definition` is the definition's content
/// hash, which covers the webhook's address.
#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    object: ObjectKey,
    revision: Revision,
    definition: u64,
    version: Arc<str>,
}

impl CacheKey {
    fn new(info: &ResourceInfo, version: &VersionInfo, entry: &Entry) -> Self {
        Self {
            object: entry.key.clone(),
            revision: entry.revision,
            definition: info.content_hash,
            version: version.name.clone(),
        }
    }
}

impl ConversionCache {
    pub fn get(
        &self,
        info: &ResourceInfo,
        version: &VersionInfo,
        entry: &Entry,
    ) -> Option<Arc<Object>> {
        let state = self.0.lock();
        if state.objects.is_empty() {
            return None;
        }
        state.objects.get(&CacheKey::new(info, version, entry)).cloned()
    }

    pub fn insert(
        &self,
        info: &ResourceInfo,
        version: &VersionInfo,
        entry: &Entry,
        object: Arc<Object>,
    ) {
        let mut state = self.0.lock();
        if state.n_bytes + entry.json.len() > CACHE_BYTES_MAX {
            *state = State::default();
        }
        if state.objects.insert(CacheKey::new(info, version, entry), object).is_none() {
            state.n_bytes += entry.json.len();
        }
    }
}
