//! Notifies observers. If one panics, it is called again with the object's latest change.
//!
//! Invariant: if an observer panics, neither the feeder nor other observers lose a change.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::{Change, ObjectKey, TableId};

/// The delay before an observer that panicked is told again; doubles with every failure ...
const RETRY_FIRST: Duration = Duration::from_millis(50);
/// ... up to this.
const RETRY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Telling {
    /// Each object once per observer, so the bound is the number of objects.
    missed: Mutex<HashMap<Place, Missed>>,
    added: Notify,
    n_panics: AtomicU64,
}

/// An observer, by its address, and the object that it was told of.
type Place = (usize, TableId, ObjectKey);

struct Missed {
    observer: Observer,
    change: Change,
    n_failures: u32,
    due: Instant,
}

impl Telling {
    pub fn tell(&self, observer: &Observer, table: &TableId, change: &Change) {
        let call = AssertUnwindSafe(|| observer(table, change));
        let panicked = std::panic::catch_unwind(call).is_err();
        let mut missed = self.missed.lock();
        if !panicked && missed.is_empty() {
            return;
        }
        let place = (address(observer), table.clone(), change.entry.key.clone());
        let before = missed.remove(&place);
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
            "an observer of the informer panicked; it is told again"
        );
        let n_failures = before.map_or(0, |before| before.n_failures + 1);
        let delay = RETRY_FIRST.saturating_mul(1 << n_failures.min(20)).min(RETRY_MAX);
        let (observer, change, due) = (observer.clone(), change.clone(), Instant::now() + delay);
        missed.insert(place, Missed { observer, change, n_failures, due });
        drop(missed);
        self.added.notify_one();
    }

    /// Forgets what an observer has missed: it is gone.
    pub fn forget(&self, observer: &Observer) {
        self.missed.lock().retain(|(of, ..), _| *of != address(observer));
    }

    /// Waits until it is time to tell something again.
    pub async fn due(&self) {
        loop {
            let added = self.added.notified();
            let next = self.missed.lock().values().map(|missed| missed.due).min();
            match next {
                None => added.await,
                Some(at) if at <= Instant::now() => return,
                Some(at) => drop(tokio::time::timeout_at(at, added).await),
            }
        }
    }

    /// Tells again what is due.
    pub fn tell_again(&self) {
        let now = Instant::now();
        let is_due = |(place, missed): (&Place, &Missed)| {
            (missed.due <= now)
                .then(|| (missed.observer.clone(), place.1.clone(), missed.change.clone()))
        };
        let due: Vec<_> = self.missed.lock().iter().filter_map(is_due).collect();
        for (observer, table, change) in due {
            self.tell(&observer, &table, &change);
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
