//! Tests with an etcd that is killed, runs out of space, compacts history or rejects requests.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fp_base::Revision;
use fp_store::{Compare, Error, EventKind, Op, Store, VALUE_BYTES_MAX};

use super::*;

/// Kills and restarts etcd five times during writes and a watch. Acknowledged writes must exist,
/// definitely failed writes must not, and the watch must deliver every write once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survives_kills_during_writes_and_watch() {
    const KILLS: usize = 5;
    const WRITERS: usize = 8;
    let server = Etcd::start(&[]);
    let (writing, watching) = (open(&server).await, open(&server).await);
    let mut watcher = watch(&watching, Revision(2)).await;
    let done = AtomicBool::new(false);
    let (done, writing) = (&done, &writing);
    // Each write creates its own key, so that we can check its outcome afterwards.
    let write = |writer: usize| async move {
        let (mut acknowledged, mut failed, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
        for n in 0.. {
            if done.load(Ordering::Relaxed) {
                break;
            }
            let key = format!("/w/{writer}-{n:06}");
            match super::write(writing, vec![Compare::Absent((&*key).into())], set(&key, "x")).await
            {
                Ok(Some(_)) => acknowledged.push(key),
                Ok(None) => panic!("unexpected conflict on {key}, which has no other writer"),
                Err(Error::Unknown(_)) => unknown.push(key),
                Err(Error::Unavailable { .. }) => {
                    failed.push(key);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
        (acknowledged, failed, unknown)
    };
    let kill = async {
        for _ in 0..KILLS {
            tokio::time::sleep(Duration::from_millis(300)).await;
            tokio::task::block_in_place(|| server.down());
            tokio::time::sleep(Duration::from_millis(100)).await;
            server.up();
            let up = async {
                while writing.head().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::time::timeout(TIMEOUT, up).await.expect("etcd should restart");
        }
        done.store(true, Ordering::Relaxed);
    };
    let writers = futures_util::future::join_all((0..WRITERS).map(write));
    let (outcomes, ()) = tokio::join!(writers, kill);
    let head = writing.head().await.expect("head");
    let events = events_up_to(&mut watcher, head).await;
    let page = writing.list(Default::default()).await.expect("list");
    let stored: HashSet<&str> = page.rows.iter().map(|row| &*row.key).collect();
    let (mut n_failed, mut n_unknown) = (0, 0);
    for (acknowledged, failed, unknown) in &outcomes {
        for key in acknowledged {
            assert!(stored.contains(&**key), "{key} was acknowledged but is missing");
        }
        for key in failed {
            assert!(!stored.contains(&**key), "{key} was reported as failed but exists");
        }
        n_failed += failed.len();
        n_unknown += unknown.len();
    }
    assert!(
        n_failed > 0 && n_unknown > 0,
        "the kills affected too few writes: {n_failed} failed, {n_unknown} unknown"
    );
    let seen: Vec<_> = events.iter().map(|e| (e.row.revision, e.row.key.clone())).collect();
    let mut expected: Vec<_> =
        page.rows.iter().map(|row| (row.revision, row.key.clone())).collect();
    expected.sort();
    assert_eq!(seen, expected, "events are missing, duplicated or out of order");
}

/// A stalled watcher that falls behind compaction gets an error. Until then it gets every event in
/// order.
#[tokio::test]
async fn stalled_watcher_detects_compaction() {
    const WRITES: i64 = 1500;
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let mut stopped = watch(&store, Revision(2)).await;
    let value = "v".repeat(16 << 10);
    let mut last = Revision::ZERO;
    for _ in 0..WRITES {
        last = put(&store, "/a", &value).await;
    }
    store.compact(last).await.expect("compact");
    let mut next = Revision(2);
    let error = loop {
        let batch = tokio::time::timeout(TIMEOUT, stopped.next())
            .await
            .expect("the watcher should return in time");
        match batch {
            Ok(batch) => {
                for event in batch.events {
                    assert_eq!(event.row.revision, next, "an event is missing");
                    next = next.next();
                }
            }
            Err(error) => break error,
        }
    };
    assert!(matches!(error, Error::Compacted { oldest, .. } if oldest == last.next()), "{error}");
    assert!(next < last, "the watcher never fell behind");
}

/// A watch interrupted by an etcd crash can only resume above the compact revision.
#[tokio::test]
async fn compaction_while_a_watch_is_broken() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let first = put(&store, "/a", "1").await;
    let mut broken = watch(&store, first).await;
    assert_eq!(events_up_to(&mut broken, first).await.len(), 1);
    server.down();
    // The watcher is not polled, so it cannot reconnect before the compaction.
    server.up();
    let another = open(&server).await;
    put(&another, "/a", "2").await;
    let last = put(&another, "/a", "3").await;
    another.compact(last).await.expect("compact");
    let result = tokio::time::timeout(TIMEOUT, broken.next())
        .await
        .expect("the watcher should return in time");
    assert!(matches!(result, Err(Error::Compacted { .. })), "{result:?}");
}

/// A full etcd rejects writes with a clear error. Writes reported as definitely failed are not
/// applied, and deletes still work.
#[tokio::test]
async fn full_etcd_rejects_writes() {
    let server = Etcd::start(&["--quota-backend-bytes=3000000"]);
    let store = open(&server).await;
    let value = "v".repeat(100 << 10);
    let (mut unknown, mut rejected) = (Vec::new(), Vec::new());
    // etcd only checks its size periodically, so the number of writes is not fixed. Pausing after
    // each write limits the overshoot.
    let started = std::time::Instant::now();
    for n in 0.. {
        let key = format!("/{n}");
        match write(&store, Vec::new(), set(&key, &value)).await {
            Ok(_) => {}
            Err(Error::Unknown(_)) => unknown.push(key),
            Err(Error::Unavailable { reason, .. }) => {
                assert!(reason.contains("no space left"), "{reason}");
                rejected.push(key);
            }
            Err(error) => panic!("{error}"),
        }
        if rejected.len() > 3 {
            break;
        }
        assert!(
            started.elapsed() < TIMEOUT,
            "etcd did not fill up after {n} writes, unknown: {unknown:?}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for key in rejected {
        assert_eq!(store.get(&key, Revision::ZERO).await.expect("get"), None, "{key}");
    }
    let delete = Op::Delete { key: "/0".into() };
    assert!(write(&store, Vec::new(), delete).await.expect("commit").is_some());
}

/// An oversized value is rejected with an error that names its key, and the store keeps working.
#[tokio::test]
async fn rejects_oversized_values() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    for bytes in [VALUE_BYTES_MAX, VALUE_BYTES_MAX - 16] {
        let rejected = write(&store, Vec::new(), set("/a", &"v".repeat(bytes))).await.unwrap_err();
        let names_key = matches!(&rejected, Error::TooLarge { key, bytes: n, max } if &**key == "/a" && *n == bytes && max < n);
        assert!(names_key, "{rejected}");
    }
    put(&store, "/a", &"v".repeat(VALUE_BYTES_MAX - 4096)).await;
}

/// Keys with a TTL survive an etcd restart and expire no earlier than their TTL.
#[tokio::test]
async fn leases_across_a_restart() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let leased = |key: &str, secs| Op::Put {
        key: key.into(),
        value: Bytes::from("x"),
        lifetime: Lifetime::secs(secs),
    };
    let from = store.head().await.expect("head").next();
    let started = std::time::Instant::now();
    for key in ["/short/a", "/short/b"] {
        write(&store, Vec::new(), leased(key, 2)).await.expect("commit");
    }
    write(&store, Vec::new(), leased("/long", 3600)).await.expect("commit");
    server.down();
    server.up();
    let reopened = open(&server).await;
    let mut watcher = reopened.watch("/short/", from).await.expect("watch");
    let mut deleted = Vec::new();
    while deleted.len() < 2 {
        let batch =
            tokio::time::timeout(TIMEOUT, watcher.next()).await.expect("the keys should expire");
        let events = batch.expect("next").events;
        deleted.extend(events.into_iter().filter(|e| e.kind == EventKind::Deleted));
    }
    assert!(started.elapsed() >= Duration::from_secs(2), "the keys expired too early");
    let remaining = reopened.list(Default::default()).await.expect("list").rows;
    let remaining: Vec<_> = remaining.iter().map(|row| (&*row.key, row.lifetime)).collect();
    assert_eq!(remaining, [("/long", Lifetime::secs(3600))]);
}
