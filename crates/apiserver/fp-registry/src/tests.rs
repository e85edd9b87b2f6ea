//! Tests the backend on both the in-memory store and SQLite.

mod harness;

use fp_base::{ClusterScope, Revision};
use fp_informer::Entry;
use fp_store::MemoryStore;
use harness::{
    Harness, collect, harnesses, object, object_key, root, show, show_all, show_change, show_key,
};

use crate::{Backend, Collection, Error, Freshness, Guard, ListQuery, WatchFrom, WatchItem};

const LARGE_RING_BYTES: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_read_their_own_writes() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let harness = std::sync::Arc::new(harness);
        let writer = |n: usize| {
            let harness = harness.clone();
            tokio::spawn(async move {
                for i in 0..10 {
                    let key = format!("root/n{n}/c{i}");
                    let mut entry = harness.create(&key, "1").await;
                    for text in ["2", "3"] {
                        entry = harness.update(&entry, text).await;
                        let read = harness
                            .get(&key, Freshness::Newest)
                            .await
                            .unwrap()
                            .expect("the object exists");
                        assert_eq!((read.revision, &read.json), (entry.revision, &entry.json));
                        assert_eq!(show(&read), format!("c{i}={text}"));
                    }
                    if i % 2 == 0 {
                        let last = harness.delete(&entry).await;
                        assert!(last.revision > entry.revision);
                        assert_eq!(show(&last), format!("c{i}=3"));
                        assert!(harness.get(&key, Freshness::Newest).await.unwrap().is_none());
                    }
                }
            })
        };
        let writers: Vec<_> = (0..8).map(writer).collect();
        for writer in writers {
            writer.await.expect("the writer does not panic");
        }
        let page = harness.list(&root(), Freshness::Newest, None, 0).await.unwrap();
        assert_eq!((page.entries.len(), page.more, page.remaining), (40, false, Some(0)));
        assert_eq!(page.revision, harness.store.head().await.unwrap());
        let collection = Collection {
            info: &harness.configmaps,
            scope: &root(),
            clusters: None,
            namespace: Some("n3"),
            mixed: false,
        };
        assert_eq!(harness.backend.count(collection).await.unwrap(), 5);
        assert_eq!(harness.backend.skipped_rows().undecodable(), 0);
    }
}

/// Describes the result of a write.
fn describe(result: Result<std::sync::Arc<Entry>, Error>) -> String {
    match result {
        Ok(entry) => format!("ok {}", show(&entry)),
        Err(Error::Conflict(Some(current))) => format!("conflict with {}", show(&current)),
        Err(Error::Conflict(None)) => "conflict, gone".into(),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn conflict_returns_current_object() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let (backend, info) = (&harness.backend, &harness.configmaps);
        let key = object_key("root/n/a");
        let (one, two) = (object("root/n/a", "1"), object("root/n/a", "2"));
        let first = harness.create("root/n/a", "1").await;
        let second = harness.update(&first, "2").await;
        let stale = first.revision;

        let exists = backend.create(info, &key, &one, &[]).await;
        assert_eq!(describe(exists), "object already exists");
        let update = backend.update(info, &key, stale, &one, &[]).await;
        assert_eq!(describe(update), "conflict with a=2");
        let delete = backend.delete(info, &key, stale, &[]).await;
        assert_eq!(describe(delete), "conflict with a=2");

        let guard = |revision| Guard { info: info.clone(), key: key.clone(), revision };
        let other = object_key("root/n/b");
        let guarded = backend.create(info, &other, &one, &[guard(stale)]).await;
        assert_eq!(describe(guarded), "guard does not hold");
        let guarded =
            backend.create(info, &other, &object("root/n/b", "1"), &[guard(second.revision)]).await;
        assert_eq!(describe(guarded), "ok b=1");

        harness.delete(&second).await;
        let update = backend.update(info, &key, second.revision, &two, &[]).await;
        assert_eq!(describe(update), "conflict, gone");
        let delete = backend.delete(info, &key, second.revision, &[]).await;
        assert_eq!(describe(delete), "conflict, gone");
        let bad = crate::key(&key.cluster, "n", "a/b");
        assert!(matches!(backend.create(info, &bad, &one, &[]).await, Err(Error::Codec(_))));
        let large = object("root/n/large", &"x".repeat(2 << 20));
        let result = backend.create(info, &object_key("root/n/large"), &large, &[]).await;
        assert!(matches!(result, Err(Error::TooLarge { .. })));
    }
}

