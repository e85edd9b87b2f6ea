//! Tests with other writers on the same database: a second store, and clients that write like kine.

use std::sync::Arc;

use expect_test::expect;
use fp_base::Revision;
use fp_store::{CachedStore, Compare, ListQuery, Outcome, Store, Txn};
use test_servers::postgres;
use tokio_postgres::Client;

use crate::{events_up_to, format_events, format_rows, open, pair, put, raw_client, set, watch};

/// The statement that kine uses to create a key.
const INSERT: &str = "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, \
     lease, value, old_value) SELECT $1, 1, 0, 0, 0, 0, 'kine', NULL RETURNING id";

pub async fn insert(client: &Client, key: &str) -> Revision {
    Revision(client.query_one(INSERT, &[&key]).await.expect("insert").get(0))
}

pub async fn execute(client: &Client, sql: &str) {
    client.batch_execute(sql).await.expect(sql);
}

async fn increment(store: &dyn Store) {
    loop {
        let row = store.get("/n", Revision::ZERO).await.expect("get").expect("the key exists");
        let n: u32 = std::str::from_utf8(&row.value).expect("text").parse().expect("a number");
        let compares = vec![Compare::At("/n".into(), row.revision)];
        let txn = Txn { compares, ops: vec![set("/n", &(n + 1).to_string())] };
        if let Outcome::Committed(_) = store.commit(txn).await.expect("commit") {
            return;
        }
    }
}

