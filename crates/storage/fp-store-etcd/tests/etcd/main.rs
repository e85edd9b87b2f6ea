//! Tests the store against a real etcd: conformance, multiple servers, faults and startup checks.
//! Also uses the store as a client to test our own gRPC endpoint.

mod faults;
mod opening;
mod peers;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::conformance::{self, events_up_to};
use fp_store::{Compare, Error, Lifetime, MemoryStore, Op, Outcome, Store, Txn, Watcher};
use fp_store_etcd::{EtcdStore, Servers, TlsFiles};
use fp_store_sql::{SqliteStore, Tuning};
use parking_lot::Mutex;
use test_servers::endpoint::TestEndpoint;
use test_servers::etcd::Etcd;

/// The timeout for any single wait.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The suite writes a maximum-size value, which exceeds etcd's default request limit.
const LARGE_REQUESTS: &str = "--max-request-bytes=4000000";

fn servers(url: &str) -> Servers {
    Servers::parse(&[url], TlsFiles::default()).expect("a URL")
}

async fn open(server: &Etcd) -> Arc<EtcdStore> {
    EtcdStore::open(servers(&server.url()), None).await.expect("open")
}

fn set(key: &str, value: &str) -> Op {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Op::Put { key: key.into(), value, lifetime: Lifetime::Forever }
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
        // Stop the previous server.
        drop(server.lock().replace(fresh));
        store
    })
    .await;
}

/// Runs the conformance suite through the gRPC endpoint, backed by stores from `new_store`.
async fn conforms_through_the_endpoint(new_store: impl Fn() -> Arc<dyn Store>) {
    let served = Mutex::new(None);
    conformance::run_all_but_max_char_keys(async || {
        let fresh = TestEndpoint::start(new_store());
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
    let dir = tempfile::tempdir().expect("a temporary directory");
    let n_files = AtomicU64::new(0);
    conforms_through_the_endpoint(|| {
        let name = format!("{}.db", n_files.fetch_add(1, Ordering::Relaxed));
        let tuning = Tuning {
            n_readers: 2,
            ring_bytes_max: 1 << 20,
            compact_interval: None,
            compact_keep_revisions: 1000,
        };
        SqliteStore::open(&dir.path().join(name), tuning).expect("open")
    })
    .await;
}

/// The very first write counts as a change since revision zero, even if it has revision 1.
#[tokio::test]
async fn unchanged_since_the_beginning() {
    let (server, served) = (Etcd::start(&[]), TestEndpoint::start(MemoryStore::new()));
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
