//! Opens the store under test and writes to it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Compare, Key, Lifetime, Op, Outcome, Store, Txn};
use fp_store_sql::{SqliteStore, Tuning};

pub(crate) const VALUE_BYTES: usize = 1_000;

pub(crate) fn open(dir: &Path) -> Arc<SqliteStore> {
    open_with(dir, None)
}

pub(crate) fn open_with(dir: &Path, compact_interval: Option<Duration>) -> Arc<SqliteStore> {
    let tuning = Tuning {
        n_readers: 2,
        ring_bytes_max: 32 << 20,
        compact_interval,
        compact_keep_revisions: 1000,
    };
    SqliteStore::open(&dir.join("state.db"), tuning).expect("open")
}

pub(crate) async fn put(store: &dyn Store, key: &Key, compare: Compare) -> Revision {
    let value = Bytes::from_static(&[b'v'; VALUE_BYTES]);
    let ops = vec![Op::Put { key: key.clone(), value, lifetime: Lifetime::Forever }];
    match store.commit(Txn { compares: vec![compare], ops }).await {
        Ok(Outcome::Committed(revisions)) => revisions[0],
        other => panic!("{other:?}"),
    }
}
