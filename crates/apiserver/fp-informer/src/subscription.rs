//! The registration of a cursor in its table, which the table uses to wake it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use fp_base::Revision;
use tokio::sync::Notify;

/// What the feeder knows of a watcher. It is touched only for changes that the watcher wants.
pub(crate) struct Slot {
    pub(crate) namespace: Option<Box<str>>,
    /// The first revision the watcher has not seen; 0: it has seen all. Set under the table's
    /// write lock, cleared by the watcher under its read lock.
    pub(crate) unseen: AtomicI64,
    pub(crate) notify: Notify,
}

impl Slot {
    pub fn new(namespace: Option<&str>) -> Self {
        Self {
            namespace: namespace.map(Into::into),
            unseen: AtomicI64::new(0),
            notify: Notify::new(),
        }
    }

    /// Differs from that of every other slot.
    pub fn id(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }

    pub fn wants(&self, namespace: &str) -> bool {
        self.namespace.as_deref().is_none_or(|own| own == namespace)
    }

    /// Notes a change. True: it is the first one not seen, the watcher is to be woken.
    pub fn mark(&self, revision: Revision) -> bool {
        self.unseen.compare_exchange(0, revision.0, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// Changes up to `revision` are lost to the watcher.
    pub fn mark_lost(&self, revision: Revision) {
        self.unseen.store(revision.0, Ordering::Relaxed);
    }

    pub fn wake(&self) {
        self.notify.notify_one();
    }
}
