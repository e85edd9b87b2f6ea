//! Conformance tests for TTLs and leases.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::calls::{delete, get, head, list, next, put, set, watch};
use crate::store::Store;
use crate::{
    Compare, Event, EventKind, Key, Lease, LeaseId, LeaseState, Lifetime, ListQuery, Op, Outcome,
    Txn, Watcher,
};

/// A key is deleted when its TTL expires, unless it has been overwritten.
pub async fn keys_with_a_ttl(store: Arc<dyn Store>) {
    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    for (key, secs) in [("/l/short", 1), ("/l/freed", 1), ("/l/longer", 1), ("/l/long", 3600)] {
        commit(&store, vec![put_op(key, Lifetime::secs(secs))]).await;
    }
    put(&store, "/l/freed", "forever").await;
    commit(&store, vec![put_op("/l/longer", Lifetime::secs(3600))]).await;
    assert!(ttl_of(&store, "/l/long").await > 3500);
    let deleted = wait_for_deletes(&mut watcher, 1).await.remove(0);
    assert_eq!((&*deleted.row.key, deleted.previous.as_deref()), ("/l/short", Some(&b"x"[..])));
    let remaining = list(&store, ListQuery { prefix: "/l/", ..ListQuery::default() }).await.rows;
    let remaining: Vec<_> = remaining.iter().map(|row| &*row.key).collect();
    assert_eq!(remaining, ["/l/freed", "/l/long", "/l/longer"]);
    assert_eq!(get(&store, "/l/freed").await.expect("the key exists").lifetime, Lifetime::Forever);
    assert!(ttl_of(&store, "/l/longer").await > 3500);
}

/// Revoking a lease deletes its keys, except those that were overwritten without that lease.
pub async fn keys_with_a_lease(store: Arc<dyn Store>) {
    const ID: LeaseId = 0x7000_0000_0000_0001;
    let put_leased = |key: &str| put_op(key, Lifetime::Lease(ID));
    assert_eq!(store.lease(ID).await.expect("lease"), None);
    let before = head(&store).await;
    assert!(
        !try_commit(&store, vec![], vec![set("/l/z", "x"), put_leased("/l/a")]).await,
        "no such lease"
    );
    assert!(!try_commit(&store, vec![Compare::Lease(ID, LeaseState::Present)], vec![]).await);
    assert!(
        try_commit(&store, vec![Compare::Lease(ID, LeaseState::Absent)], vec![grant(ID, 3600)])
            .await
    );
    assert!(
        !try_commit(&store, vec![Compare::Lease(ID, LeaseState::Absent)], vec![grant(ID, 7)]).await
    );
    assert_eq!(head(&store).await, before, "lease operations consume no revision");
    assert_eq!(store.leases().await.expect("leases"), [ID]);

    for key in ["/l/b", "/l/a", "/l/freed", "/l/moved", "/l/gone"] {
        commit(&store, vec![put_leased(key)]).await;
    }
    commit(&store, vec![grant(1, 3600)]).await;
    commit(&store, vec![put_op("/l/moved", Lifetime::Lease(1))]).await;
    put(&store, "/l/freed", "forever").await;
    delete(&store, "/l/gone").await.expect("the key exists");
    let written = get(&store, "/l/a").await.expect("the key exists");
    assert_eq!(written.lifetime, Lifetime::Lease(ID));
    let listed = list(&store, ListQuery { prefix: "/l/", ..ListQuery::default() }).await.rows;
    let lifetimes: Vec<_> = listed.iter().map(|row| (&*row.key, row.lifetime)).collect();
    let expected =
        [Lifetime::Lease(ID), Lifetime::Lease(ID), Lifetime::Forever, Lifetime::Lease(1)];
    assert_eq!(
        lifetimes,
        ["/l/a", "/l/b", "/l/freed", "/l/moved"].into_iter().zip(expected).collect::<Vec<_>>()
    );
    assert_eq!(
        store.lease_keys(ID).await.expect("keys"),
        ["/l/a".into(), "/l/b".into()] as [Key; 2]
    );
    let Lease { ttl_secs, remaining } =
        store.lease(ID).await.expect("lease").expect("the lease exists");
    assert_eq!(ttl_secs, 3600);
    assert!(
        remaining > Duration::from_secs(3500) && remaining <= Duration::from_secs(3600),
        "{remaining:?}"
    );

    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    commit(&store, vec![revoke(ID)]).await;
    let batch = next(&mut watcher).await;
    let deleted: Vec<_> = batch.events.iter().map(|e| (&*e.row.key, e.kind)).collect();
    assert_eq!(deleted, [("/l/a", EventKind::Deleted), ("/l/b", EventKind::Deleted)]);
    assert_eq!(store.lease(ID).await.expect("lease"), None);
    assert_eq!(store.lease_keys(ID).await.expect("keys"), [] as [Key; 0]);
    assert_eq!(store.leases().await.expect("leases"), [1]);
    let end = head(&store).await;
    commit(&store, vec![revoke(ID)]).await;
    assert_eq!(head(&store).await, end);
    let past = list(
        &store,
        ListQuery { prefix: "/l/", at: written.revision, limit: 0, start_after: None },
    );
    assert_eq!(past.await.rows.len(), 2, "the keys are still readable at an older revision");
}

