//! Closes the watches of a custom resource when its definition changes. The schema or conversion
//! may be different, so clients must start a new watch. Similarly, apiextensions'
//! `customresource_handler.go` tears down the storage of a CRD that changes.
//!
//! Only watched clusters have an entry here.

use std::collections::HashMap;

use fp_base::{ClusterName, Gr};
use tokio::sync::watch;

/// The number of entries at which unused ones are first dropped. After each sweep, the threshold
/// becomes twice the remaining number.
const SWEEP_THRESHOLD_MIN: usize = 1024;

/// A definition that has watches in a cluster.
struct WatchedDefinition {
    gr: Gr,
    content_hash: u64,
    closed: watch::Sender<bool>,
}

/// The current state of a resource's definition in a cluster.
pub enum DefinitionState {
    /// The definition has this content hash.
    Defined(u64),
    Terminating,
    Gone,
}

pub struct WatchSignals {
    clusters: HashMap<ClusterName, Vec<WatchedDefinition>>,
    sweep_at: usize,
}

impl Default for WatchSignals {
    fn default() -> Self {
        Self { clusters: HashMap::new(), sweep_at: SWEEP_THRESHOLD_MIN }
    }
}

impl WatchSignals {
    /// Returns a signal that fires when the cluster's definition of the resource no longer has
    /// `content_hash`.
    pub fn subscribe(
        &mut self,
        cluster: &ClusterName,
        gr: &Gr,
        content_hash: u64,
    ) -> watch::Receiver<bool> {
        if self.clusters.len() >= self.sweep_at {
            self.clusters.retain(|_, list| {
                list.retain(|watched| watched.closed.receiver_count() > 0);
                !list.is_empty()
            });
            self.sweep_at = (self.clusters.len() * 2).max(SWEEP_THRESHOLD_MIN);
        }
        let list = self.clusters.entry(cluster.clone()).or_default();
        let existing = list.iter().find(|w| w.gr == *gr && w.content_hash == content_hash);
        if let Some(watched) = existing {
            return watched.closed.subscribe();
        }
        list.retain(|watched| watched.closed.receiver_count() > 0);
        let (closed, receiver) = watch::channel(false);
        list.push(WatchedDefinition { gr: gr.clone(), content_hash, closed });
        receiver
    }

    /// Returns the clusters that have watches.
    pub fn clusters(&self) -> Vec<ClusterName> {
        self.clusters.keys().cloned().collect()
    }

    /// Closes the cluster's watches whose definition has changed or been removed. Watches of a
    /// terminating definition stay open, so that clients see its objects being deleted.
    pub fn close_outdated(
        &mut self,
        cluster: &ClusterName,
        current_state: impl Fn(&Gr) -> DefinitionState,
    ) {
        let Some(list) = self.clusters.get_mut(cluster) else { return };
        list.retain(|watched| {
            let stays_open = match current_state(&watched.gr) {
                DefinitionState::Defined(content_hash) => content_hash == watched.content_hash,
                DefinitionState::Terminating => true,
                DefinitionState::Gone => false,
            };
            if !stays_open {
                watched.closed.send_replace(true);
            }
            stays_open
        });
        if list.is_empty() {
            self.clusters.remove(cluster);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn definition_change_closes_watches() {
        let (one, two) = (cluster("one"), cluster("two"));
        let (lamps, lights) = (Gr::new("g", "lamps"), Gr::new("g", "lights"));
        let mut signals = WatchSignals::default();
        let watches = [signals.subscribe(&one, &lamps, 1), signals.subscribe(&one, &lamps, 1)];
        let (other, elsewhere) =
            (signals.subscribe(&one, &lights, 7), signals.subscribe(&two, &lamps, 1));
        let hash = |lamp: u64| {
            move |gr: &Gr| DefinitionState::Defined(if &*gr.resource == "lamps" { lamp } else { 7 })
        };
        signals.close_outdated(&one, hash(1));
        assert!(watches.iter().all(|w| !*w.borrow()));
        signals.close_outdated(&one, hash(2));
        assert!(watches.iter().all(|w| *w.borrow()));
        assert!(!*other.borrow() && !*elsewhere.borrow());
        // A new watch uses the new definition, and stays open until that is removed.
        let later = signals.subscribe(&one, &lamps, 2);
        signals.close_outdated(&one, hash(2));
        assert!(!*later.borrow());
        signals.close_outdated(&one, |_| DefinitionState::Terminating);
        assert!(!*later.borrow());
        signals.close_outdated(&one, |_| DefinitionState::Gone);
        assert!(*later.borrow() && *other.borrow());
        assert_eq!(signals.clusters(), [two]);
    }
}
