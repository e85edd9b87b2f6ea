//! A cache with a memory limit. Entries that are used repeatedly survive a flood of entries that
//! are only used once.

use std::hash::{Hash, RandomState};

use quick_cache::Weighter;

/// A typical size of an entry. It only affects how much history the eviction policy keeps.
const TYPICAL_ENTRY_BYTES: usize = 1024;

pub struct Cache<K, V>(quick_cache::sync::Cache<K, (V, usize), ByBytes, RandomState>);

#[derive(Clone)]
struct ByBytes;

impl<K, V> Weighter<K, (V, usize)> for ByBytes {
    fn weight(&self, _: &K, (_, bytes): &(V, usize)) -> u64 {
        *bytes as u64
    }
}

impl<K: Hash + Eq + Clone, V: Clone> Cache<K, V> {
    pub fn new(bytes_max: usize) -> Self {
        Self(quick_cache::sync::Cache::with(
            bytes_max / TYPICAL_ENTRY_BYTES,
            bytes_max as u64,
            ByBytes,
            RandomState::new(),
            Default::default(),
        ))
    }

    /// Returns an entry, or removes it if `is_usable` rejects it.
    pub fn get(&self, key: &K, is_usable: impl Fn(&V) -> bool) -> Option<V> {
        let (value, _) = self.0.get(key)?;
        if is_usable(&value) {
            return Some(value);
        }
        self.0.remove_if(key, |(value, _)| !is_usable(value));
        None
    }

    pub fn insert(&self, key: K, value: V, bytes: usize) {
        self.0.insert(key, (value, bytes));
    }

    /// Returns an entry, or awaits `load` for the entry and its size. Concurrent callers with the
    /// same key share one successful load.
    pub async fn get_or_load<E>(
        &self,
        key: &K,
        load: impl Future<Output = Result<(V, usize), E>>,
    ) -> Result<V, E> {
        Ok(self.0.get_or_insert_async(key, load).await?.0)
    }
}
