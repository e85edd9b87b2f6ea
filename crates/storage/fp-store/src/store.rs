//! The [`Store`] trait and its default methods.

use async_trait::async_trait;
use fp_base::Revision;
use tokio::sync::mpsc::Sender;

use crate::keys::check_key;
use crate::{
    Error, IndexedRow, Key, Lease, LeaseId, Limits, ListQuery, Outcome, Page, Row, TXN_OPS_MAX,
    Txn, Watcher,
};

#[async_trait]
pub trait Store: Send + Sync + 'static {
    fn limits(&self) -> Limits {
        Limits {
            txn_ops_max: TXN_OPS_MAX,
            txn_takes_one_revision: false,
            txn_keys_are_distinct: false,
        }
    }
    /// Returns the newest revision as of some point after the call started.
    async fn head(&self) -> Result<Revision, Error>;
    /// Reads a key at revision `at`. Zero means the newest revision.
    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error>;
    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error>;
    /// Sends all live keys that start with `prefix`, in whatever order is fastest. Returns the
    /// revision at which they were read.
    async fn read_all(
        &self,
        prefix: &str,
        sender: Sender<Vec<IndexedRow>>,
    ) -> Result<Revision, Error> {
        read_by_list(self, prefix, sender).await
    }
    /// Counts the live keys that start with `prefix` at revision `at`. Zero means the newest
    /// revision.
    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error>;
    /// Like [`Store::count`], but for the range `[from, end)`. The bounds can be any strings, and
    /// an `end` of `None` is unbounded. The default implementation lists all the rows.
    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        count_by_list(self, from, end, at).await
    }
    /// Returns the store's size on disk, if known.
    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        Ok(None)
    }
    async fn commit(&self, txn: Txn) -> Result<Outcome, Error>;
    /// Checks cheaply, and without writing, for conditions that would make a write fail.
    async fn check_writable(&self) -> Result<(), Error> {
        Ok(())
    }
    /// Returns a lease, if it exists.
    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error>;
    /// Returns the live keys attached to a lease, sorted.
    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error>;
    /// Returns the ids of all leases, sorted.
    async fn leases(&self) -> Result<Vec<LeaseId>, Error>;
    /// Watches the keys that start with `prefix`, from revision `from` inclusive. If `from` is in
    /// the future, the watcher waits for it.
    ///
    /// Fails with `Error::Compacted` if `from` is at or below the compact revision. The watcher
    /// returns the same error if it later falls behind the compact revision.
    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error>;
    /// Discards history before `at`, keeping the state at `at` and everything later. Returns the
    /// resulting compact revision, which exceeds `at` if the store was already compacted further.
    /// Fails with `Error::Future` if `at` is beyond the head.
    async fn compact(&self, at: Revision) -> Result<Revision, Error>;
    /// Returns the compact revision. Reads must be at or above it, and watches must start above it.
    async fn compacted(&self) -> Result<Revision, Error>;
    /// Waits until the store is closed or has failed and must be reopened, then returns the reason.
    /// Never returns for a store that recovers automatically.
    async fn stopped(&self) -> String {
        std::future::pending().await
    }
    /// Flushes and closes the store. Later calls fail with `Unavailable`.
    async fn close(&self);
}

/// Implements [`Store::count_range`] with a paginated list.
pub(crate) async fn count_by_list<S: Store + ?Sized>(
    store: &S,
    from: &str,
    end: Option<&str>,
    mut at: Revision,
) -> Result<u64, Error> {
    const PAGE_ROWS: usize = 1_000;
    // `start_after` is exclusive and `from` may have no immediate predecessor, so `from` is fetched
    // separately.
    let mut n = 0;
    let mut after = from.strip_suffix('\0').unwrap_or(from).to_owned();
    if at == Revision::ZERO {
        at = store.head().await?;
    }
    if after == from && check_key(from).is_ok() && end.is_none_or(|end| from < end) {
        n += u64::from(store.get(from, at).await?.is_some());
    }
    loop {
        let start_after = (!after.is_empty()).then_some(&*after);
        let query = ListQuery { prefix: "", start_after, limit: PAGE_ROWS, at };
        let page = store.list(query).await?;
        let within = page.rows.iter().take_while(|row| end.is_none_or(|end| &*row.key < end));
        let n_within = within.count();
        n += n_within as u64;
        match page.rows.last() {
            Some(last) if page.more && n_within == page.rows.len() => after = last.key.to_string(),
            _ => return Ok(n),
        }
    }
}

/// Implements [`Store::read_all`] with a paginated list.
pub(crate) async fn read_by_list<S: Store + ?Sized>(
    store: &S,
    prefix: &str,
    sender: Sender<Vec<IndexedRow>>,
) -> Result<Revision, Error> {
    const PAGE_ROWS: usize = 1_000;
    let (mut at, mut n, mut last) = (Revision::ZERO, 0, None::<Key>);
    loop {
        let query = ListQuery { prefix, start_after: last.as_deref(), limit: PAGE_ROWS, at };
        let page = store.list(query).await?;
        at = page.revision;
        last = page.rows.last().filter(|_| page.more).map(|row| row.key.clone());
        let indexed = |(index, row)| IndexedRow { index, row };
        let rows: Vec<_> = (n..).zip(page.rows).map(indexed).collect();
        n += rows.len();
        if sender.send(rows).await.is_err() || last.is_none() {
            return Ok(at);
        }
    }
}
