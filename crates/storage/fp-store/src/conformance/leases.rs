//! Keys that do not live for ever.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::calls::{delete, get, head, list, next, put, set, watch};
use crate::store::Store;
use crate::{
    Compare, Event, EventKind, Key, Lease, LeaseId, LeaseIs, Life, ListQuery, Op, Outcome, Txn,
    Watcher,
};

/// A key is deleted when its time is over, and only if it was not written since.
pub async fn keys_with_a_ttl(store: Arc<dyn Store>) {
    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    for (key, secs) in [("/l/short", 1), ("/l/freed", 1), ("/l/longer", 1), ("/l/long", 3600)] {
        commit(&store, vec![set_for(key, Life::secs(secs))]).await;
    }
    put(&store, "/l/freed", "for ever").await;
    commit(&store, vec![set_for("/l/longer", Life::secs(3600))]).await;
    assert!(lives_for(&store, "/l/long").await > 3500);
    let gone = deletes(&mut watcher, 1).await.remove(0);
    assert_eq!((&*gone.row.key, gone.previous.as_deref()), ("/l/short", Some(&b"x"[..])));
    let left = list(&store, ListQuery { prefix: "/l/", ..ListQuery::default() }).await.rows;
    let left: Vec<_> = left.iter().map(|row| &*row.key).collect();
    assert_eq!(left, ["/l/freed", "/l/long", "/l/longer"]);
    assert_eq!(get(&store, "/l/freed").await.expect("it is there").life, Life::Forever);
    assert!(lives_for(&store, "/l/longer").await > 3500);
}

/// What is put under a lease ends with it, unless it was written otherwise since.
pub async fn keys_under_a_lease(store: Arc<dyn Store>) {
    const ID: LeaseId = 0x7000_0000_0000_0001;
    let under = |key: &str| set_for(key, Life::Lease(ID));
    assert_eq!(store.lease(ID).await.expect("lease"), None);
    let before = head(&store).await;
    assert!(!holds(&store, vec![], vec![set("/l/z", "x"), under("/l/a")]).await, "no such lease");
    assert!(!holds(&store, vec![Compare::Lease(ID, LeaseIs::There)], vec![]).await);
    assert!(holds(&store, vec![Compare::Lease(ID, LeaseIs::Absent)], vec![grant(ID, 3600)]).await);
    assert!(!holds(&store, vec![Compare::Lease(ID, LeaseIs::Absent)], vec![grant(ID, 7)]).await);
    assert_eq!(head(&store).await, before, "nothing of it takes a revision");
    assert_eq!(store.leases().await.expect("leases"), [ID]);

    for key in ["/l/b", "/l/a", "/l/freed", "/l/moved", "/l/gone"] {
        commit(&store, vec![under(key)]).await;
    }
    commit(&store, vec![grant(1, 3600)]).await;
    commit(&store, vec![set_for("/l/moved", Life::Lease(1))]).await;
    put(&store, "/l/freed", "for ever").await;
    delete(&store, "/l/gone").await.expect("it is there");
    let written = get(&store, "/l/a").await.expect("it is there");
    assert_eq!(written.life, Life::Lease(ID));
    let listed = list(&store, ListQuery { prefix: "/l/", ..ListQuery::default() }).await.rows;
    let lives: Vec<_> = listed.iter().map(|row| (&*row.key, row.life)).collect();
    let of = [Life::Lease(ID), Life::Lease(ID), Life::Forever, Life::Lease(1)];
    assert_eq!(
        lives,
        ["/l/a", "/l/b", "/l/freed", "/l/moved"].into_iter().zip(of).collect::<Vec<_>>()
    );
    assert_eq!(
        store.lease_keys(ID).await.expect("keys"),
        ["/l/a".into(), "/l/b".into()] as [Key; 2]
    );
    let Lease { ttl_secs, left } = store.lease(ID).await.expect("lease").expect("it is there");
    assert_eq!(ttl_secs, 3600);
    assert!(left > Duration::from_secs(3500) && left <= Duration::from_secs(3600), "{left:?}");

    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    commit(&store, vec![revoke(ID)]).await;
    let batch = next(&mut watcher).await;
    let gone: Vec<_> = batch.events.iter().map(|e| (&*e.row.key, e.kind)).collect();
    assert_eq!(gone, [("/l/a", EventKind::Deleted), ("/l/b", EventKind::Deleted)]);
    assert_eq!(store.lease(ID).await.expect("lease"), None);
    assert_eq!(store.lease_keys(ID).await.expect("keys"), [] as [Key; 0]);
    assert_eq!(store.leases().await.expect("leases"), [1]);
    let end = head(&store).await;
    commit(&store, vec![revoke(ID)]).await;
    assert_eq!(head(&store).await, end);
    let then = list(
        &store,
        ListQuery { prefix: "/l/", at: written.revision, limit: 0, start_after: None },
    );
    assert_eq!(then.await.rows.len(), 2, "history keeps them");
}

