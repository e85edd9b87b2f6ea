//! The conformance suite that every backend must pass.
//!
//! Each property is a function that takes a fresh, empty store and panics if the property does not
//! hold. [`run_all`] runs them all.

mod calls;
pub mod leases;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fp_base::Revision;
use futures_util::future::join_all;

pub use self::calls::events_up_to;
use self::calls::{TIMEOUT, delete, get, head, list, next, put, row, set, watch};
use crate::store::Store;
use crate::{
    Compare, Error, Event, EventKind, IndexedRow, KEY_BYTES_MAX, Key, Lifetime, ListQuery, Op,
    Outcome, Row, Txn, VALUE_BYTES_MAX, Watcher,
};

/// Runs every property, each on a fresh store from `new_store`.
pub async fn run_all(new_store: impl AsyncFn() -> Arc<dyn Store>) {
    max_char_keys(new_store().await).await;
    run_all_but_max_char_keys(new_store).await;
}

/// Like [`run_all`], for stores that require keys to start with `/` or a letter, such as the gRPC
/// endpoint.
pub async fn run_all_but_max_char_keys(new_store: impl AsyncFn() -> Arc<dyn Store>) {
    key_lifecycle(new_store().await).await;
    reads_at_revisions(new_store().await).await;
    pagination(new_store().await).await;
    read_all_matches_list(new_store().await).await;
    prefixes_and_counts(new_store().await).await;
    compares(new_store().await).await;
    guards(new_store().await).await;
    unchanged_ranges(new_store().await).await;
    range_counts(new_store().await).await;
    transactions(new_store().await).await;
    concurrent_increments(new_store().await).await;
    watch_single_key(new_store().await).await;
    watch_from_any_revision(new_store().await).await;
    watch_never_splits_transactions(new_store().await).await;
    watch_with_concurrent_writers(new_store().await).await;
    future_revisions(new_store().await).await;
    compaction(new_store().await).await;
    large_compaction(new_store().await).await;
    leases::keys_with_a_ttl(new_store().await).await;
    leases::keys_with_a_lease(new_store().await).await;
    leases::lease_expiry(new_store().await).await;
    limits(new_store().await).await;
    closing(new_store().await).await;
}

/// Creates, updates, deletes and recreates a key. Revisions increase, and `created` only changes
/// when the key is recreated.
pub async fn key_lifecycle(store: Arc<dyn Store>) {
    let start = head(&store).await;
    assert_eq!(get(&store, "/a").await, None);
    let created = put(&store, "/a", "1").await;
    assert_eq!(created, start.next());
    assert_eq!(get(&store, "/a").await, Some(row("/a", "1", created, created)));
    let updated = put(&store, "/a", "2").await;
    assert_eq!(get(&store, "/a").await, Some(row("/a", "2", updated, created)));
    let deleted = delete(&store, "/a").await.expect("the key exists");
    assert!(created < updated && updated < deleted);
    assert_eq!(get(&store, "/a").await, None);
    assert_eq!(delete(&store, "/a").await, None, "deleting a missing key consumes no revision");
    assert_eq!(head(&store).await, deleted);
    let again = put(&store, "/a", "").await;
    assert_eq!(again, deleted.next());
    assert_eq!(get(&store, "/a").await, Some(row("/a", "", again, again)));
}

/// A get, list or count at a past revision returns the state at that revision.
pub async fn reads_at_revisions(store: Arc<dyn Store>) {
    let one = put(&store, "/k/a", "1").await;
    let two = put(&store, "/k/b", "1").await;
    let three = put(&store, "/k/a", "2").await;
    let four = delete(&store, "/k/b").await.expect("the key exists");
    let a1 = row("/k/a", "1", one, one);
    let b1 = row("/k/b", "1", two, two);
    let a2 = row("/k/a", "2", three, one);
    let history = [
        (one, vec![a1.clone()]),
        (two, vec![a1, b1.clone()]),
        (three, vec![a2.clone(), b1]),
        (four, vec![a2.clone()]),
        (Revision::ZERO, vec![a2]),
    ];
    for (at, rows) in history {
        let page = list(&store, ListQuery { prefix: "/k/", at, ..ListQuery::default() }).await;
        assert_eq!(page.rows, rows, "at {at}");
        assert_eq!(page.revision, if at == Revision::ZERO { four } else { at });
        assert!(!page.more);
        assert_eq!(store.count("/k/", at).await.expect("count"), rows.len() as u64, "at {at}");
        for key in ["/k/a", "/k/b"] {
            let expected = rows.iter().find(|row| &*row.key == key).cloned();
            assert_eq!(store.get(key, at).await.expect("get"), expected, "{key} at {at}");
        }
    }
}