#[tokio::test]
async fn watch_starts_with_existing_objects() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let a = harness.create("root/n/a", "1").await;
        harness.create("other/n/x", "1").await;
        let from = WatchFrom::Start { fresh: true };
        let mut one = harness.watch(&root(), from).await.unwrap();
        let mut all = harness.watch(&ClusterScope::All, from).await.unwrap();
        assert_eq!(one.delivered(), Revision::ZERO);
        let b = harness.create("root/n/b", "1").await;
        let a = harness.update(&a, "2").await;
        harness.delete(&b).await;
        let last = harness.create("other/n/y", "1").await;
        let last_here = harness.update(&a, "3").await;
        let changes = "Added:b=1 Modified:a=2<1 Deleted:b=1<1";
        assert_eq!(
            collect(&mut one, last_here.revision).await,
            format!("Added:a=1 synced {changes} Modified:a=3<2")
        );
        assert_eq!(
            collect(&mut all, last_here.revision).await,
            format!("Added:x=1 Added:a=1 synced {changes} Added:y=1 Modified:a=3<2")
        );
        assert!(last.revision < last_here.revision);

        // A bookmark can advance even if nothing changes in the watched cluster.
        let elsewhere = harness.create("other/n/z", "1").await;
        harness.get("other/n/z", Freshness::Newest).await.unwrap();
        assert_eq!(one.progress(), elsewhere.revision);
    }
}

/// The ring only holds a few changes. The rest come from the store's log, exactly once each.
#[tokio::test]
async fn a_watch_falls_back_to_the_log() {
    const SMALL_RING_BYTES: usize = 2000;
    for harness in harnesses(SMALL_RING_BYTES).await {
        let mut slow = harness.watch(&root(), WatchFrom::Start { fresh: true }).await.unwrap();
        let mut entry = harness.create("root/n/a", "0").await;
        let start = entry.revision;
        let mut want = Vec::new();
        for i in 1..50 {
            entry = harness.update(&entry, &i.to_string()).await;
            harness.create(&format!("other/n/x{i}"), "1").await;
            want.push(format!("Modified:a={i}<{}", i - 1));
        }
        harness.get("root/n/a", Freshness::Newest).await.unwrap();
        let floor = harness.backend.table(&harness.configmaps).floor();
        assert!(floor > start, "the ring has overflowed");

        let want = want.join(" ");
        let mut resumed = harness.watch(&root(), WatchFrom::After(start)).await.unwrap();
        assert_eq!(collect(&mut resumed, entry.revision).await, want);
        assert_eq!(collect(&mut slow, entry.revision).await, format!("synced Added:a=0 {want}"));

        // Both watches switch back to the ring.
        let entry = harness.update(&entry, "last").await;
        for watch in [&mut resumed, &mut slow] {
            assert_eq!(collect(watch, entry.revision).await, "Modified:a=last<49");
        }

        harness.store.compact(floor).await.unwrap();
        let error = harness.watch(&root(), WatchFrom::After(start)).await.err();
        assert!(
            matches!(error, Some(Error::Compacted { requested, .. }) if requested == start),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn pages_share_one_revision() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let mut entries = Vec::new();
        for name in ["c", "a-b", "a", "b", "d"] {
            entries.push(harness.create(&format!("root/n/{name}"), "1").await);
        }
        let first = harness.list(&root(), Freshness::Newest, None, 2).await.unwrap();
        assert_eq!(show_all(&first.entries), "a=1 a-b=1");
        assert_eq!((first.more, first.remaining), (true, Some(3)));

        // The informer serves the page until the table changes, and the store's history does so
        // afterwards. The results must be the same.
        let next = Freshness::Exact(first.revision);
        let last = first.entries.last().map(|entry| &entry.key);
        let second = harness.list(&root(), next, last, 2).await.unwrap();
        assert_eq!((show_all(&second.entries), second.remaining), ("b=1 c=1".into(), Some(1)));
        harness.update(&entries[3], "2").await;
        harness.delete(&entries[0]).await;
        harness.create("root/n/bb", "1").await;
        let second = harness.list(&root(), next, last, 2).await.unwrap();
        assert_eq!((show_all(&second.entries), second.more), ("b=1 c=1".into(), true));
        assert_eq!(second.revision, first.revision);
        let last = second.entries.last().map(|entry| &entry.key);
        let third = harness.list(&root(), next, last, 2).await.unwrap();
        assert_eq!((show_all(&third.entries), third.more), ("d=1".into(), false));

        let now = harness.list(&root(), Freshness::Newest, None, 0).await.unwrap();
        assert_eq!(show_all(&now.entries), "a=1 a-b=1 b=2 bb=1 d=1");
        let old = harness
            .get("root/n/c", next)
            .await
            .unwrap()
            .expect("the object existed at that revision");
        assert_eq!(show(&old), "c=1");

        // The filter is applied before the limit.
        let filter = |entry: &Entry| entry.key.name.contains('b');
        for freshness in [Freshness::Newest, next] {
            let collection = Collection {
                info: &harness.configmaps,
                scope: &ClusterScope::All,
                clusters: None,
                namespace: Some("n"),
                mixed: false,
            };
            let query = ListQuery { freshness, start_after: None, limit: 1, filter: Some(&filter) };
            let page = harness.backend.list(collection, query).await.unwrap();
            assert_eq!((show_all(&page.entries), page.more), ("a-b=1".into(), true));
        }

        harness.store.compact(now.revision).await.unwrap();
        let error = harness.list(&root(), next, None, 0).await.err();
        assert!(matches!(error, Some(Error::Compacted { .. })), "{error:?}");
        let exact = harness.list(&root(), Freshness::Exact(now.revision), None, 0).await.unwrap();
        assert_eq!(exact.entries.len(), 5);
    }
}

/// Mixed reads cover all definitions of a resource, including those added later.
#[tokio::test]
async fn mixed_reads_see_every_definition() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let [first, second] = &harness.bound_shirts;
        harness.create_shirt(first, "root/n/c").await;
        harness.create_shirt(&harness.shirts, "root/n/c").await;
        let early = harness.create_shirt(&harness.shirts, "other/n/b").await;
        let collection = |namespace| harness.mixed(namespace);
        let mut watch = harness
            .backend
            .watch(collection(None), WatchFrom::Start { fresh: true })
            .await
            .unwrap();
        let mut here = harness
            .backend
            .watch(collection(Some("n")), WatchFrom::After(early.revision))
            .await
            .unwrap();
        harness.create_shirt(second, "root/m/x").await;
        let last = harness.create_shirt(second, "root/n/a").await;
        assert_eq!(
            collect(&mut watch, last.revision).await,
            "Added:b=1 Added:c=1 Added:c=1 synced Added:x=1 Added:a=1"
        );
        assert_eq!(collect(&mut here, last.revision).await, "Added:a=1");
        for freshness in [Freshness::Newest, Freshness::Exact(last.revision)] {
            let whole = harness.list_mixed(freshness, None, 0).await;
            assert_eq!(show_all(&whole.entries), "b=1 x=1 a=1 c=1 c=1");
            let page = harness.list_mixed(freshness, None, 4).await;
            assert_eq!((page.entries.len(), page.more), (5, false), "equal keys stay together");
            let page = harness.list_mixed(freshness, None, 2).await;
            let actual = (show_all(&page.entries), page.more, page.remaining);
            assert_eq!(actual, ("b=1 x=1".into(), true, Some(3)));
            let rest = harness.list_mixed(freshness, page.entries.last().map(|e| &e.key), 0).await;
            assert_eq!(show_all(&rest.entries), "a=1 c=1 c=1");
        }
        let old = harness.list_mixed(Freshness::Exact(early.revision), None, 0).await;
        assert_eq!(show_all(&old.entries), "b=1 c=1 c=1");
    }
}

