//! What lives in a store, kept in memory for reads, over any store.
//!
//! One task reads everything once, follows the store's watch, and keeps a short history, so that a
//! read at a revision that has just been handed out is answered from memory too. A read of the
//! newest state first asks the store for its head, and waits until memory has caught up.
//!
//! Invariants: an answer is what the store would have answered (a compaction through another
//! server becomes known with the end of the short history); live rows and history together take no
//! more than the limit, and a store that holds more is read itself.
//! Deliberately absent: writes, watches and leases, which go through.

mod state;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::Revision;
use parking_lot::RwLock;
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use self::state::State;
use crate::store::Store;
use crate::{
    Error, Key, Lease, LeaseId, Limits, ListQuery, Outcome, Page, Placed, Row, Txn, Watcher,
    check_key, check_prefix,
};

/// Rows of a page while everything is read.
const PAGE_ROWS: usize = 1_000;
/// How long a read waits for memory before it asks the store itself.
const PATIENCE: Duration = Duration::from_millis(100);
/// After a failure everything is read again so much later.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A store whose reads are answered from memory.
pub struct CachedStore {
    inner: Arc<dyn Store>,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

struct Shared {
    /// `None` until everything has been read, and when it is too much.
    state: RwLock<Option<State>>,
    /// How far memory has come; zero while there is none.
    upto: watch::Sender<Revision>,
    bytes_max: usize,
}

impl CachedStore {
    /// Keeps at most `bytes_max` bytes of keys and values. Must be called within a runtime.
    pub fn new(inner: Arc<dyn Store>, bytes_max: usize) -> Arc<Self> {
        let (upto, _) = watch::channel(Revision::ZERO);
        let shared = Arc::new(Shared { state: RwLock::new(None), upto, bytes_max });
        let task = tokio::spawn(follow(inner.clone(), shared.clone()));
        Arc::new(Self { inner, shared, task })
    }

    /// Answers from memory at `at` (zero: the newest), or `None`: the store is to be asked.
    async fn read<T>(
        &self,
        at: Revision,
        f: impl FnOnce(&State, Revision) -> T,
    ) -> Result<Option<T>, Error> {
        if *self.shared.upto.borrow() == Revision::ZERO {
            return Ok(None);
        }
        let asked = if at == Revision::ZERO { self.inner.head().await? } else { at };
        if *self.shared.upto.borrow() < asked {
            let mut upto = self.shared.upto.subscribe();
            let caught_up = upto.wait_for(|upto| *upto >= asked || *upto == Revision::ZERO);
            // Whatever the reason, the store knows.
            let _ = timeout(PATIENCE, caught_up).await;
        }
        let state = self.shared.state.read();
        Ok(state.as_ref().and_then(|state| {
            let at = if at == Revision::ZERO { state.upto().max(asked) } else { at };
            state.holds(at).then(|| f(state, at))
        }))
    }
}

impl Drop for CachedStore {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn drop_state(&self) {
        *self.state.write() = None;
        self.upto.send_replace(Revision::ZERO);
    }
}

/// Reads and follows until the store is closed or too large.
async fn follow(store: Arc<dyn Store>, shared: Arc<Shared>) {
    loop {
        let ended = load(&*store, &shared).await;
        shared.drop_state();
        match ended {
            Ok(()) => {
                let limit = shared.bytes_max;
                tracing::warn!(limit, "the store holds more than the cache may: it is read itself");
                return;
            }
            Err(Error::Unavailable { .. }) if store.head().await.is_err() => {}
            Err(error) => tracing::info!(%error, "the cache of the store begins anew"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// `Ok` is the end of it: the store holds too much.
async fn load(store: &dyn Store, shared: &Shared) -> Result<(), Error> {
    let at = store.head().await?;
    let mut state = State::new(at, shared.bytes_max);
    // A store takes zero for the newest, and at revision zero nothing lives.
    let mut more = at > Revision::ZERO;
    let mut after: Option<Key> = None;
    while more {
        let query = ListQuery { prefix: "", start_after: after.as_deref(), limit: PAGE_ROWS, at };
        let page = store.list(query).await?;
        (after, more) = (page.rows.last().map(|row| row.key.clone()), page.more);
        page.rows.into_iter().for_each(|row| state.insert(row));
        if state.is_over() {
            return Ok(());
        }
    }
    let mut watcher = store.watch("", at.next()).await?;
    *shared.state.write() = Some(state);
    shared.upto.send_replace(at);
    loop {
        let batch = watcher.next().await?;
        let upto = {
            let mut state = shared.state.write();
            let Some(state) = state.as_mut() else { return Ok(()) };
            state.apply(batch);
            if state.is_over() {
                return Ok(());
            }
            state.upto()
        };
        shared.upto.send_replace(upto);
    }
}

#[async_trait]
impl Store for CachedStore {
    async fn head(&self) -> Result<Revision, Error> {
        self.inner.head().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        match self.read(at, |state, at| state.get(key, at)).await? {
            Some(row) => Ok(row),
            None => self.inner.get(key, at).await,
        }
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        check_prefix(query.prefix)?;
        match self.read(query.at, |state, at| state.list(&query, at)).await? {
            Some(page) => Ok(page),
            None => self.inner.list(query).await,
        }
    }

    async fn read_all(&self, prefix: &str, to: Sender<Vec<Placed>>) -> Result<Revision, Error> {
        self.inner.read_all(prefix, to).await
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        check_prefix(prefix)?;
        let end = crate::prefix_end(prefix);
        match self.read(at, |state, at| state.count(prefix, end.as_deref(), at)).await? {
            Some(n) => Ok(n),
            None => self.inner.count(prefix, at).await,
        }
    }

    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        match self.read(at, |state, at| state.count(from, end, at)).await? {
            Some(n) => Ok(n),
            None => self.inner.count_range(from, end, at).await,
        }
    }

    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        self.inner.size_bytes().await
    }

    fn limits(&self) -> Limits {
        self.inner.limits()
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.inner.commit(txn).await
    }

    async fn check_writable(&self) -> Result<(), Error> {
        self.inner.check_writable().await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.inner.lease(id).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.inner.lease_keys(id).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.inner.leases().await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        self.inner.watch(prefix, from).await
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        let compacted = self.inner.compact(at).await?;
        if let Some(state) = self.shared.state.write().as_mut() {
            state.forget_below(compacted);
        }
        Ok(compacted)
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.inner.compacted().await
    }

    async fn ended(&self) -> String {
        self.inner.ended().await
    }

    async fn close(&self) {
        self.inner.close().await;
        self.shared.drop_state();
    }
}
