//! Tests with several servers and other writers on one etcd.

use std::time::Duration;

use fp_base::Revision;
use fp_store::{Error, Store};

use super::*;

/// Reads and watches on one server see the writes that another has acknowledged. A watch's progress
/// reaches the head even if none of its keys were written.
#[tokio::test]
async fn reads_are_never_stale() {
    const ROUNDS: usize = 100;
    let server = Etcd::start(&[]);
    let (a, b) = (open(&server).await, open(&server).await);
    let start = b.head().await.expect("head");
    let mut all = watch(&b, start.next()).await;
    let mut quiet = b.watch("/quiet/", start.next()).await.expect("watch");
    for n in 0..ROUNDS {
        let (one, other) = if n % 2 == 0 { (&a, &b) } else { (&b, &a) };
        let written = put(one, "/a", &n.to_string()).await;
        let head = other.head().await.expect("head");
        assert!(head >= written, "{head} after {written}");
        let row = other.get("/a", Revision::ZERO).await.expect("get").expect("the key exists");
        assert!(row.revision >= written);
        let events = events_up_to(&mut all, head).await;
        assert_eq!(events.len(), 1, "round {n}");
        assert_eq!(events[0].row.value, n.to_string());
        assert!(events_up_to(&mut quiet, head).await.is_empty());
    }
}

/// Two servers coordinate background compaction through one key, and old history is removed.
#[tokio::test]
async fn peers_share_compaction() {
    const INTERVAL: Duration = Duration::from_millis(100);
    let server = Etcd::start(&[]);
    let peer =
        async || EtcdStore::open(servers(&server.url()), Some(INTERVAL)).await.expect("open");
    let (a, b) = (peer().await, peer().await);
    let first = put(&a, "/a", "0").await;
    let done = async {
        loop {
            put(&b, "/a", "x").await;
            if a.compacted().await.expect("compacted") > first {
                return;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, done).await.expect("compaction should run in time");
    assert_eq!(b.compacted().await.expect("compacted"), a.compacted().await.expect("compacted"));
    let old = a.get("/a", first).await.unwrap_err();
    assert!(matches!(old, Error::Compacted { .. }), "{old}");
    let row = b.get("compact_rev_key", Revision::ZERO).await.expect("get").expect("a row");
    let to: i64 = std::str::from_utf8(&row.value).expect("text").parse().expect("a number");
    assert!(to > 0);
}

#[tokio::test]
async fn compacts_at_startup_to_an_old_mark() {
    let server = Etcd::start(&[]);
    let earlier = EtcdStore::open(servers(&server.url()), None).await.expect("open");
    put(&earlier, "/a", "0").await;
    let mark = put(&earlier, "compact_mark_ms", "1000").await;
    let interval = Some(Duration::from_secs(3600));
    let store = EtcdStore::open(servers(&server.url()), interval).await.expect("open");
    let done = async {
        while store.compacted().await.expect("compacted") != mark {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, done).await.expect("compaction should run in time");
}

/// A key that was created and deleted leaves nothing to compare, so its range counts as unchanged.
/// A key that was deleted and recreated counts as a change.
#[tokio::test]
async fn unchanged_range_ignores_transient_key() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let since = put(&store, "/r/a", "1").await;
    let unchanged = async || {
        let compare = Compare::Unchanged { from: "/r/".into(), end: Some("/r0".into()), since };
        let written = write(&store, vec![compare], set("/outside", "x")).await;
        written.expect("commit").is_some()
    };
    let delete = async |key: &str| {
        let deleted = write(&store, Vec::new(), Op::Delete { key: key.into() }).await;
        deleted.expect("commit").expect("the key exists")
    };
    put(&store, "/r/b", "1").await;
    assert!(!unchanged().await, "a key was added");
    delete("/r/b").await;
    assert!(unchanged().await, "the added key was deleted");
    delete("/r/a").await;
    assert!(!unchanged().await, "an original key was deleted");
    put(&store, "/r/a", "1").await;
    assert!(!unchanged().await, "an original key was recreated");
}

/// A store learns of a peer's compaction when etcd rejects its own. This also works for revision 1,
/// where compaction has no effect on reads.
#[tokio::test]
async fn detects_compaction_by_peer() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let last = put(&store, "/a", "1").await;
    for at in 1..=last.0 {
        let (first, second) = (open(&server).await, open(&server).await);
        for store in [&store, &first, &second] {
            assert_eq!(store.compact(Revision(at)).await.expect("compact"), Revision(at));
        }
        assert_eq!(second.compacted().await.expect("compacted"), Revision(at));
        let third = open(&server).await;
        let earlier = third.compact(Revision(1)).await.expect("compact");
        assert_eq!(earlier, Revision(at), "the later compaction still applies");
    }
}
