//! Notifies observers. If one panics, it is called again with the object's latest change.
//!
//! Invariant: a panicking observer does not cause the informer or other observers to miss a change.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::{Change, ObjectKey, TableId};

/// The delay before the first retry. It doubles with every failure.
const RETRY_FIRST: Duration = Duration::from_millis(50);
/// The maximum delay between retries.
const RETRY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Notifier {
    /// Holds at most one entry per observer and object, so its size is bounded.
    pending: Mutex<HashMap<RetryKey, PendingRetry>>,
    added: Notify,
    n_panics: AtomicU64,
}

/// Identifies an observer, by its address, and an object.
type RetryKey = (usize, TableId, ObjectKey);

struct PendingRetry {
    observer: Observer,
    change: Change,
    n_failures: u32,
    due: Instant,
}

impl Notifier {
    pub fn notify(&self, observer: &Observer, table: &TableId, change: &Change) {
        let call = AssertUnwindSafe(|| observer(table, change));
        let panicked = std::panic::catch_unwind(call).is_err();
        let mut pending = self.pending.lock();
        if !panicked && pending.is_empty() {
            return;
        }
        let retry_key = (address(observer), table.clone(), change.entry.key.clone());
        let previous = pending.remove(&retry_key);
        if !panicked {
            return;
        }
        self.n_panics.fetch_add(1, Ordering::Relaxed);
        let key = &change.entry.key;
        tracing::error!(
            resource = %table.gr,
            cluster = %key.cluster,
            namespace = %key.namespace,
            name = %key.name,
            "an observer of the informer panicked; the call will be retried"
        );
        let n_failures = previous.map_or(0, |previous| previous.n_failures + 1);
        let delay = RETRY_FIRST.saturating_mul(1 << n_failures.min(20)).min(RETRY_MAX);
        let (observer, change, due) = (observer.clone(), change.clone(), Instant::now() + delay);
        pending.insert(retry_key, PendingRetry { observer, change, n_failures, due });
        drop(pending);
        self.added.notify_one();
    }

    /// Discards the pending retries of an observer that has been removed.
    pub fn cancel_retries(&self, observer: &Observer) {
        self.pending
            .lock()
            .retain(|(observer_address, ..), _| *observer_address != address(observer));
    }

    /// Waits until a retry is due.
    pub async fn wait_until_due(&self) {
        loop {
            let added = self.added.notified();
            let next = self.pending.lock().values().map(|pending| pending.due).min();
            match next {
                None => added.await,
                Some(at) if at <= Instant::now() => return,
                Some(at) => drop(tokio::time::timeout_at(at, added).await),
            }
        }
    }

    /// Runs the retries that are due.
    pub fn run_due_retries(&self) {
        let now = Instant::now();
        let is_due = |(retry_key, pending): (&RetryKey, &PendingRetry)| {
            (pending.due <= now)
                .then(|| (pending.observer.clone(), retry_key.1.clone(), pending.change.clone()))
        };
        let due: Vec<_> = self.pending.lock().iter().filter_map(is_due).collect();
        for (observer, table, change) in due {
            self.notify(&observer, &table, &change);
        }
    }

    pub fn n_panics(&self) -> u64 {
        self.n_panics.load(Ordering::Relaxed)
    }
}

fn address(observer: &Observer) -> usize {
    Arc::as_ptr(observer).cast::<()>().addr()
}

/// Called for every change, in revision order, before any reader can see it. It must be quick,
/// and must not read the informer. During a load it is called concurrently and in any order. If it
/// panics, the call is retried with the object's latest change.
pub type Observer = Arc<dyn Fn(&TableId, &Change) + Send + Sync>;
