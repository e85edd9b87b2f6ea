//! Runs the conformance suite on the in-memory store, with and without a cache.

use std::sync::Arc;

use fp_store::{CachedStore, MemoryStore, Store, conformance};

#[tokio::test]
async fn memory_store_conforms() {
    conformance::run_all(async || MemoryStore::new() as Arc<dyn Store>).await;
}

#[tokio::test]
async fn cached_store_conforms() {
    // Cache limits that fit everything, only the live rows, and nothing.
    for bytes_max in [64 << 20, 64 << 10, 0] {
        conformance::run_all(async || {
            CachedStore::new(MemoryStore::new(), bytes_max) as Arc<dyn Store>
        })
        .await;
    }
}