/// A read times out if the informer does not reach its revision. The paused clock skips the wait.
#[tokio::test(start_paused = true)]
async fn read_fails_when_informer_lags() {
    let mut harness = Harness::new(MemoryStore::new(), LARGE_RING_BYTES).await;
    let entry = harness.create("root/n/a", "1").await;
    for freshness in
        [Freshness::Newest, Freshness::AtLeast(entry.revision), Freshness::Exact(entry.revision)]
    {
        let result = harness.get("root/n/a", freshness).await;
        assert!(
            matches!(result, Err(Error::TooNew { requested: Revision(1), newest: Revision(0) })),
            "{freshness:?}"
        );
    }
    assert!(harness.get("root/n/a", Freshness::Any).await.unwrap().is_none());
    harness.start_pump();
    assert!(harness.get("root/n/a", Freshness::Newest).await.unwrap().is_some());
}

/// If the log has been compacted, the pump reloads everything and lagging watches fail.
#[tokio::test(start_paused = true)]
async fn pump_reloads_after_compaction() {
    let mut harness = Harness::new(MemoryStore::new(), LARGE_RING_BYTES).await;
    let mut watch = harness.watch(&root(), WatchFrom::After(Revision(0))).await.unwrap();
    let a = harness.create("root/n/a", "1").await;
    harness.create("root/n/b", "1").await;
    let deleted = harness.delete(&a).await;
    harness.store.compact(deleted.revision).await.unwrap();
    harness.start_pump();
    let page = harness.list(&root(), Freshness::Newest, None, 0).await.unwrap();
    assert_eq!(show_all(&page.entries), "b=1");
    assert!(matches!(watch.next().await, Err(Error::Compacted { requested: Revision(0), .. })));
    let c = harness.create("root/n/c", "1").await;
    let mut watch = harness.watch(&root(), WatchFrom::After(page.revision)).await.unwrap();
    assert_eq!(collect(&mut watch, c.revision).await, "Added:c=1");
}