/// A lease that nobody keeps alive ends with all its keys; one that is kept alive lives on.
pub async fn ends_of_leases(store: Arc<dyn Store>) {
    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    commit(&store, vec![grant(1, 2), grant(2, 2)]).await;
    for (key, lease) in [("/l/1", 1), ("/l/2", 2), ("/l/1b", 1)] {
        commit(&store, vec![set_for(key, Life::Lease(lease))]).await;
    }
    let keeps = async {
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let there = vec![Compare::Lease(2, LeaseIs::There)];
            assert!(holds(&store, there, vec![grant(2, 2)]).await, "it was kept alive");
        }
    };
    let ends = async {
        let mut gone: Vec<_> =
            deletes(&mut watcher, 2).await.into_iter().map(|e| e.row.key).collect();
        gone.sort();
        assert_eq!(gone, ["/l/1".into(), "/l/1b".into()] as [Key; 2]);
    };
    tokio::select! {
        () = ends => {}
        () = keeps => {}
    }
    assert_eq!(store.leases().await.expect("leases"), [2]);
    assert!(get(&store, "/l/2").await.is_some());
    // Now it is let go.
    assert_eq!(&*deletes(&mut watcher, 1).await[0].row.key, "/l/2");
    assert_eq!(store.leases().await.expect("leases"), [] as [LeaseId; 0]);
}

fn set_for(key: &str, life: Life) -> Op {
    Op::Put { key: key.into(), value: Bytes::from("x"), life }
}

fn grant(lease: LeaseId, secs: u32) -> Op {
    Op::Grant { lease, ttl_secs: NonZeroU32::new(secs).expect("a time") }
}

fn revoke(lease: LeaseId) -> Op {
    Op::Revoke { lease }
}

async fn commit(store: &Arc<dyn Store>, ops: Vec<Op>) {
    assert!(holds(store, vec![], ops).await);
}

async fn holds(store: &Arc<dyn Store>, compares: Vec<Compare>, ops: Vec<Op>) -> bool {
    let outcome = store.commit(Txn { compares, ops }).await.expect("commit");
    matches!(outcome, Outcome::Committed(_))
}

/// Seconds that the key has, by itself or by its lease.
async fn lives_for(store: &Arc<dyn Store>, key: &str) -> u32 {
    match get(store, key).await.expect("it is there").life {
        Life::Forever => u32::MAX,
        Life::Secs(n) => n.get(),
        Life::Lease(id) => store.lease(id).await.expect("lease").expect("it is there").ttl_secs,
    }
}

/// The next `n` events that are deletes; there are no more in the batch of the last.
async fn deletes(watcher: &mut Box<dyn Watcher>, n: usize) -> Vec<Event> {
    let mut found = Vec::new();
    while found.len() < n {
        let events = next(watcher).await.events;
        found.extend(events.into_iter().filter(|e| e.kind == EventKind::Deleted));
    }
    assert_eq!(found.len(), n);
    found
}
