//! The registration of a cursor in its table, which the table uses to wake it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use fp_base::Revision;
use tokio::sync::Notify;

/// The state that a cursor shares with its table. The table only updates it for changes that match
/// the watch.
pub(crate) struct WatcherState {
    pub(crate) namespace: Option<Box<str>>,
    /// The first revision that the watcher has not seen, or 0 if it is up to date. Set under the
    /// table's write lock and cleared by the watcher under the read lock.
    pub(crate) first_unseen: AtomicI64,
    pub(crate) notify: Notify,
}

impl WatcherState {
    pub fn new(namespace: Option<&str>) -> Self {
        Self {
            namespace: namespace.map(Into::into),
            first_unseen: AtomicI64::new(0),
            notify: Notify::new(),
        }
    }

    /// Returns an id that is unique among live watchers.
    pub fn id(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }

    pub fn matches_namespace(&self, namespace: &str) -> bool {
        self.namespace.as_deref().is_none_or(|watched| watched == namespace)
    }

    /// Records a change. Returns true if it is the first pending change, in which case the watcher
    /// must be woken.
    pub fn mark_pending(&self, revision: Revision) -> bool {
        self.first_unseen
            .compare_exchange(0, revision.0, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
    }

    /// Records that the changes up to `revision` are no longer available.
    pub fn mark_lost(&self, revision: Revision) {
        self.first_unseen.store(revision.0, Ordering::Relaxed);
    }

    pub fn wake(&self) {
        self.notify.notify_one();
    }
}
