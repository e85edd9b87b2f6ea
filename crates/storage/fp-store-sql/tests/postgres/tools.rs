//! Tests snapshots and bulk loads, including round trips between SQLite and PostgreSQL.

use std::collections::BTreeMap;
use std::path::Path;

use fp_store_sql::{
    PostgresLoad, PostgresSnapshot, SqliteLoad, SqliteSnapshot, SqliteStore, ToolError,
};
use proptest::prelude::*;
use proptest::test_runner::{Config as Cases, TestRunner};

use super::*;

fn open_sqlite(path: &Path) -> Arc<SqliteStore> {
    SqliteStore::open(path, Tuning { n_readers: 1, ..tuning(1 << 20) }).expect("open")
}

/// Returns the live rows and the head.
async fn content(store: &dyn Store) -> (Vec<fp_store::Row>, Revision) {
    let page = store.list(ListQuery::default()).await.expect("list");
    (page.rows, page.revision)
}

async fn sqlite_to_postgres(path: &Path, url: &str) -> Result<(), ToolError> {
    let from = SqliteSnapshot::open(path)?;
    let mut to = PostgresLoad::begin(dsn(url)).await?;
    let mut after = String::new();
    loop {
        let page = from.page("", &after)?;
        let Some(last) = page.last() else { break };
        after = last.key.to_string();
        to.insert_rows(&page).await?;
    }
    to.commit(from.head).await
}

async fn postgres_to_sqlite(url: &str, path: &Path) -> Result<(), ToolError> {
    let from = PostgresSnapshot::open(dsn(url)).await?;
    let mut to = SqliteLoad::begin(path)?;
    let mut after = String::new();
    loop {
        let page = from.page("", &after).await?;
        let Some(last) = page.last() else { break };
        after = last.key.to_string();
        to.insert_rows(&page)?;
    }
    to.commit(from.head)
}

async fn round_trip(keys: BTreeMap<String, Vec<(Vec<u8>, u32)>>) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (one, two) = (dir.path().join("one"), dir.path().join("two"));
    let store = open_sqlite(&one);
    for (key, writes) in &keys {
        for (value, secs) in writes {
            let (key, value) = (key.as_str().into(), Bytes::copy_from_slice(value));
            let lifetime = Lifetime::secs(if *secs == 0 { 0 } else { 3600 + secs });
            let op = match value.first() {
                Some(0) => Op::Delete { key },
                _ => Op::Put { key, value, lifetime },
            };
            store.commit(Txn { compares: Vec::new(), ops: vec![op] }).await.expect("commit");
        }
    }
    let before = content(&*store).await;
    // The store stays open, because a snapshot does not need its lock.
    let url = postgres::fresh_database();
    sqlite_to_postgres(&one, &url).await.expect("copy");
    let (problems, _, n_live) = PostgresSnapshot::open(dsn(&url))
        .await
        .expect("open")
        .check(&mut |_| {})
        .await
        .expect("check");
    assert_eq!((problems, n_live), (Vec::new(), before.0.len() as u64));
    let middle = open(&url).await;
    assert_eq!(content(&*middle).await.0, before.0);
    let head = middle.head().await.expect("head");
    assert!(head >= before.1 && head.0 <= before.1.0 + 1, "{head} after {}", before.1);
    postgres_to_sqlite(&url, &two).await.expect("copy");
    let (problems, ..) =
        SqliteSnapshot::open(&two).expect("open").check(&mut |_| {}).expect("check");
    assert_eq!(problems, Vec::new());
    let end = open_sqlite(&two);
    assert_eq!(content(&*end).await.0, before.0);
    // The history is compacted, and new writes do not reuse revisions.
    assert!(end.compacted().await.expect("compacted") >= before.1);
    for store in [&*end as &dyn Store, &*middle] {
        let head = store.head().await.expect("head");
        let txn = Txn { compares: Vec::new(), ops: vec![set("/next", "x")] };
        match store.commit(txn).await.expect("commit") {
            Outcome::Committed(revisions) => {
                assert!(revisions[0] > head && revisions[0] > before.1)
            }
            failed => panic!("{failed:?}"),
        }
        // Compaction must not remove any restored row.
        let rows = content(store).await.0;
        store.compact(store.head().await.expect("head")).await.expect("compact");
        assert_eq!(content(store).await.0, rows);
    }
    let snapshot = PostgresSnapshot::open(dsn(&url)).await.expect("open");
    assert_eq!(snapshot.check(&mut |_| {}).await.expect("check").0, Vec::new());
    let snapshot = SqliteSnapshot::open(&two).expect("open");
    assert_eq!(snapshot.check(&mut |_| {}).expect("check").0, Vec::new());
}

