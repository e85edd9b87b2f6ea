//! An async lock per key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Serializes callers that use the same key.
pub struct KeyedLock<K>(Mutex<HashMap<K, Arc<Semaphore>>>);

impl<K> Default for KeyedLock<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Hash + Eq> KeyedLock<K> {
    /// Acquires the lock for `key`. Dropping the permit releases it.
    pub async fn lock(&self, key: K) -> OwnedSemaphorePermit {
        let semaphore = {
            let mut locks = self.0.lock();
            // Remove locks that have no holder and no waiters.
            locks.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            locks.entry(key).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
        };
        semaphore.acquire_owned().await.expect("the semaphore is never closed")
    }
}