/// A lease expires together with its keys unless it is renewed.
pub async fn lease_expiry(store: Arc<dyn Store>) {
    let from = head(&store).await.next();
    let mut watcher = watch(&store, "/l/", from).await;
    commit(&store, vec![grant(1, 2), grant(2, 2)]).await;
    for (key, lease) in [("/l/1", 1), ("/l/2", 2), ("/l/1b", 1)] {
        commit(&store, vec![put_op(key, Lifetime::Lease(lease))]).await;
    }
    let renew = async {
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let exists = vec![Compare::Lease(2, LeaseState::Present)];
            assert!(
                try_commit(&store, exists, vec![grant(2, 2)]).await,
                "the renewed lease must still exist"
            );
        }
    };
    let expire = async {
        let mut deleted: Vec<_> =
            wait_for_deletes(&mut watcher, 2).await.into_iter().map(|e| e.row.key).collect();
        deleted.sort();
        assert_eq!(deleted, ["/l/1".into(), "/l/1b".into()] as [Key; 2]);
    };
    tokio::select! {
        () = expire => {}
        () = renew => {}
    }
    assert_eq!(store.leases().await.expect("leases"), [2]);
    assert!(get(&store, "/l/2").await.is_some());
    // Lease 2 is no longer renewed, so it expires too.
    assert_eq!(&*wait_for_deletes(&mut watcher, 1).await[0].row.key, "/l/2");
    assert_eq!(store.leases().await.expect("leases"), [] as [LeaseId; 0]);
}

fn put_op(key: &str, lifetime: Lifetime) -> Op {
    Op::Put { key: key.into(), value: Bytes::from("x"), lifetime }
}

fn grant(lease: LeaseId, secs: u32) -> Op {
    Op::Grant { lease, ttl_secs: NonZeroU32::new(secs).expect("a non-zero TTL") }
}

fn revoke(lease: LeaseId) -> Op {
    Op::Revoke { lease }
}

async fn commit(store: &Arc<dyn Store>, ops: Vec<Op>) {
    assert!(try_commit(store, vec![], ops).await);
}

async fn try_commit(store: &Arc<dyn Store>, compares: Vec<Compare>, ops: Vec<Op>) -> bool {
    let outcome = store.commit(Txn { compares, ops }).await.expect("commit");
    matches!(outcome, Outcome::Committed(_))
}

/// Returns the TTL of a key or of its lease, in seconds.
async fn ttl_of(store: &Arc<dyn Store>, key: &str) -> u32 {
    match get(store, key).await.expect("the key exists").lifetime {
        Lifetime::Forever => u32::MAX,
        Lifetime::Secs(n) => n.get(),
        Lifetime::Lease(id) => {
            store.lease(id).await.expect("lease").expect("the lease exists").ttl_secs
        }
    }
}

/// Waits for `n` delete events, and asserts that the last batch contains no additional ones.
async fn wait_for_deletes(watcher: &mut Box<dyn Watcher>, n: usize) -> Vec<Event> {
    let mut found = Vec::new();
    while found.len() < n {
        let events = next(watcher).await.events;
        found.extend(events.into_iter().filter(|e| e.kind == EventKind::Deleted));
    }
    assert_eq!(found.len(), n);
    found
}
