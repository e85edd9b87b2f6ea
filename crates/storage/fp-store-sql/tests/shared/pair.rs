//! Test helpers for two stores that share a database. They must behave like one store, and
//! concurrent calls to both must be linearizable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use fp_base::Revision;
use fp_store::{
    Compare, Error, EventKind, Key, Lease, LeaseId, Lifetime, ListQuery, Op, Outcome, Page, Row,
    Store, Txn, Watcher,
};

/// A store that alternates calls between two stores.
pub struct Pair {
    stores: [Arc<dyn Store>; 2],
    n_calls: AtomicUsize,
}

impl Pair {
    pub fn new(stores: [Arc<dyn Store>; 2]) -> Arc<Self> {
        Arc::new(Self { stores, n_calls: AtomicUsize::new(0) })
    }

    fn next(&self) -> &dyn Store {
        &*self.stores[self.n_calls.fetch_add(1, Ordering::Relaxed) % 2]
    }
}

#[async_trait]
impl Store for Pair {
    async fn head(&self) -> Result<Revision, Error> {
        self.next().head().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        self.next().get(key, at).await
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        self.next().list(query).await
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        self.next().count(prefix, at).await
    }

    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        self.next().count_range(from, end, at).await
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.next().commit(txn).await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        self.next().watch(prefix, from).await
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.next().compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.next().compacted().await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.next().lease(id).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.next().lease_keys(id).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.next().leases().await
    }

    async fn close(&self) {
        self.stores[0].close().await;
        self.stores[1].close().await;
    }
}

/// The result of a call, with its start and end times.
struct Call {
    started: Instant,
    ended: Instant,
    result: CallResult,
}

enum CallResult {
    Wrote(Revision),
    Head(Revision),
    Page(Page),
    Row(Key, Option<Row>),
}

/// The revision and value of each live key.
type State = BTreeMap<Key, (Revision, Bytes)>;

const KEYS: u64 = 5;

/// Runs concurrent reads and writes on both stores and checks that they are linearizable.
///
/// Revisions already order all writes. It is therefore enough to check that each result matches the
/// log at some revision, and that no previously completed call saw a newer revision.
pub async fn histories_are_linearizable(stores: [Arc<dyn Store>; 2]) {
    const CALLERS: u64 = 8;
    const CALLS: u64 = 150;
    let start = stores[0].head().await.expect("head");
    let mut watcher = stores[0].watch("/h/", start.next()).await.expect("watch");
    let callers: Vec<_> = (0..CALLERS)
        .map(|caller| {
            let stores = stores.clone();
            tokio::spawn(async move {
                let mut calls = Vec::new();
                for n in 0..CALLS {
                    let seed = caller * CALLS + n;
                    calls.push(call(&*stores[(splitmix64(seed) % 2) as usize], seed).await);
                }
                calls
            })
        })
        .collect();
    let mut calls = Vec::new();
    for caller in callers {
        calls.extend(caller.await.expect("join the caller"));
    }
    let last = stores[1].head().await.expect("head");
    let mut states = BTreeMap::from([(start, State::new())]);
    let mut progress = start;
    while progress < last {
        let batch = watcher.next().await.expect("next");
        for event in batch.events {
            let mut state = states.values().next_back().expect("`states` is never empty").clone();
            let Row { key, revision, value, .. } = event.row;
            match event.kind {
                EventKind::Deleted => state.remove(&key),
                _ => state.insert(key, (revision, value)),
            };
            states.insert(revision, state);
        }
        progress = batch.progress;
    }
    check(&calls, &states);
}

async fn call(store: &dyn Store, seed: u64) -> Call {
    let key = Key::from(format!("/h/{}", splitmix64(seed ^ 1) % KEYS));
    let started = Instant::now();
    let result = match splitmix64(seed ^ 2) % 10 {
        0..4 => {
            let put = Op::Put {
                key: key.clone(),
                value: seed.to_string().into(),
                lifetime: Lifetime::Forever,
            };
            CallResult::Wrote(
                write(store, Vec::new(), put).await.expect("an unconditional put succeeds"),
            )
        }
        4 => {
            let compares = vec![Compare::Absent("/h/never".into())];
            match write(store, compares, Op::Delete { key: key.clone() }).await {
                Some(revision) => CallResult::Wrote(revision),
                None => CallResult::Row(key, None),
            }
        }
        5..7 => CallResult::Head(store.head().await.expect("head")),
        7 | 8 => {
            let query = ListQuery { prefix: "/h/", ..ListQuery::default() };
            CallResult::Page(store.list(query).await.expect("list"))
        }
        _ => CallResult::Row(key.clone(), store.get(&key, Revision::ZERO).await.expect("get")),
    };
    Call { started, ended: Instant::now(), result }
}

async fn write(store: &dyn Store, compares: Vec<Compare>, op: Op) -> Option<Revision> {
    match store.commit(Txn { compares, ops: vec![op] }).await.expect("commit") {
        Outcome::Committed(revisions) => revisions.first().copied(),
        failed => panic!("{failed:?}"),
    }
}

fn check(calls: &[Call], states: &BTreeMap<Revision, State>) {
    let at = |revision: Revision| {
        states.range(..=revision).next_back().expect("the initial state exists").1
    };
    let start = *states.keys().next().expect("the initial state exists");
    for call in calls {
        let before = calls.iter().filter(|other| other.ended < call.started);
        let min_revision =
            before.map(|other| other.result.revision()).max().map_or(start, |at| at.max(start));
        match &call.result {
            CallResult::Wrote(revision) => {
                assert!(
                    *revision > min_revision,
                    "{revision} was assigned after {min_revision} was seen"
                );
                assert!(states.contains_key(revision), "the watch did not deliver {revision}");
            }
            CallResult::Head(revision) => {
                assert!(*revision >= min_revision, "{revision} after {min_revision}")
            }
            CallResult::Page(page) => {
                assert!(page.revision >= min_revision, "{} after {min_revision}", page.revision);
                let rows = page.rows.iter();
                let state: State =
                    rows.map(|row| (row.key.clone(), (row.revision, row.value.clone()))).collect();
                assert_eq!(state, *at(page.revision), "at {}", page.revision);
            }
            CallResult::Row(key, row) => {
                let last = calls.iter().filter(|other| other.started < call.ended);
                let last = last.map(|other| other.result.revision()).max().unwrap_or(min_revision);
                let first =
                    *states.range(..=min_revision).next_back().expect("the initial state exists").0;
                let seen = row.as_ref().map(|row| (row.revision, row.value.clone()));
                let fits = |state: &State| state.get(key).cloned() == seen;
                let mut between = states.range(first..=last.max(first));
                assert!(
                    between.any(|(_, state)| fits(state)),
                    "{key}: {seen:?} matches no state since {min_revision}"
                );
            }
        }
    }
}

impl CallResult {
    /// Returns the revision that the call observed.
    fn revision(&self) -> Revision {
        match self {
            Self::Wrote(revision) | Self::Head(revision) => *revision,
            Self::Page(page) => page.revision,
            Self::Row(_, row) => row.as_ref().map_or(Revision::ZERO, |row| row.revision),
        }
    }
}

/// Returns a pseudorandom number for `seed`.
fn splitmix64(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