/// Paging at a fixed revision yields the full list, regardless of page size and concurrent writes.
pub async fn pagination(store: Arc<dyn Store>) {
    const N: usize = 23;
    for i in 0..N {
        put(&store, &format!("/p/{i:02}"), "x").await;
    }
    put(&store, "/q", "outside").await;
    let revision = head(&store).await;
    let all = list(&store, ListQuery { prefix: "/p/", at: revision, ..ListQuery::default() }).await;
    assert_eq!(all.rows.len(), N);
    for limit in [1, 2, 7, N - 1, N, N + 1] {
        let mut rows: Vec<Row> = Vec::new();
        let mut start_after: Option<String> = None;
        loop {
            let start_after_key = start_after.as_deref();
            let query =
                ListQuery { prefix: "/p/", start_after: start_after_key, limit, at: revision };
            let page = list(&store, query).await;
            assert_eq!(page.revision, revision);
            assert!(page.rows.len() <= limit);
            rows.extend(page.rows);
            assert_eq!(page.more, rows.len() < N, "limit {limit}, {} rows", rows.len());
            if !page.more {
                break;
            }
            start_after = rows.last().map(|row| row.key.to_string());
            put(&store, &format!("/p/{:02}x", rows.len()), "later").await;
            put(&store, "/p/22", "later").await;
        }
        assert_eq!(rows, all.rows, "limit {limit}");
    }
    let past = ListQuery { prefix: "/p/", start_after: Some("/p/22z"), ..ListQuery::default() };
    assert!(list(&store, past).await.rows.is_empty());
    let before =
        ListQuery { prefix: "/p/", start_after: Some("/a"), at: revision, ..ListQuery::default() };
    assert_eq!(list(&store, before).await.rows, all.rows);
}

/// `read_all` returns the same rows as a list, even after updates and deletes.
pub async fn read_all_matches_list(store: Arc<dyn Store>) {
    let key = |i: usize| format!("/p/{:02}", i * 7 % 40);
    for i in 0..40 {
        put(&store, &key(i), "x").await;
    }
    for i in 0..20 {
        put(&store, &key(i), "y").await;
        delete(&store, &key(i + 10)).await;
    }
    put(&store, "/q", "outside").await;
    let (sender, mut pages) = tokio::sync::mpsc::channel(1);
    let receive = async {
        let mut rows = Vec::<IndexedRow>::new();
        while let Some(page) = pages.recv().await {
            rows.extend(page);
        }
        rows.sort_by_key(|indexed| indexed.index);
        rows.into_iter().map(|indexed| indexed.row).collect::<Vec<_>>()
    };
    let (at, rows) = tokio::join!(store.read_all("/p/", sender), receive);
    let all = list(&store, ListQuery { prefix: "/p/", ..ListQuery::default() }).await;
    assert_eq!((at.expect("read"), rows), (all.revision, all.rows));
}

/// A prefix selects exactly the keys that start with it, in byte order.
pub async fn prefixes_and_counts(store: Arc<dyn Store>) {
    let keys = ["/a", "/a/", "/a/b", "/a/b/c", "/a0", "/a\u{e9}", "/b", "/b\u{10ffff}x", "b"];
    let prefixes = ["", "/", "/a", "/a/", "/a/b", "/a\u{e9}", "/b\u{10ffff}", "/c", "b"];
    check_prefixes(&store, &keys, &prefixes).await;
}

