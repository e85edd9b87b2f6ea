//! The signals that close a provider's watches when a claim, an export or a schema changes.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::ClusterScope;
use fp_informer::TableId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Identifies the watches of one resource through one export's virtual workspace.
#[derive(PartialEq, Eq, Hash)]
pub struct WatchKey {
    /// The export label.
    pub export: Arc<str>,
    pub scope: ClusterScope,
    pub table: TableId,
}

#[derive(Default)]
pub struct ExportWatches(Mutex<HashMap<WatchKey, watch::Sender<bool>>>);

impl ExportWatches {
    pub fn subscribe(&self, key: WatchKey) -> watch::Receiver<bool> {
        let mut signals = self.0.lock();
        // Drop unused signals before the map would grow.
        if signals.len() == signals.capacity() {
            signals.retain(|_, sender| sender.receiver_count() > 0);
            let n_used = signals.len();
            signals.reserve(n_used);
        }
        signals.entry(key).or_default().subscribe()
    }

    pub fn close(&self, key: &WatchKey) {
        if let Some(sender) = self.0.lock().remove(key) {
            sender.send_replace(true);
        }
    }

    pub fn close_matching(&self, predicate: impl Fn(&WatchKey) -> bool) {
        for (_, sender) in self.0.lock().extract_if(|key, _| predicate(key)) {
            sender.send_replace(true);
        }
    }
}
