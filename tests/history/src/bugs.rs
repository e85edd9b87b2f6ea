//! Wraps a store so that it has a known bug. `tests/seeded.rs` verifies that the checker finds each
//! one. Several of them are modeled on bugs in kine.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use fp_base::Revision;
use fp_store::{
    Batch, Compare, Error, EventKind, Key, Lease, LeaseId, Limits, ListQuery, Op, Outcome, Page,
    Row, Store, Txn, Watcher,
};
use parking_lot::Mutex;

/// An intermittent bug triggers once in this many calls.
const ONE_IN: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A list omits its last row, as if the connection had dropped.
    ShortList,
    /// A watcher loses an event and continues.
    LosesEvent,
    /// A list reports a newer revision than the one it read.
    HeaderAhead,
    /// A put on an existing key is acknowledged but not written.
    AcknowledgedNoOp,
    /// A put writes to the key of the first compare.
    WritesCompareKey,
    /// Deleting a missing key succeeds even though its compare fails.
    AbsentDeleteSucceeds,
    /// A commit with an unknown outcome is reported as a failed compare.
    UnknownIsConflict,
    /// A write that was rolled back is reported as committed.
    ForgetsRollback,
    /// The progress of a watcher runs ahead of its events.
    ProgressAhead,
    /// A write is acknowledged before it is durable.
    SkipsSync,
    /// Compaction removes live rows.
    CompactsLive,
    /// A watch from a compacted revision silently starts later.
    PassesCompaction,
    /// A list at a compacted revision returns the rows that are left.
    ReadsCompacted,
    /// A watch skips its first revision.
    ResumeSkips,
    /// A watcher delivers a batch twice.
    DeliversTwice,
    /// Events lack the previous value.
    NoPrevious,
    /// A create is delivered as an update.
    IsCreateWrong,
    /// A watch also delivers keys outside its prefix.
    IgnoresPrefix,
    /// Opening the store restarts every TTL.
    LeaseFromStart,
    /// A list does not see other servers' latest writes.
    StaleRead,
    /// The events of one transaction arrive in separate batches.
    SplitsTxn,
}

impl Bug {
    pub const ALL: &[Self] = &[
        Self::ShortList,
        Self::LosesEvent,
        Self::HeaderAhead,
        Self::AcknowledgedNoOp,
        Self::WritesCompareKey,
        Self::AbsentDeleteSucceeds,
        Self::UnknownIsConflict,
        Self::ForgetsRollback,
        Self::ProgressAhead,
        Self::SkipsSync,
        Self::CompactsLive,
        Self::PassesCompaction,
        Self::ReadsCompacted,
        Self::ResumeSkips,
        Self::DeliversTwice,
        Self::NoPrevious,
        Self::IsCreateWrong,
        Self::IgnoresPrefix,
        Self::LeaseFromStart,
        Self::StaleRead,
        Self::SplitsTxn,
    ];

    /// Returns `store` with this bug added. Two bugs are below the [`Store`] trait, so `Site::open`
    /// adds them instead: [`Bug::SkipsSync`] and [`Bug::LeaseFromStart`].
    pub fn wrap(self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        Arc::new(BuggyStore { store, bug: self, last_write: Mutex::default() })
    }
}

fn sometimes() -> bool {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    CALLS.fetch_add(1, Ordering::Relaxed).is_multiple_of(ONE_IN)
}

struct BuggyStore {
    store: Arc<dyn Store>,
    bug: Bug,
    /// The revision of the last write through this wrapper.
    last_write: Mutex<Revision>,
}

impl BuggyStore {
    async fn exists(&self, key: &str) -> Result<bool, Error> {
        Ok(self.store.get(key, Revision::ZERO).await?.is_some())
    }
}