/// Prefixes that consist of `char::MAX` work, although their range has no upper bound.
pub async fn max_char_keys(store: Arc<dyn Store>) {
    let keys = ["/a", "\u{10ffff}", "\u{10ffff}x", "\u{10ffff}\u{10ffff}x"];
    check_prefixes(&store, &keys, &["", "/", "\u{10ffff}", "\u{10ffff}\u{10ffff}"]).await;
}

async fn check_prefixes(store: &Arc<dyn Store>, keys: &[&str], prefixes: &[&str]) {
    for key in keys {
        put(store, key, "x").await;
    }
    for prefix in prefixes.iter().copied() {
        let expected: Vec<_> = keys.iter().filter(|key| key.starts_with(prefix)).collect();
        let page = list(store, ListQuery { prefix, ..ListQuery::default() }).await;
        let found: Vec<_> = page.rows.iter().map(|row| &*row.key).collect();
        assert!(found.iter().eq(expected.iter().copied()), "{prefix:?}: {found:?}");
        let n = store.count(prefix, Revision::ZERO).await.expect("count");
        assert_eq!(n, expected.len() as u64, "{prefix:?}");
    }
}

/// Compares reflect the state of their keys. A failed transaction returns all compared rows and
/// writes nothing.
pub async fn compares(store: Arc<dyn Store>) {
    let revision = put(&store, "/there", "1").await;
    put(&store, "/gone", "1").await;
    let deleted_at = delete(&store, "/gone").await.expect("the key exists");
    let absent = |key: &str| Compare::Absent(key.into());
    let is_at = |key: &str, at| Compare::At(key.into(), at);
    let cases = [
        (absent("/never"), true),
        (absent("/gone"), true),
        (absent("/there"), false),
        (is_at("/there", revision), true),
        (is_at("/there", Revision(revision.0 - 1)), false),
        (is_at("/there", Revision::ZERO), false),
        (is_at("/gone", deleted_at), false),
        (is_at("/never", Revision::ZERO), false),
    ];
    for (compare, holds) in cases {
        let before = head(&store).await;
        let existing = get(&store, "/there").await;
        let second = is_at("/there", revision);
        let ops = vec![set("/other", "x")];
        let txn = Txn { compares: vec![second, compare.clone()], ops };
        match store.commit(txn).await.expect("commit") {
            Outcome::Committed(revisions) => {
                assert!(holds, "{compare:?}");
                assert_eq!(revisions, [before.next()]);
            }
            Outcome::Failed(rows) => {
                assert!(!holds, "{compare:?}");
                let compared = if compare.key().is_some_and(|key| &**key == "/there") {
                    existing.clone()
                } else {
                    None
                };
                assert_eq!(rows, [existing, compared], "{compare:?}");
                assert_eq!(head(&store).await, before);
            }
        }
    }
}

/// A compare on one key guards writes to other keys.
pub async fn guards(store: Arc<dyn Store>) {
    let epoch = put(&store, "/epoch", "1").await;
    let guarded = |key: &str, at| Txn {
        compares: vec![Compare::At("/epoch".into(), at)],
        ops: vec![set(key, "x")],
    };
    assert!(matches!(store.commit(guarded("/a", epoch)).await, Ok(Outcome::Committed(_))));
    let later = put(&store, "/epoch", "2").await;
    let old = store.commit(guarded("/b", epoch)).await.expect("commit");
    assert!(
        matches!(old, Outcome::Failed(rows) if rows == [Some(row("/epoch", "2", later, epoch))])
    );
    assert_eq!(get(&store, "/b").await, None);
    assert!(matches!(store.commit(guarded("/b", later)).await, Ok(Outcome::Committed(_))));
}

