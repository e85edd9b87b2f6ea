//! An in-memory read cache for any store.
//!
//! A background task loads all live keys and then follows the store's watch. It keeps a short
//! history, so reads at recent revisions are cached too. A read of the newest state first fetches
//! the store's head and waits for the cache to catch up. Writes, watches and leases go straight to
//! the store.
//!
//! Invariants:
//! - The cache returns the same results as the store, except that it keeps serving its short
//!   history after another server has compacted it.
//! - Live rows and history together stay within the size limit. If the live rows do not fit, reads
//!   go to the store.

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
    Error, IndexedRow, Key, Lease, LeaseId, Limits, ListQuery, Outcome, Page, Row, Txn, Watcher,
    check_key, check_prefix,
};

/// The page size for the initial load.
const PAGE_ROWS: usize = 1_000;
/// How long a read waits for the cache to catch up before falling back to the store.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);
/// The delay before reloading the cache after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A store that serves reads from an in-memory cache.
pub struct CachedStore {
    inner: Arc<dyn Store>,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

struct Shared {
    /// `None` until the cache is loaded, or if the store is too large to cache.
    state: RwLock<Option<State>>,
    /// The revision that the cache has reached, or zero while it is not loaded.
    progress: watch::Sender<Revision>,
    bytes_max: usize,
}

impl CachedStore {
    /// Wraps `inner` with a cache of at most `bytes_max` bytes. Must be called within a Tokio
    /// runtime.
    pub fn new(inner: Arc<dyn Store>, bytes_max: usize) -> Arc<Self> {
        let (progress, _) = watch::channel(Revision::ZERO);
        let shared = Arc::new(Shared { state: RwLock::new(None), progress, bytes_max });
        let task = tokio::spawn(follow(inner.clone(), shared.clone()));
        Arc::new(Self { inner, shared, task })
    }

    /// Reads from the cache at revision `at` (zero means the newest). Returns `None` if the caller
    /// must query the store instead.
    async fn read<T>(
        &self,
        at: Revision,
        f: impl FnOnce(&State, Revision) -> T,
    ) -> Result<Option<T>, Error> {
        if *self.shared.progress.borrow() == Revision::ZERO {
            return Ok(None);
        }
        let requested = if at == Revision::ZERO { self.inner.head().await? } else { at };
        if *self.shared.progress.borrow() < requested {
            let mut progress = self.shared.progress.subscribe();
            let caught_up =
                progress.wait_for(|progress| *progress >= requested || *progress == Revision::ZERO);
            // If the cache does not catch up, the read falls back to the store.
            let _ = timeout(CATCH_UP_TIMEOUT, caught_up).await;
        }
        let state = self.shared.state.read();
        Ok(state.as_ref().and_then(|state| {
            let revision = if at == Revision::ZERO { state.progress().max(requested) } else { at };
            state.covers(revision).then(|| f(state, revision))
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
        self.progress.send_replace(Revision::ZERO);
    }
}

/// Keeps the cache up to date, reloading it after errors. Returns if the store becomes too large.
async fn follow(store: Arc<dyn Store>, shared: Arc<Shared>) {
    loop {
        let result = load_and_watch(&*store, &shared).await;
        shared.drop_state();
        match result {
            Ok(()) => {
                let limit = shared.bytes_max;
                tracing::warn!(limit, "the store exceeds the cache limit, disabling the cache");
                return;
            }
            Err(Error::Unavailable { .. }) if store.head().await.is_err() => {}
            Err(error) => tracing::info!(%error, "reloading the store cache"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Loads the cache and then applies watch events. Returns `Ok` when the store is too large to cache
/// or the cache was closed.
async fn load_and_watch(store: &dyn Store, shared: &Shared) -> Result<(), Error> {
    let revision = store.head().await?;
    let mut state = State::new(revision, shared.bytes_max);
    // Nothing exists at revision zero, but the store would treat zero as the newest revision.
    let mut more = revision > Revision::ZERO;
    let mut after: Option<Key> = None;
    while more {
        let query =
            ListQuery { prefix: "", start_after: after.as_deref(), limit: PAGE_ROWS, at: revision };
        let page = store.list(query).await?;
        (after, more) = (page.rows.last().map(|row| row.key.clone()), page.more);
        page.rows.into_iter().for_each(|row| state.insert(row));
        if state.is_over_limit() {
            return Ok(());
        }
    }
    let mut watcher = store.watch("", revision.next()).await?;
    *shared.state.write() = Some(state);
    shared.progress.send_replace(revision);
    loop {
        let batch = watcher.next().await?;
        let progress = {
            let mut state = shared.state.write();
            let Some(state) = state.as_mut() else { return Ok(()) };
            state.apply(batch);
            if state.is_over_limit() {
                return Ok(());
            }
            state.progress()
        };
        shared.progress.send_replace(progress);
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

    async fn read_all(
        &self,
        prefix: &str,
        sender: Sender<Vec<IndexedRow>>,
    ) -> Result<Revision, Error> {
        self.inner.read_all(prefix, sender).await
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
            state.compact(compacted);
        }
        Ok(compacted)
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.inner.compacted().await
    }

    async fn stopped(&self) -> String {
        self.inner.stopped().await
    }

    async fn close(&self) {
        self.inner.close().await;
        self.shared.drop_state();
    }
}