#[tokio::test]
async fn skips_unreadable_rows() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let a = harness.create("root/n/a", "1").await;
        let mut watch = harness.watch(&root(), WatchFrom::After(a.revision)).await.unwrap();
        harness.put_raw("/registry/core/configmaps/root/n/a", b"k8s:enc:aescbc:v1:k:x").await;
        harness.put_raw("/registry/core/configmaps/root/n/b", b"?").await;
        harness.put_raw("/registry/health", b"{}").await;
        let c = harness.create("root/n/c", "1").await;
        let page = harness.list(&root(), Freshness::Newest, None, 0).await.unwrap();
        assert_eq!(show_all(&page.entries), "c=1");
        assert_eq!(collect(&mut watch, c.revision).await, "Deleted:a=1<1 Added:c=1");
        assert_eq!(
            (
                harness.backend.skipped_rows().undecodable(),
                harness.backend.skipped_rows().foreign()
            ),
            (2, 1)
        );
        let key = object_key("root/n/b");
        let stuck = harness
            .backend
            .update(&harness.configmaps, &key, a.revision, &object("root/n/b", "1"), &[])
            .await;
        assert!(matches!(stuck, Err(Error::Unreadable { .. })), "{stuck:?}");
    }
}

#[tokio::test]
async fn reports_and_deletes_unreadable_rows() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        harness.create("root/n/a", "1").await;
        let broken = ["root/n/b", "other/n/b", "root/m/b"];
        for key in broken {
            harness.put_raw(&format!("/registry/core/configmaps/{key}"), b"?").await;
        }
        let exact = harness.store.head().await.unwrap();
        for freshness in [Freshness::Newest, Freshness::Exact(exact)] {
            let page = harness.list(&root(), freshness, None, 0).await.unwrap();
            assert_eq!(show_all(&page.entries), "a=1");
            let unreadable: Vec<_> = page.unreadable.iter().map(show_key).collect();
            assert_eq!(unreadable, ["root/m/b", "root/n/b"]);
        }
        for key in broken {
            assert!(matches!(
                harness.get(key, Freshness::Any).await,
                Err(Error::Unreadable { .. })
            ));
            let at = object_key(key);
            let remove = || harness.backend.delete_unreadable(&harness.configmaps, &at);
            remove().await.unwrap();
            assert!(matches!(remove().await, Err(Error::NotFound)));
            assert!(harness.get(key, Freshness::Any).await.unwrap().is_none());
        }
        let readable =
            harness.backend.delete_unreadable(&harness.configmaps, &object_key("root/n/a")).await;
        assert!(matches!(readable, Err(Error::Conflict(Some(_)))));
        assert_eq!(harness.backend.n_unreadable(), 0);
    }
}

/// A second process that loads the store serves the same bytes as the first.
#[tokio::test]
async fn serves_same_objects_after_restart() {
    for harness in harnesses(LARGE_RING_BYTES).await {
        let a = harness.create("root/n/a", "1").await;
        let a = harness.update(&a, "2").await;
        harness.create("other/n/b", "1").await;
        let before = harness.list(&ClusterScope::All, Freshness::Newest, None, 0).await.unwrap();
        let second = Harness::new(harness.store.clone(), LARGE_RING_BYTES).await;
        let after = second.list(&ClusterScope::All, Freshness::Newest, None, 0).await.unwrap();
        let jsons =
            |page: &crate::Page| page.entries.iter().map(|e| e.json.clone()).collect::<Vec<_>>();
        assert_eq!((jsons(&before), before.revision), (jsons(&after), after.revision));
        // A watch from before the restart resumes from the log.
        let mut watch =
            second.watch(&root(), WatchFrom::After(Revision(a.revision.0 - 1))).await.unwrap();
        let items = watch.next().await.unwrap();
        assert!(
            matches!(&items[..], [WatchItem::Change(change)] if show_change(change) == "Modified:a=2<1")
        );
    }
}
