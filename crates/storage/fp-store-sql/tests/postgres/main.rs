//! Tests the store against a real PostgreSQL: conformance, multiple servers, kine compatibility and
//! faults.

#[path = "../shared/pair.rs"]
mod pair;

mod faults;
mod gaps;
mod opening;
mod peers;
mod tools;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::conformance::{self, events_up_to};
use fp_store::{Error, Event, EventKind, Lifetime, ListQuery, Op, Outcome, Store, Txn, Watcher};
use fp_store_sql::{Dsn, PostgresStore, TlsFiles, Tuning};
use test_servers::postgres;
use tokio_postgres::{Client, NoTls};

use crate::pair::Pair;

/// The timeout for any single wait.
const TIMEOUT: Duration = Duration::from_secs(20);

fn tuning(ring_bytes_max: usize) -> Tuning {
    Tuning { n_readers: 2, ring_bytes_max, compact_interval: None, compact_keep_revisions: 1000 }
}

fn dsn(url: &str) -> Dsn {
    Dsn::parse(url, TlsFiles::default(), None).expect("a URL")
}

async fn open(url: &str) -> Arc<PostgresStore> {
    PostgresStore::open(dsn(url), tuning(1 << 20)).await.expect("open")
}

/// Opens a plain connection that acts as an external client.
async fn raw_client(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.expect("connect");
    tokio::spawn(connection);
    client
}

fn set(key: &str, value: &str) -> Op {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Op::Put { key: key.into(), value, lifetime: Lifetime::Forever }
}

async fn try_put(store: &PostgresStore, key: &str, value: &str) -> Result<Revision, Error> {
    let txn = Txn { compares: Vec::new(), ops: vec![set(key, value)] };
    match store.commit(txn).await? {
        Outcome::Committed(revisions) => Ok(revisions[0]),
        failed => panic!("{failed:?}"),
    }
}

async fn put(store: &PostgresStore, key: &str, value: &str) -> Revision {
    try_put(store, key, value).await.expect("commit")
}

async fn watch(store: &PostgresStore, from: Revision) -> Box<dyn Watcher> {
    store.watch("", from).await.expect("watch")
}

/// Formats all rows, one per line: key, value, create revision, revision and TTL.
async fn format_rows(store: &PostgresStore) -> String {
    let page = store.list(ListQuery::default()).await.expect("list");
    let line = |row: &fp_store::Row| {
        let value = String::from_utf8_lossy(&row.value);
        let fp_store::Row { key, revision, created, lifetime, .. } = row;
        format!("{key} {value:?} {created}..{revision} lease {}\n", lifetime.ttl_secs())
    };
    page.rows.iter().map(line).collect()
}

/// Formats events, one per line, with revisions relative to `start`.
fn format_events(events: &[Event], start: Revision) -> String {
    let line = |event: &Event| {
        let kind = match event.kind {
            EventKind::Created => '+',
            EventKind::Updated => '~',
            EventKind::Deleted => '-',
        };
        let value = String::from_utf8_lossy(&event.row.value);
        format!("{kind} {} {value:?} at {}\n", event.row.key, event.row.revision.0 - start.0)
    };
    events.iter().map(line).collect()
}

async fn conforms(ring_bytes_max: usize) {
    conformance::run_all(async || {
        let url = postgres::fresh_database();
        PostgresStore::open(dsn(&url), tuning(ring_bytes_max)).await.expect("open")
            as Arc<dyn Store>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conforms_from_the_ring() {
    conforms(64 << 20).await;
}

/// Alternates calls between two stores on one database.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alternating_stores_conform() {
    conformance::run_all(async || {
        let url = postgres::fresh_database();
        let (one, two) = (open(&url).await, open(&url).await);
        Pair::new([one, two]) as Arc<dyn Store>
    })
    .await;
}

/// Watchers go back and forth between the ring and the table.
#[tokio::test]
async fn conforms_with_a_small_ring() {
    conforms(8 << 10).await;
}

/// Watchers always read from the table.
#[tokio::test]
async fn conforms_without_a_ring() {
    conforms(0).await;
}