/// With concurrent writers on two stores, no update is lost and both stores report the same
/// history.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_stores_share_one_history() {
    const N_TASKS: usize = 8;
    const N_EACH: usize = 25;
    let url = postgres::fresh_database();
    let stores = [open(&url).await, open(&url).await];
    let start = put(&stores[0], "/n", "0").await;
    let mut tasks = Vec::new();
    for task in 0..N_TASKS {
        let store = stores[task % 2].clone();
        tasks.push(tokio::spawn(async move {
            for i in 0..N_EACH {
                increment(&*store).await;
                put(&store, &format!("/of/{task}"), &i.to_string()).await;
            }
        }));
    }
    let mut watchers = [watch(&stores[0], start).await, watch(&stores[1], start).await];
    for task in tasks {
        task.await.expect("join the task");
    }
    let last = stores[1].head().await.expect("head");
    assert_eq!(last.0 - start.0, (2 * N_TASKS * N_EACH) as i64, "no revision is left unused");
    let one = events_up_to(&mut watchers[0], last).await;
    let two = events_up_to(&mut watchers[1], last).await;
    assert_eq!(one, two);
    assert_eq!(one.len(), 2 * N_TASKS * N_EACH + 1);
    let n = stores[0].get("/n", Revision::ZERO).await.expect("get").expect("the key exists");
    assert_eq!(n.value, (N_TASKS * N_EACH).to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_are_linearizable() {
    let url = postgres::fresh_database();
    pair::histories_are_linearizable([open(&url).await, open(&url).await]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_through_caches_are_linearizable() {
    let url = postgres::fresh_database();
    let cached = |store| CachedStore::new(store, 64 << 20) as Arc<dyn Store>;
    let stores = [cached(open(&url).await), cached(open(&url).await)];
    pair::histories_are_linearizable(stores).await;
}

/// A read on one store always sees the writes that the other has acknowledged. `STALE_READS` sets
/// the number of iterations.
#[tokio::test]
async fn reads_are_never_stale() {
    let url = postgres::fresh_database();
    let (one, two) = (open(&url).await, open(&url).await);
    let tries = std::env::var("STALE_READS").ok().map_or(300, |n| n.parse().expect("a number"));
    for i in 0..tries {
        let (writer, reader) = if i % 2 == 0 { (&one, &two) } else { (&two, &one) };
        let written = put(writer, "/a", &i.to_string()).await;
        assert!(reader.head().await.expect("head") >= written);
        let page = reader.list(ListQuery::default()).await.expect("list");
        assert_eq!(page.rows[0].revision, written);
    }
}

/// While a stalled writer holds an id, later revisions are withheld from watchers, and no event is
/// lost.
#[tokio::test]
async fn waits_for_stalled_writer() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let (stalled, quick) = (raw_client(&url).await, raw_client(&url).await);
    execute(&stalled, "BEGIN").await;
    insert(&stalled, "/stalled").await;
    insert(&quick, "/quick").await;
    put(&store, "/ours", "1").await;
    // Once the second write returns, the store has tried to publish the first.
    let last = put(&store, "/ours", "2").await;
    assert_eq!(store.head().await.expect("head"), last);
    execute(&stalled, "COMMIT").await;
    expect![[r#"
        + /stalled "kine" at 1
        + /quick "kine" at 2
        + /ours "1" at 3
        ~ /ours "2" at 4
    "#]]
    .assert_eq(&format_events(&events_up_to(&mut watcher, last).await, start));
}

/// A list also waits until no older revision can still be committed.
#[tokio::test]
async fn list_waits_for_settled_revision() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let stalled = raw_client(&url).await;
    execute(&stalled, "BEGIN").await;
    insert(&stalled, "/stalled").await;
    put(&store, "/ours", "1").await;
    let mut list = store.list(ListQuery::default());
    // Far more round trips than an unblocked list would need.
    let round_trips = async {
        for _ in 0..100 {
            store.head().await.expect("head");
        }
    };
    tokio::select! {
        page = &mut list => panic!("the list returned before its revision was settled: {page:?}"),
        () = round_trips => {}
    }
    let (page, ()) = tokio::join!(list, execute(&stalled, "COMMIT"));
    let page = page.expect("list");
    let keys: Vec<_> = page.rows.iter().map(|row| &*row.key).collect();
    assert_eq!(keys, ["/ours", "/stalled", "/start"]);
    assert_eq!(page.revision.0, start.0 + 2);
}

/// A prepared transaction has no backend process, but may still commit.
#[tokio::test]
async fn waits_for_prepared_transaction() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let other = raw_client(&url).await;
    execute(&other, "BEGIN").await;
    insert(&other, "/prepared").await;
    execute(&other, "PREPARE TRANSACTION 'one'").await;
    put(&store, "/ours", "1").await;
    let last = put(&store, "/ours", "2").await;
    execute(&other, "COMMIT PREPARED 'one'").await;
    expect![[r#"
        + /prepared "kine" at 1
        + /ours "1" at 2
        ~ /ours "2" at 3
    "#]]
    .assert_eq(&format_events(&events_up_to(&mut watcher, last).await, start));
}

/// Unused ids are skipped without inserting gap rows. The store does not wait for a long kine
/// compaction, which holds no id.
#[tokio::test]
async fn skips_unused_ids_immediately() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let (compacting, failing) = (raw_client(&url).await, raw_client(&url).await);
    execute(&compacting, "BEGIN; DELETE FROM kine WHERE id = 0").await;
    execute(&failing, "BEGIN").await;
    insert(&failing, "/never").await;
    execute(&failing, "ROLLBACK").await;
    let one = put(&store, "/ours", "1").await;
    assert_eq!(one.0, start.0 + 2);
    let jump = "SELECT setval('kine_id_seq', last_value + 1000000) FROM kine_id_seq";
    execute(&failing, jump).await;
    let two = put(&store, "/ours", "2").await;
    assert_eq!(two.0, one.0 + 1_000_001);
    let external = insert(&failing, "/beside").await;
    let events = events_up_to(&mut watcher, external).await;
    expect![[r#"
        + /ours "1" at 2
        ~ /ours "2" at 1000003
        + /beside "kine" at 1000004
    "#]]
    .assert_eq(&format_events(&events, start));
    let n_rows = failing.query_one("SELECT count(*) FROM kine", &[]).await.expect("count");
    assert_eq!(n_rows.get::<_, i64>(0), 5, "the compact row and four writes");
}

/// If kine writes the same key first, our write is ordered after it.
#[tokio::test]
async fn detects_concurrent_write_to_same_key() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/a", "1").await;
    let mut watcher = watch(&store, start.next()).await;
    let kine = raw_client(&url).await;
    execute(&kine, "BEGIN").await;
    let update = "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, \
         value, old_value) VALUES ('/a', 0, 0, $1, $1, 0, 'kine', '1')";
    kine.execute(update, &[&start.0]).await.expect("update");
    let guarded = Txn {
        compares: vec![Compare::At("/a".into(), start)],
        ops: vec![set("/a", "lost"), set("/b", "lost")],
    };
    let (guarded, ours, ()) =
        tokio::join!(store.commit(guarded), put(&store, "/a", "ours"), execute(&kine, "COMMIT"));
    assert!(matches!(guarded.expect("commit"), Outcome::Failed(_)));
    let events = events_up_to(&mut watcher, ours).await;
    let values: Vec<_> = events.iter().map(|event| (&event.previous, &event.row.value)).collect();
    assert_eq!(
        values,
        [(&Some("1".into()), &"kine".into()), (&Some("kine".into()), &"ours".into())]
    );
}

/// Watchers see kine's rows even if we write nothing, and their TTLs expire.
#[tokio::test]
async fn watchers_see_external_writes() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let kine = raw_client(&url).await;
    let leased = "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, \
         value) VALUES ('/leased', 1, 0, 0, 0, 1, 'x')";
    execute(&kine, leased).await;
    let events = events_up_to(&mut watcher, Revision(start.0 + 2)).await;
    expect![[r#"
        + /leased "x" at 1
        - /leased "x" at 2
    "#]]
    .assert_eq(&format_events(&events, start));
    assert_eq!(format_rows(&store).await, format!("/start \"\" {start}..{start} lease 0\n"));
}

/// If another server compacts revisions before this one has read them, watchers get a compaction
/// error instead of partial history.
#[tokio::test]
async fn reports_compaction_of_unread_revisions() {
    let url = postgres::fresh_database();
    let store = open(&url).await;
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&store, start.next()).await;
    let other = raw_client(&url).await;
    execute(&other, "BEGIN").await;
    let compacted = insert(&other, "/x").await;
    let update = "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, \
         value, old_value) VALUES ('/x', 0, 0, $1, $1, 0, 'kept', 'kine')";
    other.execute(update, &[&compacted.0]).await.expect("update");
    let compact = format!(
        "DELETE FROM kine WHERE id = {compacted}; \
         UPDATE kine SET prev_revision = {compacted} + 1 WHERE name = 'compact_rev_key'; COMMIT"
    );
    execute(&other, &compact).await;
    let after = put(&store, "/after", "").await;
    let result = tokio::time::timeout(crate::TIMEOUT, watcher.next())
        .await
        .expect("the watcher should return in time");
    assert!(matches!(result, Err(fp_store::Error::Compacted { .. })), "{result:?}");
    let mut watcher = watch(&store, after).await;
    expect!["+ /after \"\" at 3\n"]
        .assert_eq(&format_events(&events_up_to(&mut watcher, after).await, start));
}
