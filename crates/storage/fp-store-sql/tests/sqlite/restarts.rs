//! Tests the guarantees that hold after the store is closed, dropped or killed.

use std::path::Path;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{EventKind, Lifetime, Op, Store, Txn};
use fp_store_sql::SqliteStore;
use rusqlite::Connection;

use crate::{TIMEOUT, delete, format_rows, open, put, write};

#[tokio::test]
async fn revisions_grow_across_restarts() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let mut newest = Revision::ZERO;
    for run in 0..4 {
        let store = open(&path);
        let head = store.head().await.expect("head");
        assert!(head >= newest, "{head} after {newest}");
        let created = put(&store, "/a", "x").await;
        assert_eq!(created, head.next());
        newest = delete(&store, "/a").await;
        store.compact(newest).await.expect("compact");
        // Alternate between closing and dropping the store.
        if run % 2 == 0 {
            store.close().await;
        }
    }
}

/// The space of deleted objects is returned to the file system, except for a fraction kept for
/// reuse.
#[tokio::test]
async fn the_file_shrinks() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = open(&path);
    let reader = Connection::open(&path).expect("open");
    let mib = || {
        let pages: i64 = reader
            .pragma_query_value(None, "page_count", |row| row.get(0))
            .expect("read the page count");
        (pages * 4) >> 10
    };
    let value = "v".repeat(1 << 20);
    let mut last = put(&store, "/stays", "1").await;
    for i in 0..50 {
        put(&store, &format!("/k{i}"), &value).await;
        last = delete(&store, &format!("/k{i}")).await;
    }
    assert!(mib() > 90, "{} MiB", mib());
    store.compact(last).await.expect("compact");
    let until = std::time::Instant::now() + TIMEOUT;
    while mib() > 30 {
        assert!(std::time::Instant::now() < until, "{} MiB", mib());
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(format_rows(&store).await, "/stays \"1\" 2..2 lease 0\n");
}

/// Copying the files of a running store simulates `kill -9`. The copy must contain every
/// acknowledged write.
#[tokio::test]
async fn acknowledged_writes_are_in_the_files() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = open(&path);
    for i in 0..50 {
        put(&store, &format!("/k{i:02}"), &"v".repeat(i * 100)).await;
    }
    let copy = tempfile::tempdir().expect("a temporary directory");
    for name in ["state.db", "state.db-wal"] {
        std::fs::copy(dir.path().join(name), copy.path().join(name)).expect("copy");
    }
    let after = open(&copy.path().join("state.db"));
    assert_eq!(after.head().await.expect("head"), store.head().await.expect("head"));
    assert_eq!(format_rows(&after).await, format_rows(&store).await);
}

/// Neither a restart nor setting the clock back extends a key's TTL.
#[tokio::test]
async fn ttls_keep_running_across_restarts() {
    let cases = [
        // (TTL, SQL that changes the recorded expiry). The key must expire immediately or within
        // its TTL.
        (3600, "UPDATE fp_expiry SET expires_ms = 1000"),
        (1, "UPDATE fp_expiry SET expires_ms = expires_ms + 1000000000000"),
        // kine records no expiry, so the TTL of its rows starts when we first see them.
        (1, "DELETE FROM fp_expiry; UPDATE fp_meta SET value = 0"),
    ];
    for (secs, sql) in cases {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        let leased = |key: &str, secs| {
            let value = Bytes::from_static(b"x");
            Op::Put { key: key.into(), value, lifetime: Lifetime::secs(secs) }
        };
        let store = open(&path);
        let revision = write(&store, leased("/leased", secs)).await;
        store.close().await;
        edit(&path, sql);
        let store = open(&path);
        wait_until_deleted(&store, revision, sql).await;
        store.close().await;
        let conn = Connection::open(&path).expect("open");
        let n: i64 =
            conn.query_row("SELECT COUNT(*) FROM fp_expiry", [], |row| row.get(0)).expect("count");
        assert_eq!(n, 0, "{sql}");
    }
}

fn edit(path: &Path, sql: &str) {
    Connection::open(path).expect("open").execute_batch(sql).expect(sql);
}

async fn wait_until_deleted(store: &SqliteStore, at: Revision, case: &str) {
    let mut watcher = store.watch("/leased", at.next()).await.expect("watch");
    let batch = tokio::time::timeout(TIMEOUT, watcher.next()).await.expect(case).expect("next");
    let kinds: Vec<_> = batch.events.iter().map(|event| event.kind).collect();
    assert_eq!(kinds, [EventKind::Deleted], "{case}");
}

/// Acknowledged writes must go to the file that other processes would open.
#[tokio::test]
async fn rejects_writes_after_file_is_moved() {
    for name in ["state.db", "state.db-wal", "state.db-shm"] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = open(&dir.path().join("state.db"));
        put(&store, "/a", "x").await;
        let (path, aside) = (dir.path().join(name), dir.path().join("aside"));
        std::fs::rename(&path, &aside).expect("move the file away");
        for expected in ["was moved or deleted", "was replaced"] {
            let ops = vec![Op::Delete { key: "/a".into() }];
            let error = store.commit(Txn { compares: Vec::new(), ops }).await;
            let error = error.expect_err(expected).to_string();
            assert!(error.contains(&format!("unavailable: {name} {expected}")), "{error}");
            assert!(store.check_writable().await.is_err());
            std::fs::write(&path, "another").expect("write a file");
        }
        std::fs::rename(&aside, &path).expect("move the file back");
        store.check_writable().await.expect("the store is writable again");
        delete(&store, "/a").await;
    }
}