/// The writes of a transaction get consecutive revisions or share one. Deleting a missing key
/// consumes no revision. Later writes see earlier ones.
pub async fn transactions(store: Arc<dyn Store>) {
    if store.limits().txn_keys_are_distinct {
        return transactions_with_distinct_keys(store).await;
    }
    put(&store, "/b", "old").await;
    let before = head(&store).await;
    let ops = vec![
        set("/a", "1"),
        Op::Delete { key: "/nothing".into() },
        Op::Delete { key: "/b".into() },
        set("/c", "1"),
        set("/c", "2"),
        set("/d", "1"),
        Op::Delete { key: "/d".into() },
    ];
    let revisions = match store.commit(Txn { compares: Vec::new(), ops }).await.expect("commit") {
        Outcome::Committed(revisions) => revisions,
        failed => panic!("{failed:?}"),
    };
    let expected: Vec<_> = (1..=6).map(|i| Revision(before.0 + i)).collect();
    assert_eq!(revisions, expected);
    assert_eq!(head(&store).await, revisions[5]);
    let page = list(&store, ListQuery::default()).await;
    let [a, _, c1, c2, ..] = revisions[..] else { unreachable!("six revisions") };
    assert_eq!(page.rows, [row("/a", "1", a, a), row("/c", "2", c2, c1)]);
    let nothing = store.commit(Txn::default()).await.expect("commit");
    assert!(matches!(nothing, Outcome::Committed(revisions) if revisions.is_empty()));
}

async fn transactions_with_distinct_keys(store: Arc<dyn Store>) {
    put(&store, "/b", "old").await;
    let before = head(&store).await;
    let ops = vec![
        set("/a", "1"),
        Op::Delete { key: "/nothing".into() },
        Op::Delete { key: "/b".into() },
        set("/c", "1"),
    ];
    let [a, b, c] = match store.limits().txn_takes_one_revision {
        true => [before.next(); 3],
        false => [1, 2, 3].map(|n| Revision(before.0 + n)),
    };
    let outcome = store.commit(Txn { compares: Vec::new(), ops }).await.expect("commit");
    assert!(matches!(outcome, Outcome::Committed(revisions) if revisions == [a, b, c]));
    assert_eq!(head(&store).await, c);
    let page = list(&store, ListQuery::default()).await;
    assert_eq!(page.rows, [row("/a", "1", a, a), row("/c", "1", c, c)]);
    let mut watcher = watch(&store, "", a).await;
    let events = events_up_to(&mut watcher, c).await;
    let keys: Vec<_> = events.iter().map(|event| (event.row.revision, &*event.row.key)).collect();
    assert_eq!(keys, [(a, "/a"), (b, "/b"), (c, "/c")]);
    let nothing = store.commit(Txn::default()).await.expect("commit");
    assert!(matches!(nothing, Outcome::Committed(revisions) if revisions.is_empty()));
    assert_eq!(head(&store).await, c);
    let twice = Txn { compares: Vec::new(), ops: vec![set("/c", "2"), set("/c", "3")] };
    assert!(matches!(store.commit(twice).await.unwrap_err(), Error::Unavailable { .. }));
    assert_eq!(head(&store).await, c);
}

/// `Compare::Unchanged` fails after any write in its range, including a create. A store may or may
/// not detect a key that was created and then deleted.
pub async fn unchanged_ranges(store: Arc<dyn Store>) {
    put(&store, "/r/a", "1").await;
    let deleted = put(&store, "/r/b", "1").await;
    put(&store, "/s", "1").await;
    let since = delete(&store, "/r/b").await.expect("the key exists");
    let holds = async |from: &str, end: Option<&str>, since| {
        let (from, end) = (from.into(), end.map(Into::into));
        let compares = vec![Compare::Unchanged { from, end, since }];
        match store.commit(Txn { compares, ops: vec![] }).await.expect("commit") {
            Outcome::Committed(none) => none.is_empty(),
            Outcome::Failed(rows) => {
                assert_eq!(rows, [None]);
                false
            }
        }
    };
    assert!(holds("/r/", Some("/r0"), since).await);
    assert!(!holds("/r/", Some("/r0"), deleted).await, "a delete is a write");
    assert!(holds("/r/c", Some("/r0"), deleted).await);
    assert!(holds("", Some("/r/b"), deleted).await, "the end is exclusive");
    assert!(!holds("", None, deleted).await);
    let new = put(&store, "/r/new\u{e9}", "1").await;
    assert!(!holds("/r/", Some("/r0"), since).await, "a key was created");
    assert!(holds("/r/", Some("/r/new"), since).await);
    assert!(holds("/r/new\0", Some("/r/new\u{e9}"), since).await);
    assert!(holds("", None, new).await);
    // Deleting and recreating a key counts as a change.
    delete(&store, "/r/a").await.expect("the key exists");
    assert!(!holds("/r/", Some("/r0"), new).await, "a key was deleted");
    put(&store, "/r/a", "1").await;
    assert!(!holds("/r/", Some("/r0"), new).await, "the same value at another revision");
    // A key that was created and then deleted does not mask other writes.
    let since = put(&store, "/r/a", "2").await;
    put(&store, "/r/transient", "1").await;
    delete(&store, "/r/transient").await.expect("the key exists");
    put(&store, "/r/a", "2").await;
    assert!(!holds("/r/", Some("/r0"), since).await, "another key was updated");
    put(&store, "/r/transient", "1").await;
    assert!(!holds("/r/transient", Some("/r/transient0"), since).await, "the key was recreated");
    let new = head(&store).await;
    // A failed transaction writes nothing.
    let compares = vec![Compare::Unchanged { from: "".into(), end: None, since }];
    let txn = Txn { compares, ops: vec![set("/r/a", "2")] };
    assert!(matches!(store.commit(txn).await.expect("commit"), Outcome::Failed(_)));
    assert_eq!(head(&store).await, new);
    store.compact(new).await.expect("compact");
    assert!(
        !holds("/never/", Some("/never0"), since).await,
        "the compare fails at a compacted revision"
    );
}

