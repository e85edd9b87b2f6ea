//! The store on a real etcd: conformance, several servers, faults, what is refused. And the gRPC
//! endpoint as this store sees it.

mod beside;
mod faults;
mod opening;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::conformance::{self, events_up_to};
use fp_store::{Compare, Error, Life, MemoryStore, Op, Outcome, Store, Txn, Watcher};
use fp_store_etcd::{EtcdStore, Servers, TlsFiles};
use fp_store_sql::{SqliteStore, Tuning};
use parking_lot::Mutex;
use test_servers::endpoint::Served;
use test_servers::etcd::Etcd;

/// The most that any single wait takes.
const PATIENCE: Duration = Duration::from_secs(20);
/// The suite writes a value as large as the contract allows, which is more than etcd's default.
const LARGE_REQUESTS: &str = "--max-request-bytes=4000000";

fn servers(url: &str) -> Servers {
    Servers::parse(&[url], TlsFiles::default()).expect("a URL")
}

async fn open(server: &Etcd) -> Arc<EtcdStore> {
    EtcdStore::open(servers(&server.url()), None).await.expect("open")
}

fn set(key: &str, value: &str) -> Op {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Op::Put { key: key.into(), value, life: Life::Forever }
}

async fn write(
    store: &EtcdStore,
    compares: Vec<Compare>,
    op: Op,
) -> Result<Option<Revision>, Error> {
    match store.commit(Txn { compares, ops: vec![op] }).await? {
        Outcome::Committed(revisions) => Ok(revisions.first().copied()),
        Outcome::Failed(_) => Ok(None),
    }
}

async fn put(store: &EtcdStore, key: &str, value: &str) -> Revision {
    write(store, Vec::new(), set(key, value)).await.expect("commit").expect("a revision")
}

async fn watch(store: &EtcdStore, from: Revision) -> Box<dyn Watcher> {
    store.watch("", from).await.expect("watch")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conforms() {
    let server = Mutex::new(None);
    conformance::run_all(async || {
        let fresh = Etcd::start(&[LARGE_REQUESTS]);
        let store = open(&fresh).await as Arc<dyn Store>;
        // The one before is not needed any more.
        drop(server.lock().replace(fresh));
        store
    })
    .await;
}

/// The endpoint over `make`'s stores conforms as well.
async fn conforms_through_the_endpoint(make: impl Fn() -> Arc<dyn Store>) {
    let served = Mutex::new(None);
    conformance::run_all_but_last_keys(async || {
        let fresh = Served::start(make());
        let store = EtcdStore::open_ferroplane_store(servers(&fresh.url)).await.expect("open");
        let limits = store.limits();
        assert!(!limits.txn_takes_one_revision && limits.txn_keys_are_distinct);
        drop(served.lock().replace(fresh));
        store as Arc<dyn Store>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_endpoint_over_memory_conforms() {
    conforms_through_the_endpoint(|| MemoryStore::new()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_endpoint_over_sqlite_conforms() {
    let folder = tempfile::tempdir().expect("a folder");
    let n_files = AtomicU64::new(0);
    conforms_through_the_endpoint(|| {
        let name = format!("{}.db", n_files.fetch_add(1, Ordering::Relaxed));
        let tuning = Tuning {
            n_readers: 2,
            ring_bytes_max: 1 << 20,
            compact_interval: None,
            compact_keep: Duration::from_secs(600),
            compact_keep_revisions: 1000,
        };
        SqliteStore::open(&folder.path().join(name), tuning).expect("open")
    })
    .await;
}

/// The first write of all is one since revision zero, also where it has revision 1.
#[tokio::test]
async fn unchanged_since_the_beginning() {
    let (server, served) = (Etcd::start(&[]), Served::start(MemoryStore::new()));
    let endpoint = EtcdStore::open_ferroplane_store(servers(&served.url)).await.expect("open");
    for store in [open(&server).await, endpoint] {
        for is_first in [true, false] {
            let since = Revision::ZERO;
            let compare = Compare::Unchanged { from: "/".into(), end: None, since };
            let written = write(&store, vec![compare], set("/a", "1")).await.expect("commit");
            assert_eq!(written.is_some(), is_first);
        }
    }
}
