//! Caches the decoded form of in-flight writes, so that the pump does not have to decode them
//! again.
//!
//! This is only an optimization. The pump decodes any value that is missing from the cache or
//! differs from the cached bytes.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_keyspace::DraftBody;
use fp_store::Key;
use parking_lot::Mutex;

use crate::convert::new_entry;

/// The maximum number of cached writes. The cache is cleared when it is full.
const PREPARED_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct PreparedWrites {
    writes: Mutex<HashMap<Key, PreparedWrite>>,
}

struct PreparedWrite {
    value: Bytes,
    key: ObjectKey,
    draft: Arc<DraftBody>,
    /// The entry built by the writer, if the writer finished before the pump saw the event.
    entry: Option<Arc<Entry>>,
}

impl PreparedWrites {
    /// Registers a value that is about to be committed.
    pub fn put(&self, store_key: Key, key: ObjectKey, value: Bytes, draft: Arc<DraftBody>) {
        let mut writes = self.writes.lock();
        if writes.len() >= PREPARED_MAX {
            writes.clear();
        }
        writes.insert(store_key, PreparedWrite { value, key, draft, entry: None });
    }

    /// Records the entry that the writer built after the commit.
    pub fn set_entry(&self, store_key: &Key, entry: &Arc<Entry>, value: &Bytes) {
        if let Some(write) =
            self.writes.lock().get_mut(store_key).filter(|write| write.value == *value)
        {
            write.entry = Some(entry.clone());
        }
    }

    /// Removes a value whose commit has failed.
    pub fn remove(&self, store_key: &Key, value: &Bytes) {
        let mut writes = self.writes.lock();
        if writes.get(store_key).is_some_and(|write| write.value == *value) {
            writes.remove(store_key);
        }
    }

    /// Returns the entry for an event if this process wrote its `value`.
    pub fn take(&self, store_key: &Key, value: &Bytes, revision: Revision) -> Option<Arc<Entry>> {
        let write = self.writes.lock().remove(store_key)?;
        if write.value != *value {
            return None;
        }
        match write.entry {
            Some(existing) if existing.revision == revision => Some(existing),
            _ => {
                let served = write.draft.to_served(&write.key.cluster, revision);
                Some(new_entry(write.key, served, revision))
            }
        }
    }
}