#[async_trait]
impl Store for BuggyStore {
    async fn list(&self, mut query: ListQuery<'_>) -> Result<Page, Error> {
        if self.bug == Bug::StaleRead && query.at == Revision::ZERO {
            query.at = self.store.compacted().await?.max(*self.last_write.lock());
        }
        let mut page = match self.store.list(query.clone()).await {
            Err(Error::Compacted { requested, oldest }) if self.bug == Bug::ReadsCompacted => {
                let mut page = self.store.list(ListQuery { at: oldest, ..query }).await?;
                page.rows.retain(|row| row.revision <= requested);
                Page { revision: requested, ..page }
            }
            result => result?,
        };
        match self.bug {
            Bug::ShortList if !page.more && sometimes() => drop(page.rows.pop()),
            Bug::HeaderAhead if sometimes() => {
                tokio::time::sleep(Duration::from_millis(10)).await;
                page.revision = self.store.head().await?;
            }
            Bug::CompactsLive => {
                let compacted = self.store.compacted().await?;
                page.rows.retain(|row| row.revision > compacted);
            }
            _ => {}
        }
        Ok(page)
    }

    async fn commit(&self, mut txn: Txn) -> Result<Outcome, Error> {
        match (self.bug, &mut txn.ops[..], &txn.compares[..]) {
            (Bug::AbsentDeleteSucceeds, [Op::Delete { key }], [Compare::At(..)])
                if !self.exists(key).await? =>
            {
                return Ok(Outcome::Committed(Vec::new()));
            }
            (Bug::AcknowledgedNoOp, [Op::Put { key, .. }], []) if self.exists(key).await? => {
                return Ok(Outcome::Committed(vec![self.store.head().await?]));
            }
            (
                Bug::WritesCompareKey,
                [.., Op::Put { key, .. }],
                [Compare::At(compared, _) | Compare::Absent(compared), ..],
            ) => *key = compared.clone(),
            _ => {}
        }
        let (n_compares, n_ops) = (txn.compares.len(), txn.ops.len());
        let result = self.store.commit(txn).await;
        let mut last_write = self.last_write.lock();
        match (self.bug, &result) {
            (Bug::UnknownIsConflict, Err(Error::Unknown(_))) => {
                Ok(Outcome::Failed(vec![None; n_compares]))
            }
            (Bug::ForgetsRollback, Err(Error::Unavailable { .. })) => {
                Ok(Outcome::Committed(vec![*last_write; n_ops]))
            }
            (_, Ok(Outcome::Committed(revisions))) => {
                *last_write = revisions.last().copied().unwrap_or(*last_write);
                result
            }
            _ => result,
        }
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        let prefix = if self.bug == Bug::IgnoresPrefix { "/" } else { prefix };
        let from = match self.bug {
            Bug::ResumeSkips => from.next(),
            Bug::PassesCompaction => from.max(self.store.compacted().await?.next()),
            _ => from,
        };
        let watcher = self.store.watch(prefix, from).await?;
        Ok(Box::new(BuggyWatcher { watcher, bug: self.bug, pending: None }))
    }

    fn limits(&self) -> Limits {
        self.store.limits()
    }

    async fn head(&self) -> Result<Revision, Error> {
        self.store.head().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        self.store.get(key, at).await
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        self.store.count(prefix, at).await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.store.lease(id).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.store.lease_keys(id).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.store.leases().await
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.store.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.store.compacted().await
    }

    async fn close(&self) {
        self.store.close().await;
    }
}

struct BuggyWatcher {
    watcher: Box<dyn Watcher>,
    bug: Bug,
    /// The batch to deliver before reading another one.
    pending: Option<Batch>,
}

#[async_trait]
impl Watcher for BuggyWatcher {
    async fn next(&mut self) -> Result<Batch, Error> {
        let mut batch = match self.pending.take() {
            Some(batch) => batch,
            None => self.watcher.next().await?,
        };
        match self.bug {
            Bug::LosesEvent if !batch.events.is_empty() && sometimes() => {
                drop(batch.events.remove(0))
            }
            Bug::NoPrevious => batch.events.iter_mut().for_each(|event| event.previous = None),
            Bug::ProgressAhead if sometimes() => batch.progress = Revision(batch.progress.0 + 3),
            Bug::DeliversTwice if sometimes() => self.pending = Some(batch.clone()),
            Bug::IsCreateWrong => {
                let creates = batch.events.iter_mut().filter(|e| e.kind == EventKind::Created);
                creates.for_each(|event| event.kind = EventKind::Updated);
            }
            Bug::SplitsTxn if batch.events.len() > 1 => {
                self.pending = Some(Batch { events: batch.events.split_off(1), ..batch });
                batch.progress = batch.events[0].row.revision;
            }
            _ => {}
        }
        Ok(batch)
    }
}