/// `count_range` accepts any strings as bounds.
pub async fn range_counts(store: Arc<dyn Store>) {
    for key in ["/c/a", "/c/b", "/c/b/x", "/c/c", "/d"] {
        put(&store, key, "1").await;
    }
    let then = head(&store).await;
    delete(&store, "/c/b").await;
    let count = async |from: &str, end: Option<&str>, at| {
        store.count_range(from, end, at).await.expect("count")
    };
    assert_eq!(count("", None, Revision::ZERO).await, 4);
    assert_eq!(count("", None, then).await, 5);
    assert_eq!(count("/c/", Some("/c0"), Revision::ZERO).await, 3);
    assert_eq!(count("/c/a", Some("/c/c"), then).await, 3);
    assert_eq!(count("/c/a\0", Some("/c/c"), then).await, 2);
    assert_eq!(count("/c/a\0", Some("/c/c"), Revision::ZERO).await, 1);
    assert_eq!(count("/c/a", Some("/c/a\0"), Revision::ZERO).await, 1);
    assert_eq!(count("/d", None, Revision::ZERO).await, 1);
    assert_eq!(count("/d\0", None, Revision::ZERO).await, 0);
    assert_eq!(count("/c/x", Some("/c/a"), Revision::ZERO).await, 0);
    let future = store.count_range("", None, Revision(then.0 + 9)).await.unwrap_err();
    assert!(matches!(future, Error::Future { .. }));
}

/// When several writers update a key from the same revision, exactly one wins, so no increment is
/// lost.
pub async fn concurrent_increments(store: Arc<dyn Store>) {
    const WRITERS: usize = 8;
    const EACH: usize = 10;
    put(&store, "/n", "0").await;
    let increment = async || {
        for _ in 0..EACH {
            loop {
                let now = get(&store, "/n").await.expect("the key exists");
                let n: usize = std::str::from_utf8(&now.value).unwrap().parse().unwrap();
                let txn = Txn {
                    compares: vec![Compare::At(now.key, now.revision)],
                    ops: vec![set("/n", &(n + 1).to_string())],
                };
                if let Outcome::Committed(_) = store.commit(txn).await.expect("commit") {
                    break;
                }
            }
        }
    };
    join_all((0..WRITERS).map(|_| increment())).await;
    let end = get(&store, "/n").await.expect("the key exists");
    assert_eq!(end.value, (WRITERS * EACH).to_string());
}

