//! Two servers on one etcd, and others who write there.

use std::time::Duration;

use fp_base::Revision;
use fp_store::{Error, Store};

use super::*;

/// A read through one server sees what another has acknowledged, and so does a watch: its progress
/// reaches the head, whether or not anything it watches was written.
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
        let row = other.get("/a", Revision::ZERO).await.expect("get").expect("it is there");
        assert!(row.revision >= written);
        let events = events_up_to(&mut all, head).await;
        assert_eq!(events.len(), 1, "round {n}");
        assert_eq!(events[0].row.value, n.to_string());
        assert!(events_up_to(&mut quiet, head).await.is_empty());
    }
}

/// Background compaction of two servers leaves one key, and takes history away.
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
    tokio::time::timeout(PATIENCE, done).await.expect("it is compacted");
    assert_eq!(b.compacted().await.expect("compacted"), a.compacted().await.expect("compacted"));
    let old = a.get("/a", first).await.unwrap_err();
    assert!(matches!(old, Error::Compacted { .. }), "{old}");
    let row = b.get("compact_rev_key", Revision::ZERO).await.expect("get").expect("a row");
    let to: i64 = std::str::from_utf8(&row.value).expect("text").parse().expect("a number");
    assert!(to > 0);
}

/// A range is unchanged when it is again as it was: a key that came and went leaves nothing behind
/// that could be compared, and one that came again is another.
#[tokio::test]
async fn a_key_that_came_and_went() {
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
        deleted.expect("commit").expect("it is there")
    };
    put(&store, "/r/b", "1").await;
    assert!(!unchanged().await, "it is there");
    delete("/r/b").await;
    assert!(unchanged().await, "it is gone");
    delete("/r/a").await;
    assert!(!unchanged().await, "one that was there is gone");
    put(&store, "/r/a", "1").await;
    assert!(!unchanged().await, "it was made again");
}

/// Whoever compacts to where another has compacted already learns it from etcd's refusal alone,
/// also at etcd's first revision, at which reads are served before and after.
#[tokio::test]
async fn what_another_has_compacted() {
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
        assert_eq!(earlier, Revision(at), "the later one is in force");
    }
}
