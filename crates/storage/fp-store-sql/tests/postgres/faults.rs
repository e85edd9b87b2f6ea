//! Tests server crashes, connections cut during a commit, and servers that lose writes or become
//! standbys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fp_base::Revision;
use fp_store::{Error, Store};
use fp_store_sql::PostgresStore;
use test_servers::postgres::{self, Cluster};
use test_servers::proxy::Proxy;

use crate::{TIMEOUT, dsn, events_up_to, open, put, raw_client, try_put, tuning, watch};

/// Retries a put until the store is available.
async fn put_with_retry(store: &PostgresStore, key: &str, value: &str) -> Revision {
    let trying = async {
        loop {
            match try_put(store, key, value).await {
                Ok(revision) => return revision,
                Err(Error::Unavailable { .. }) => tokio::task::yield_now().await,
                Err(e) => panic!("{e}"),
            }
        }
    };
    tokio::time::timeout(TIMEOUT, trying).await.expect("the store should recover")
}

/// After a server crash and restart, every acknowledged write is delivered to watchers exactly
/// once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_crash_loses_nothing() {
    let cluster = Arc::new(Cluster::start(&[]));
    let store = open(&cluster.fresh_database()).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let writer = tokio::spawn({
        let store = store.clone();
        async move {
            let (mut acknowledged, mut n_failed) = (Vec::new(), 0);
            for i in 0.. {
                match try_put(&store, "/a", &i.to_string()).await {
                    Ok(revision) => acknowledged.push((revision, i.to_string())),
                    Err(Error::Unavailable { .. } | Error::Unknown(_)) => n_failed += 1,
                    Err(e) => panic!("{e}"),
                }
                // Stop at the first successful write after the crash.
                if n_failed > 0
                    && acknowledged.last().is_some_and(|(_, last)| *last == i.to_string())
                {
                    return acknowledged;
                }
                tokio::task::yield_now().await;
            }
            unreachable!("the loop only exits by returning")
        }
    });
    let crash = cluster.clone();
    put(&store, "/b", "").await;
    tokio::task::spawn_blocking(move || crash.down()).await.expect("crash the server");
    assert!(matches!(store.head().await, Err(Error::Unavailable { .. })));
    let back = cluster.clone();
    tokio::task::spawn_blocking(move || back.up()).await.expect("restart the server");
    let acknowledged = writer.await.expect("join the writer");
    let last = acknowledged.last().expect("some writes were acknowledged").0;
    let events = events_up_to(&mut watcher, last).await;
    assert!(events.is_sorted_by(|a, b| a.row.revision < b.row.revision));
    for (revision, value) in acknowledged {
        let delivered = events
            .iter()
            .find(|event| event.row.revision == revision)
            .expect("the write has an event");
        assert_eq!(delivered.row.value, value);
    }
}

/// If the response to a COMMIT is lost, the outcome is unknown. The watch delivers the write once
/// if it was committed.
#[tokio::test]
async fn lost_commit_response_is_unknown() {
    let url = postgres::fresh_database();
    let port = postgres::shared().port;
    let proxy = Proxy::start(port).await;
    let store = open(&url.replace(&format!(":{port}/"), &format!(":{}/", proxy.port))).await;
    let start = put(&store, "/a", "0").await;
    let mut watcher = watch(&store, start.next()).await;
    let mut expected = Vec::new();
    for (i, is_written) in [(1, true), (2, false), (3, true)] {
        let cut = if is_written { &proxy.cut_after } else { &proxy.cut_before };
        cut.store(true, Ordering::Relaxed);
        let unknown = try_put(&store, "/a", &i.to_string()).await;
        assert!(matches!(unknown, Err(Error::Unknown(_))), "{unknown:?}");
        let next = format!("after {i}");
        put_with_retry(&store, "/a", &next).await;
        expected.extend(is_written.then(|| i.to_string()));
        expected.push(next);
    }
    let last = store.head().await.expect("head");
    let events = events_up_to(&mut watcher, last).await;
    let values: Vec<_> =
        events.iter().map(|e| String::from_utf8_lossy(&e.row.value).into_owned()).collect();
    assert_eq!(values, expected);
}