/// The events of a key have the right kinds, revisions and previous values.
pub async fn watch_single_key(store: Arc<dyn Store>) {
    let from = head(&store).await.next();
    let mut live = watch(&store, "/a", from).await;
    let one = put(&store, "/a", "1").await;
    let two = put(&store, "/a", "2").await;
    put(&store, "/other", "x").await;
    let three = delete(&store, "/a").await.expect("the key exists");
    let four = put(&store, "/a", "3").await;
    let event = |kind, row, previous: Option<(&str, Revision)>| Event {
        kind,
        row,
        previous: previous.map(|(value, _)| Bytes::copy_from_slice(value.as_bytes())),
        previous_revision: previous.map_or(Revision::ZERO, |(_, at)| at),
    };
    let expected = [
        event(EventKind::Created, row("/a", "1", one, one), None),
        event(EventKind::Updated, row("/a", "2", two, one), Some(("1", one))),
        event(EventKind::Deleted, row("/a", "2", three, one), Some(("2", two))),
        event(EventKind::Created, row("/a", "3", four, four), None),
    ];
    assert_eq!(events_up_to(&mut live, four).await, expected);
    let mut later = watch(&store, "/a", from).await;
    assert_eq!(events_up_to(&mut later, four).await, expected);
    // An unrelated write only advances the progress.
    let other = put(&store, "/other", "y").await;
    assert_eq!(events_up_to(&mut live, other).await, []);
}

/// A watch can resume from any revision, and delivers exactly the events from that revision on.
pub async fn watch_from_any_revision(store: Arc<dyn Store>) {
    const N: i64 = 20;
    let start = head(&store).await;
    for i in 0..N {
        put(&store, &format!("/w/{}", i % 3), "x").await;
    }
    let end = head(&store).await;
    for from in start.0 + 1..=end.0 + 1 {
        let mut watcher = watch(&store, "/w/", Revision(from)).await;
        if from > end.0 {
            put(&store, "/w/0", "the next").await;
        }
        let last = Revision(end.0.max(from));
        let found = events_up_to(&mut watcher, last).await;
        let revisions: Vec<_> = found.iter().map(|event| event.row.revision.0).collect();
        assert_eq!(revisions, (from..=last.0).collect::<Vec<_>>());
    }
    let mut all = watch(&store, "", Revision::ZERO).await;
    let found = events_up_to(&mut all, end).await;
    assert_eq!(found.len() as i64, N + 1, "zero means from the beginning");
}

/// No batch, live or from history, ends inside a transaction.
pub async fn watch_never_splits_transactions(store: Arc<dyn Store>) {
    const N: usize = 40;
    const WRITES: usize = 90;
    let from = head(&store).await.next();
    let mut live = watch(&store, "/t/", from).await;
    let write = async |n: usize| {
        for i in 0..N / 4 {
            let ops = (0..WRITES).map(|j| set(&format!("/t/{n}-{j}"), &i.to_string()));
            store.commit(Txn { compares: vec![], ops: ops.collect() }).await.expect("commit");
        }
    };
    let check = async |watcher: &mut Box<dyn Watcher>| {
        let mut n_events = 0;
        while n_events < N * WRITES {
            let batch = next(watcher).await;
            assert_eq!(batch.events.len() % WRITES, 0, "a batch split a transaction");
            n_events += batch.events.len();
        }
    };
    let writers = join_all((0..4).map(write));
    futures_util::future::join(writers, check(&mut live)).await;
    check(&mut watch(&store, "/t/", from).await).await;
}

/// With concurrent writers, each watcher gets every event once and in order, and ends up with an
/// exact copy of the store.
pub async fn watch_with_concurrent_writers(store: Arc<dyn Store>) {
    const WRITERS: usize = 8;
    const EACH: usize = 40;
    let from = head(&store).await.next();
    let write = async |n: usize| {
        for i in 0..EACH {
            let key = format!("/s/{}", (n * 7 + i) % 11);
            if i % 5 == 4 {
                delete(&store, &key).await;
            } else {
                put(&store, &key, &format!("{n} {i}")).await;
            }
        }
        // A marker that lets the watchers stop.
        put(&store, &format!("/s/end{n}"), "end").await;
    };
    let follow = async || {
        let mut copy: BTreeMap<Key, Bytes> = BTreeMap::new();
        let mut watcher = watch(&store, "/s/", from).await;
        let (mut last, mut n_ends) = (Revision(from.0 - 1), 0);
        while n_ends < WRITERS {
            let batch = next(&mut watcher).await;
            for Event { kind, row, previous, .. } in batch.events {
                assert!(row.revision > last, "{} after {last}", row.revision);
                last = row.revision;
                n_ends += usize::from(row.key.starts_with("/s/end"));
                let before = match kind {
                    EventKind::Deleted => copy.remove(&row.key),
                    _ => copy.insert(row.key, row.value),
                };
                assert_eq!(before, previous);
                assert_eq!(before.is_none(), kind == EventKind::Created);
            }
            assert!(batch.progress >= last);
        }
        copy
    };
    let writers = join_all((0..WRITERS).map(write));
    let (_, copies) = futures_util::future::join(writers, join_all((0..3).map(|_| follow()))).await;
    let page = list(&store, ListQuery { prefix: "/s/", ..ListQuery::default() }).await;
    let expected: BTreeMap<_, _> = page.rows.into_iter().map(|row| (row.key, row.value)).collect();
    copies.iter().for_each(|copy| assert_eq!(*copy, expected));
}

