//! Tests the SQLite store: conformance, kine compatibility, peers, restarts and startup errors.

#[path = "../shared/pair.rs"]
mod pair;

mod kine;
mod opening;
mod peers;
mod processes;
mod restarts;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::conformance::{self, events_up_to};
use fp_store::{CachedStore, Event, EventKind, Lifetime, ListQuery, Op, Outcome, Row, Store, Txn};
use fp_store_sql::{SqliteStore, Tuning};
use parking_lot::Mutex;

/// The timeout for any single wait.
const TIMEOUT: Duration = Duration::from_secs(20);

fn tuning(ring_bytes_max: usize) -> Tuning {
    Tuning { n_readers: 2, ring_bytes_max, compact_interval: None, compact_keep_revisions: 1000 }
}

fn open(path: &Path) -> Arc<SqliteStore> {
    SqliteStore::open(path, tuning(1 << 20)).expect("open")
}

async fn write(store: &SqliteStore, op: Op) -> Revision {
    match store.commit(Txn { compares: Vec::new(), ops: vec![op] }).await.expect("commit") {
        Outcome::Committed(revisions) => revisions[0],
        failed => panic!("{failed:?}"),
    }
}

async fn put(store: &SqliteStore, key: &str, value: &str) -> Revision {
    let value = Bytes::copy_from_slice(value.as_bytes());
    write(store, Op::Put { key: key.into(), value, lifetime: Lifetime::Forever }).await
}

async fn delete(store: &SqliteStore, key: &str) -> Revision {
    write(store, Op::Delete { key: key.into() }).await
}

/// Formats all rows, one per line: key, value, create revision, revision and TTL.
async fn format_rows(store: &SqliteStore) -> String {
    let page = store.list(ListQuery::default()).await.expect("list");
    page.rows.iter().map(|row| format!("{}\n", format_row(row))).collect()
}

fn format_row(row: &Row) -> String {
    let value = String::from_utf8_lossy(&row.value);
    let Row { key, revision, created, lifetime, .. } = row;
    format!("{key} {value:?} {created}..{revision} lease {}", lifetime.ttl_secs())
}

fn format_events(events: &[Event]) -> String {
    let format_event = |event: &Event| {
        let kind = match event.kind {
            EventKind::Created => '+',
            EventKind::Updated => '~',
            EventKind::Deleted => '-',
        };
        let previous = event.previous.as_deref().map(String::from_utf8_lossy);
        format!("{kind} {} before {previous:?}\n", format_row(&event.row))
    };
    events.iter().map(format_event).collect()
}

async fn conforms(ring_bytes_max: usize) {
    let dirs = Mutex::new(Vec::new());
    conformance::run_all(async || {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        dirs.lock().push(dir);
        SqliteStore::open(&path, tuning(ring_bytes_max)).expect("open") as Arc<dyn Store>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conforms_from_the_ring() {
    conforms(64 << 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conforms_through_a_cache() {
    let dirs = Mutex::new(Vec::new());
    conformance::run_all(async || {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        dirs.lock().push(dir);
        let store = SqliteStore::open(&path, tuning(64 << 20)).expect("open");
        CachedStore::new(store, 64 << 20) as Arc<dyn Store>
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

/// A watcher that has fallen behind the ring catches up from the table, then returns to the ring.
#[tokio::test]
async fn a_late_watcher_catches_up() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = SqliteStore::open(&dir.path().join("db"), tuning(4 << 10)).expect("open");
    let from = store.head().await.expect("head").next();
    let mut watcher = store.watch("/a", from).await.expect("watch");
    let mut last = Revision::ZERO;
    for i in 0..300 {
        last = put(&store, &format!("/a{}", i % 10), &i.to_string()).await;
    }
    let found = events_up_to(&mut watcher, last).await;
    let found: Vec<_> = found.iter().map(|event| event.row.revision.0).collect();
    assert_eq!(found, (from.0..=last.0).collect::<Vec<_>>());
    for _ in 0..3 {
        let last = put(&store, "/a", "live").await;
        let found = events_up_to(&mut watcher, last).await;
        assert_eq!(found.iter().map(|event| event.row.revision).collect::<Vec<_>>(), [last]);
    }
}