/// Repeatedly terminating sessions while two stores write loses no acknowledged write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survives_terminated_sessions() {
    let url = postgres::fresh_database();
    let stores = [open(&url).await, open(&url).await];
    let start = put(&stores[0], "/start", "").await;
    let mut watchers =
        [watch(&stores[0], start.next()).await, watch(&stores[1], start.next()).await];
    let writers = [0, 1, 2, 3].map(|task| {
        let store = stores[task % 2].clone();
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            while acknowledged.len() < 60 {
                match try_put(&store, &format!("/{task}"), "x").await {
                    Ok(revision) => acknowledged.push(revision),
                    Err(Error::Unavailable { .. } | Error::Unknown(_)) => {
                        tokio::task::yield_now().await
                    }
                    Err(e) => panic!("{e}"),
                }
            }
            acknowledged
        })
    });
    let client = raw_client(&url).await;
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() \
         AND datname = current_database() AND application_name = 'ferroplane'";
    for i in 1..=6 {
        let n = format!("SELECT count(*) FROM kine HAVING count(*) > {}", 20 * i);
        while client.query_opt(&n, &[]).await.expect("count").is_none() {
            tokio::task::yield_now().await;
        }
        client.batch_execute(terminate).await.expect("terminate the sessions");
    }
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.expect("join the writer"));
    }
    acknowledged.sort();
    let n_distinct = acknowledged.windows(2).filter(|pair| pair[0] != pair[1]).count() + 1;
    assert_eq!(n_distinct, acknowledged.len());
    let last = put_with_retry(&stores[0], "/end", "").await;
    let one = events_up_to(&mut watchers[0], last).await;
    let two = events_up_to(&mut watchers[1], last).await;
    assert_eq!(one, two);
    let delivered: Vec<_> = one.iter().map(|event| event.row.revision).collect();
    assert!(delivered.is_sorted_by(|a, b| a < b));
    assert!(acknowledged.iter().all(|revision| delivered.binary_search(revision).is_ok()));
}

/// If `synchronous_commit` is off by default, every session enables it before its first commit.
#[tokio::test]
async fn commits_are_durable_whatever_the_default() {
    let settings = ["synchronous_commit=off", "log_statement=all", "log_line_prefix=%p|"];
    let cluster = Cluster::start(&settings);
    let store = open(&cluster.fresh_database()).await;
    put(&store, "/a", "1").await;
    store.close().await;
    cluster.shut_down();
    let log = std::fs::read_to_string(cluster.dir().join("log")).expect("read the log");
    let session = |line: &str| line.split('|').next().unwrap_or_default().to_owned();
    let first = |text: &str, pid: &str| {
        log.lines().position(|line| line.contains(text) && session(line) == pid)
    };
    let writers: Vec<_> =
        log.lines().filter(|line| line.contains("INSERT INTO kine (id")).map(session).collect();
    assert!(!writers.is_empty(), "{log}");
    for pid in writers {
        let set = first("SET synchronous_commit = on", &pid).expect("the log contains the SET");
        assert!(set < first("INSERT INTO kine (id", &pid).expect("the log contains the INSERT"));
    }
}

/// The store rejects a standby at startup, and stops using a server that becomes one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_never_used() {
    let cluster = Cluster::start(&[]);
    let url = cluster.fresh_database();
    let store = open(&url).await;
    put(&store, "/a", "1").await;
    cluster.shut_down();
    cluster.write_private_file("data/standby.signal", "");
    cluster.up();
    assert!(
        raw_client(&url)
            .await
            .query_one("SELECT pg_is_in_recovery()", &[])
            .await
            .expect("query")
            .get::<_, bool>(0)
    );
    assert!(matches!(store.head().await, Err(Error::Unavailable { .. })));
    assert!(matches!(try_put(&store, "/a", "2").await, Err(Error::Unavailable { .. })));
    assert!(matches!(store.get("/a", Revision::ZERO).await, Err(Error::Unavailable { .. })));
    let error = PostgresStore::open(dsn(&url), tuning(0))
        .await
        .err()
        .expect("a standby should be rejected");
    assert!(error.to_string().contains("it is a standby"), "{error}");
}

/// The store stops if the server has lost acknowledged writes, because their revisions would be
/// reused.
#[tokio::test]
async fn lost_writes_stop_the_store() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    put(&store, "/a", "1").await;
    put(&store, "/a", "2").await;
    let client = raw_client(&url).await;
    let lose = "DELETE FROM kine WHERE id = (SELECT max(id) FROM kine); \
         SELECT setval('kine_id_seq', (SELECT max(id) FROM kine))";
    client.batch_execute(lose).await.expect("lose a row");
    // This needs its own transaction. Otherwise the store can reconnect before the row is gone.
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
         WHERE pid <> pg_backend_pid() AND datname = current_database()";
    client.batch_execute(disconnect).await.expect("end the store's sessions");
    let stopped = async {
        loop {
            match try_put(&store, "/a", "3").await {
                Err(Error::Unavailable { reason, .. }) if reason.contains("lost") => return,
                Ok(revision) => panic!("revision {revision} was reused"),
                Err(_) => tokio::task::yield_now().await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, stopped).await.expect("the store should stop");
}