/// A read at a future revision fails with `Error::Future`, while a watch waits for the revision.
pub async fn future_revisions(store: Arc<dyn Store>) {
    let newest = put(&store, "/a", "1").await;
    let revision = newest.next();
    let future = |e: Error| matches!(e, Error::Future { requested, newest: n } if requested == revision && n == newest);
    assert!(future(store.get("/a", revision).await.unwrap_err()));
    assert!(future(
        store.list(ListQuery { at: revision, ..ListQuery::default() }).await.unwrap_err()
    ));
    assert!(future(store.count("", revision).await.unwrap_err()));
    assert!(future(store.compact(revision).await.unwrap_err()));
    let mut watcher = watch(&store, "", Revision(revision.0 + 1)).await;
    put(&store, "/a", "2").await;
    let last = put(&store, "/a", "3").await;
    let found = events_up_to(&mut watcher, last).await;
    assert_eq!(found.iter().map(|event| event.row.revision).collect::<Vec<_>>(), [last]);
}

/// Compaction discards older history and nothing else.
pub async fn compaction(store: Arc<dyn Store>) {
    let live = put(&store, "/live", "1").await;
    put(&store, "/changed", "1").await;
    put(&store, "/deleted", "1").await;
    put(&store, "/changed", "2").await;
    let revision = delete(&store, "/deleted").await.expect("the key exists");
    let changed = put(&store, "/changed", "3").await;
    let late = delete(&store, "/live").await.expect("the key exists");
    let before =
        store.list(ListQuery { at: revision, ..ListQuery::default() }).await.expect("list").rows;
    let newest = list(&store, ListQuery::default()).await.rows;

    assert_eq!(store.compact(revision).await.expect("compact"), revision);
    assert_eq!(store.compacted().await.expect("compacted"), revision);
    assert_eq!(
        store.compact(live).await.expect("compact"),
        revision,
        "compacting to an earlier revision is a no-op"
    );
    assert_eq!(list(&store, ListQuery::default()).await.rows, newest);
    assert_eq!(list(&store, ListQuery { at: revision, ..ListQuery::default() }).await.rows, before);
    assert_eq!(head(&store).await, late);

    let old = Revision(revision.0 - 1);
    let is_compacted = |e: Error| matches!(e, Error::Compacted { .. });
    assert!(is_compacted(store.get("/live", old).await.unwrap_err()));
    assert!(is_compacted(
        store.list(ListQuery { at: old, ..ListQuery::default() }).await.unwrap_err()
    ));
    assert!(is_compacted(store.count("", old).await.unwrap_err()));
    for from in [Revision::ZERO, old, revision] {
        let error = store.watch("", from).await.err().expect("the revision is compacted");
        assert!(is_compacted(error), "from {from}");
    }
    let mut rest = watch(&store, "", revision.next()).await;
    let found: Vec<_> = events_up_to(&mut rest, late).await;
    let kinds: Vec<_> = found.iter().map(|event| (event.kind, event.row.revision)).collect();
    assert_eq!(kinds, [(EventKind::Updated, changed), (EventKind::Deleted, late)]);
    assert_eq!(found[0].previous.as_deref(), Some(&b"2"[..]));

    // Compact to the head, which is a delete. Revisions must not be reused, and deleted keys can be
    // recreated.
    assert_eq!(store.compact(late).await.expect("compact"), late);
    assert_eq!(head(&store).await, late);
    assert_eq!(list(&store, ListQuery::default()).await.rows, newest);
    for key in ["/live", "/deleted"] {
        let again = put(&store, key, "again").await;
        assert_eq!(get(&store, key).await, Some(row(key, "again", again, again)));
    }
    assert_eq!(head(&store).await, Revision(late.0 + 2));
}

