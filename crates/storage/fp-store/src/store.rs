//! The [`Store`] trait and its default methods.

use async_trait::async_trait;
use fp_base::Revision;
use tokio::sync::mpsc::Sender;

use crate::keys::check_key;
use crate::{
    Error, Key, Lease, LeaseId, Limits, ListQuery, Outcome, Page, Placed, Row, TXN_OPS_MAX, Txn,
    Watcher,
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
    /// The newest revision, at a moment after the call began.
    async fn head(&self) -> Result<Revision, Error>;
    /// One key; `at` zero is the newest.
    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error>;
    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error>;
    /// Sends every live key that begins with `prefix`, and returns the revision at which it read
    /// them. They come in whatever order is fastest.
    async fn read_all(&self, prefix: &str, to: Sender<Vec<Placed>>) -> Result<Revision, Error> {
        read_by_list(self, prefix, to).await
    }
    /// How many live keys begin with `prefix`, at `at` (zero: now).
    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error>;
    /// How many live keys are from `from` on and before `end` (`None`: to the last), at `at` (zero:
    /// now). Bounds may be any strings. This one reads them all; a backend may know better.
    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        count_by_list(self, from, end, at).await
    }
    /// Bytes that the store takes on its disk, where that is known.
    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        Ok(None)
    }
    async fn commit(&self, txn: Txn) -> Result<Outcome, Error>;
    /// What would stand in the way of a write, as far as that can be told at little cost and
    /// without one.
    async fn check_writable(&self) -> Result<(), Error> {
        Ok(())
    }
    /// A lease that is there.
    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error>;
    /// The live keys under a lease, in order.
    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error>;
    /// The leases that are there, in order.
    async fn leases(&self) -> Result<Vec<LeaseId>, Error>;
    /// Events of keys that begin with `prefix`, from revision `from` on, inclusive.
    /// `Error::Compacted` when `from` is at or below the compact revision, now or, from the
    /// watcher, once the watcher has fallen behind it. A `from` in the future is waited for.
    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error>;
    /// Forgets history below `at`; live keys and the state at `at` stay. Returns the compact
    /// revision in force, which is later than `at` if it was before; `Future` for one to come.
    async fn compact(&self, at: Revision) -> Result<Revision, Error>;
    /// The compact revision: reads at or above it and watches above it are served.
    async fn compacted(&self) -> Result<Revision, Error>;
    /// Waits until the store serves no more, because it was closed or because it must be opened
    /// again, and answers why. A store that recovers by itself never ends.
    async fn ended(&self) -> String {
        std::future::pending().await
    }
    /// Flushes and closes; later calls get `Unavailable`.
    async fn close(&self);
}

/// [`Store::count_range`] by reading pages.
pub(crate) async fn count_by_list<S: Store + ?Sized>(
    store: &S,
    from: &str,
    end: Option<&str>,
    mut at: Revision,
) -> Result<u64, Error> {
    const PAGE_ROWS: usize = 1_000;
    // The last key below `from` that a page may start after is not known: `from` is looked at
    // alone.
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

/// [`Store::read_all`] by reading pages.
pub(crate) async fn read_by_list<S: Store + ?Sized>(
    store: &S,
    prefix: &str,
    to: Sender<Vec<Placed>>,
) -> Result<Revision, Error> {
    const PAGE_ROWS: usize = 1_000;
    let (mut at, mut n, mut last) = (Revision::ZERO, 0, None::<Key>);
    loop {
        let query = ListQuery { prefix, start_after: last.as_deref(), limit: PAGE_ROWS, at };
        let page = store.list(query).await?;
        at = page.revision;
        last = page.rows.last().filter(|_| page.more).map(|row| row.key.clone());
        let placed = |(place, row)| Placed { place, row };
        let rows: Vec<_> = (n..).zip(page.rows).map(placed).collect();
        n += rows.len();
        if to.send(rows).await.is_err() || last.is_none() {
            return Ok(at);
        }
    }
}
