//! Turns for callers that work on the same thing.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Lets callers with the same key go one after another.
pub struct Turns<K>(Mutex<HashMap<K, Arc<Semaphore>>>);

impl<K> Default for Turns<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Hash + Eq> Turns<K> {
    /// Waits until nobody else has the key.
    pub async fn take(&self, key: K) -> OwnedSemaphorePermit {
        let turn = {
            let mut turns = self.0.lock();
            // Nobody holds or awaits the others.
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            turns.entry(key).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
        };
        turn.acquire_owned().await.expect("nobody closes it")
    }
}