/// Uses arbitrary keys and values, with updates, TTLs, deletes and recreated keys.
#[test]
fn round_trip_preserves_rows() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let writes =
        prop::collection::vec((prop::collection::vec(any::<u8>(), 0..300), 0..3_u32), 1..4);
    let keys = prop::collection::btree_map("/[^\0]{1,20}", writes, 0..20);
    let cases = Cases { cases: 12, failure_persistence: None, ..Cases::default() };
    let result = TestRunner::new(cases).run(&keys, |keys| {
        runtime.block_on(round_trip(keys));
        Ok(())
    });
    result.expect("all cases pass");
}

/// The data exceeds both the row limit and the byte limit of a page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_multiple_pages() {
    let small = |i: usize| (format!("/small/{i:05}"), vec![(vec![1; i % 50], 0)]);
    let large = |i: usize| (format!("/large/{i:05}"), vec![(vec![1; 1_000_000], 0)]);
    round_trip((0..1100).map(small).chain((0..9).map(large)).collect()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_rejects_non_empty_store() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("db");
    let store = open_sqlite(&path);
    let txn = Txn { compares: Vec::new(), ops: vec![set("/a", "b")] };
    store.commit(txn).await.expect("commit");
    store.close().await;
    let url = postgres::fresh_database();
    sqlite_to_postgres(&path, &url).await.expect("copy");
    let errors = [
        sqlite_to_postgres(&path, &url).await.expect_err("should be rejected"),
        postgres_to_sqlite(&url, &path).await.expect_err("should be rejected"),
    ];
    for error in errors {
        let text = error.to_string();
        assert!(text.contains("is not empty: it holds 1 keys, the first is /a"), "{text}");
    }
    assert_eq!(content(&*open_sqlite(&path)).await.0.len(), 1);
}

/// A load that is dropped before its commit leaves nothing behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_load_rolls_back() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("db");
    let row = fp_store::Row {
        key: "/a".into(),
        value: Bytes::from_static(b"v"),
        revision: Revision(7),
        created: Revision(7),
        lifetime: Lifetime::Forever,
    };
    let url = postgres::fresh_database();
    let mut sqlite = SqliteLoad::begin(&path).expect("begin");
    sqlite.insert_rows(std::slice::from_ref(&row)).expect("write");
    drop(sqlite);
    assert!(!path.exists());
    let mut postgres = PostgresLoad::begin(dsn(&url)).await.expect("begin");
    postgres.insert_rows(std::slice::from_ref(&row)).await.expect("write");
    // A duplicate revision fails the whole load.
    postgres.insert_rows(&[row]).await.expect_err("should be rejected");
    drop(postgres);
    assert_eq!(content(&*open(&url).await).await.0, Vec::new());
}

/// Each problem in a damaged store is reported with its row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_damaged_rows() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    for (key, value) in [("/a", "1"), ("/a", "2"), ("/b", "3"), ("/b", "4")] {
        put(&store, key, value).await;
    }
    store.close().await;
    let client = raw_client(&url).await;
    let damage = "DELETE FROM kine WHERE name = '/a' AND created = 1; \
                  UPDATE kine SET prev_revision = 1 WHERE name = '/b' AND created = 0";
    client.batch_execute(damage).await.expect("damage");
    let snapshot = PostgresSnapshot::open(dsn(&url)).await.expect("open");
    let (problems, ..) = snapshot.check(&mut |_| {}).await.expect("check");
    let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
    expect_test::expect![[r#"
        row 3 (/a): the row before it, 2, is missing, and the compact revision is 0
        row 5 (/b): its prev_revision is 1, the row before it is 4"#]]
    .assert_eq(&problems.join("\n"));
}
