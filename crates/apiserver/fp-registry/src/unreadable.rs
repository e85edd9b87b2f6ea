//! Tracks stored objects that are corrupt, encrypted or of an unknown version, so that requests for
//! them can report the reason and an administrator can delete them.

use std::collections::BTreeMap;
use std::ops::Bound;

use fp_store::Key;
use parking_lot::Mutex;

use crate::Error;

/// The maximum number of tracked objects. Any others are logged, and omitted from lists without a
/// warning.
const TRACKED_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct UnreadableObjects {
    /// The decoding error for each key.
    rows: Mutex<BTreeMap<Key, String>>,
}

impl UnreadableObjects {
    pub fn insert(&self, key: &Key, reason: String) {
        let mut rows = self.rows.lock();
        if rows.len() < TRACKED_MAX || rows.contains_key(key) {
            rows.insert(key.clone(), reason);
        }
    }

    /// Removes a key that has been overwritten or deleted.
    pub fn remove(&self, key: &Key) {
        self.rows.lock().remove(key);
    }

    pub fn clear(&self) {
        self.rows.lock().clear();
    }

    pub fn len(&self) -> usize {
        self.rows.lock().len()
    }

    /// Returns whether there may be unreadable objects that are not tracked.
    pub fn is_full(&self) -> bool {
        self.len() >= TRACKED_MAX
    }

    /// Returns an error if the key is known to be unreadable.
    pub fn check(&self, key: &Key) -> Result<(), Error> {
        match self.rows.lock().get(key) {
            Some(reason) => Err(Error::Unreadable { key: key.clone(), reason: reason.clone() }),
            None => Ok(()),
        }
    }

    pub fn all(&self) -> Vec<Key> {
        self.rows.lock().keys().cloned().collect()
    }

    /// Returns the keys that start with `prefix`.
    pub fn with_prefix(&self, prefix: &str) -> Vec<Key> {
        let rows = self.rows.lock();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let found = rows.range::<str, _>(from).map(|(key, _)| key);
        found.take_while(|key| key.starts_with(prefix)).cloned().collect()
    }
}
