//! Short forms of the store calls that the conformance tests make. They panic on errors.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;

use crate::store::Store;
use crate::{Batch, Event, Lifetime, ListQuery, Op, Outcome, Page, Row, Txn, Watcher};

/// The timeout for any single wait in the suite.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn row(key: &str, value: &str, revision: Revision, created: Revision) -> Row {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Row { key: key.into(), value, revision, created, lifetime: Lifetime::Forever }
}

pub(super) fn set(key: &str, value: &str) -> Op {
    let value = Bytes::copy_from_slice(value.as_bytes());
    Op::Put { key: key.into(), value, lifetime: Lifetime::Forever }
}

pub(super) async fn head(store: &Arc<dyn Store>) -> Revision {
    store.head().await.expect("head")
}

pub(super) async fn get(store: &Arc<dyn Store>, key: &str) -> Option<Row> {
    store.get(key, Revision::ZERO).await.expect("get")
}

pub(super) async fn list(store: &Arc<dyn Store>, query: ListQuery<'_>) -> Page {
    store.list(query).await.expect("list")
}

pub(super) async fn put(store: &Arc<dyn Store>, key: &str, value: &str) -> Revision {
    write(store, set(key, value)).await.expect("a put takes a revision")
}

pub(super) async fn delete(store: &Arc<dyn Store>, key: &str) -> Option<Revision> {
    write(store, Op::Delete { key: key.into() }).await
}

pub(super) async fn write(store: &Arc<dyn Store>, op: Op) -> Option<Revision> {
    match store.commit(Txn { compares: Vec::new(), ops: vec![op] }).await.expect("commit") {
        Outcome::Committed(revisions) => revisions.first().copied(),
        failed => panic!("{failed:?}"),
    }
}

pub(super) async fn watch(
    store: &Arc<dyn Store>,
    prefix: &str,
    from: Revision,
) -> Box<dyn Watcher> {
    store.watch(prefix, from).await.expect("watch")
}

pub(super) async fn next(watcher: &mut Box<dyn Watcher>) -> Batch {
    let batch = tokio::time::timeout(TIMEOUT, watcher.next())
        .await
        .expect("the watcher should return in time");
    batch.expect("next")
}

/// Collects events until the watcher's progress reaches `last`.
pub async fn events_up_to(watcher: &mut Box<dyn Watcher>, last: Revision) -> Vec<Event> {
    let mut events = Vec::new();
    loop {
        let batch = next(watcher).await;
        events.extend(batch.events);
        if batch.progress >= last {
            return events;
        }
    }
}