/// Compacting a long history during a write preserves the live state.
pub async fn large_compaction(store: Arc<dyn Store>) {
    const ROUNDS: usize = 60;
    const KEYS: usize = 20;
    for round in 0..ROUNDS {
        let ops = (0..KEYS).map(|i| {
            let key = format!("/m/{i}");
            if (round + i) % 7 == 0 { Op::Delete { key: key.into() } } else { set(&key, "x") }
        });
        store.commit(Txn { compares: vec![], ops: ops.collect() }).await.expect("commit");
    }
    let expected = list(&store, ListQuery::default()).await;
    let compact = store.compact(expected.revision);
    let (done, _) = futures_util::future::join(compact, put(&store, "/z", "meanwhile")).await;
    assert_eq!(done.expect("compact"), expected.revision);
    let now = list(&store, ListQuery { at: expected.revision, ..ListQuery::default() }).await;
    assert_eq!(now.rows, expected.rows);
}

/// Keys and values have limits, checked before anything is written.
pub async fn limits(store: Arc<dyn Store>) {
    let before = head(&store).await;
    let longest = "k".repeat(KEY_BYTES_MAX);
    for bad in ["", "a\0b", &format!("{longest}k")] {
        let is_key = |e: Error| matches!(e, Error::Key(_));
        assert!(is_key(store.get(bad, Revision::ZERO).await.unwrap_err()), "{bad:?}");
        let txn = Txn { compares: vec![], ops: vec![set("/a", "x"), set(bad, "x")] };
        assert!(is_key(store.commit(txn).await.unwrap_err()), "{bad:?}");
        let txn = Txn { compares: vec![Compare::Absent(bad.into())], ops: vec![set("/a", "x")] };
        assert!(is_key(store.commit(txn).await.unwrap_err()), "{bad:?}");
    }
    let value = |n| Bytes::from(vec![0xff; n]);
    let put = |n| Op::Put { key: "/a".into(), value: value(n), lifetime: Lifetime::Forever };
    let txn = Txn { compares: vec![], ops: vec![put(VALUE_BYTES_MAX + 1)] };
    let error = store.commit(txn).await.unwrap_err();
    assert!(
        matches!(error, Error::TooLarge { bytes, max: VALUE_BYTES_MAX, .. } if bytes > VALUE_BYTES_MAX)
    );
    assert_eq!(head(&store).await, before);
    let ops = vec![put(VALUE_BYTES_MAX), set(&longest, "x")];
    store.commit(Txn { compares: vec![], ops }).await.expect("commit");
    let stored = get(&store, "/a").await.expect("the key exists");
    assert_eq!(stored.value, value(VALUE_BYTES_MAX));
}

/// A closed store rejects all calls, and so do its watchers.
pub async fn closing(store: Arc<dyn Store>) {
    let from = put(&store, "/a", "1").await.next();
    let mut watcher = watch(&store, "", from).await;
    store.close().await;
    let is_closed = |e: Error| matches!(e, Error::Unavailable { .. });
    assert!(is_closed(store.head().await.unwrap_err()));
    assert!(is_closed(store.get("/a", Revision::ZERO).await.unwrap_err()));
    let txn = Txn { compares: vec![], ops: vec![set("/a", "2")] };
    assert!(is_closed(store.commit(txn).await.unwrap_err()));
    assert!(is_closed(store.watch("", from).await.err().expect("the store is closed")));
    let ended = tokio::time::timeout(TIMEOUT, watcher.next())
        .await
        .expect("the watcher should return in time");
    assert!(is_closed(ended.unwrap_err()));
    store.close().await;
}
