//! An etcd that is killed, is full, forgets, or refuses.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fp_base::Revision;
use fp_store::{Compare, Error, EventKind, Op, Store, VALUE_BYTES_MAX};

use super::*;

/// etcd is killed and started again, five times, under writes and under a watch. What was
/// acknowledged is there; what surely failed is not; the watch has every write once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_under_writes_and_a_watch() {
    const KILLS: usize = 5;
    const WRITERS: usize = 8;
    let server = Etcd::start(&[]);
    let (writing, watching) = (open(&server).await, open(&server).await);
    let mut watcher = watch(&watching, Revision(2)).await;
    let over = AtomicBool::new(false);
    let (over, writing) = (&over, &writing);
    // Each write makes a key of its own, so that its fate can be told afterwards.
    let write = |writer: usize| async move {
        let (mut acknowledged, mut failed, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
        for n in 0.. {
            if over.load(Ordering::Relaxed) {
                break;
            }
            let key = format!("/w/{writer}-{n:06}");
            match super::write(writing, vec![Compare::Absent((&*key).into())], set(&key, "x")).await
            {
                Ok(Some(_)) => acknowledged.push(key),
                Ok(None) => panic!("{key} was written by nobody else, and is a conflict"),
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
            tokio::time::timeout(PATIENCE, up).await.expect("it comes up again");
        }
        over.store(true, Ordering::Relaxed);
    };
    let writers = futures_util::future::join_all((0..WRITERS).map(write));
    let (fates, ()) = tokio::join!(writers, kill);
    let head = writing.head().await.expect("head");
    let events = events_up_to(&mut watcher, head).await;
    let page = writing.list(Default::default()).await.expect("list");
    let there: HashSet<&str> = page.rows.iter().map(|row| &*row.key).collect();
    let (mut n_failed, mut n_unknown) = (0, 0);
    for (acknowledged, failed, unknown) in &fates {
        for key in acknowledged {
            assert!(there.contains(&**key), "{key} was acknowledged and is lost");
        }
        for key in failed {
            assert!(!there.contains(&**key), "{key} surely failed and is there");
        }
        n_failed += failed.len();
        n_unknown += unknown.len();
    }
    assert!(n_failed > 0 && n_unknown > 0, "{n_failed} failed, {n_unknown} unknown: no fault hit");
    let seen: Vec<_> = events.iter().map(|e| (e.row.revision, e.row.key.clone())).collect();
    let mut wanted: Vec<_> = page.rows.iter().map(|row| (row.revision, row.key.clone())).collect();
    wanted.sort();
    assert_eq!(seen, wanted, "a hole, a duplicate, or an order of its own");
}

/// A watcher that stands still while compaction passes is told so, and before that it has every
/// event in order.
#[tokio::test]
async fn compaction_passes_a_watcher_that_stands_still() {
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
        let batch = tokio::time::timeout(PATIENCE, stopped.next()).await.expect("it is told");
        match batch {
            Ok(batch) => {
                for event in batch.events {
                    assert_eq!(event.row.revision, next, "a hole");
                    next = next.next();
                }
            }
            Err(error) => break error,
        }
    };
    assert!(matches!(error, Error::Compacted { oldest, .. } if oldest == last.next()), "{error}");
    assert!(next < last, "the watcher never stood still");
}

/// A watch that etcd's end breaks resumes only above the compact revision.
#[tokio::test]
async fn compaction_while_a_watch_is_broken() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let first = put(&store, "/a", "1").await;
    let mut broken = watch(&store, first).await;
    assert_eq!(events_up_to(&mut broken, first).await.len(), 1);
    server.down();
    // Nobody polls the watcher: to it all this happens at once.
    server.up();
    let another = open(&server).await;
    put(&another, "/a", "2").await;
    let last = put(&another, "/a", "3").await;
    another.compact(last).await.expect("compact");
    let told = tokio::time::timeout(PATIENCE, broken.next()).await.expect("it is told");
    assert!(matches!(told, Err(Error::Compacted { .. })), "{told:?}");
}

/// A full etcd refuses, and says so; what it refused as surely not written is not there, and
/// deletes still pass.
#[tokio::test]
async fn a_full_etcd() {
    let server = Etcd::start(&["--quota-backend-bytes=3000000"]);
    let store = open(&server).await;
    let value = "v".repeat(100 << 10);
    let (mut unknown, mut refused) = (Vec::new(), Vec::new());
    // etcd sees how full it is only every so often, however much was written since: hence no
    // number of writes, and a pause after each, so that few are too many.
    let begun = std::time::Instant::now();
    for n in 0.. {
        let key = format!("/{n}");
        match write(&store, Vec::new(), set(&key, &value)).await {
            Ok(_) => {}
            Err(Error::Unknown(_)) => unknown.push(key),
            Err(Error::Unavailable { what, .. }) => {
                assert!(what.contains("no space left"), "{what}");
                refused.push(key);
            }
            Err(error) => panic!("{error}"),
        }
        if refused.len() > 3 {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "it is never full: {n} writes, {unknown:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for key in refused {
        assert_eq!(store.get(&key, Revision::ZERO).await.expect("get"), None, "{key}");
    }
    let delete = Op::Delete { key: "/0".into() };
    assert!(write(&store, Vec::new(), delete).await.expect("commit").is_some());
}

/// What is larger than etcd takes is refused by its name; the store goes on.
#[tokio::test]
async fn too_large() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    for bytes in [VALUE_BYTES_MAX, VALUE_BYTES_MAX - 16] {
        let refused = write(&store, Vec::new(), set("/a", &"v".repeat(bytes))).await.unwrap_err();
        let named = matches!(&refused, Error::TooLarge { key, bytes: n, max } if &**key == "/a" && *n == bytes && max < n);
        assert!(named, "{refused}");
    }
    put(&store, "/a", &"v".repeat(VALUE_BYTES_MAX - 4096)).await;
}

/// Keys of one TTL share a lease, live as long as they must, and end in order, across a restart.
#[tokio::test]
async fn leases_across_a_restart() {
    let server = Etcd::start(&[]);
    let store = open(&server).await;
    let leased = |key: &str, secs| Op::Put {
        key: key.into(),
        value: Bytes::from("x"),
        life: Life::secs(secs),
    };
    let from = store.head().await.expect("head").next();
    let begun = std::time::Instant::now();
    for key in ["/short/a", "/short/b"] {
        write(&store, Vec::new(), leased(key, 2)).await.expect("commit");
    }
    write(&store, Vec::new(), leased("/long", 3600)).await.expect("commit");
    server.down();
    server.up();
    let reopened = open(&server).await;
    let mut watcher = reopened.watch("/short/", from).await.expect("watch");
    let mut gone = Vec::new();
    while gone.len() < 2 {
        let batch = tokio::time::timeout(PATIENCE, watcher.next()).await.expect("they end");
        let events = batch.expect("next").events;
        gone.extend(events.into_iter().filter(|e| e.kind == EventKind::Deleted));
    }
    assert!(begun.elapsed() >= Duration::from_secs(2), "too early");
    let left = reopened.list(Default::default()).await.expect("list").rows;
    let left: Vec<_> = left.iter().map(|row| (&*row.key, row.life)).collect();
    assert_eq!(left, [("/long", Life::secs(3600))]);
}
