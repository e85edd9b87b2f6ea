//! An index of the LogicalCluster fields that every request needs: phase, path, type and required
//! groups.
//!
//! It is fed by an informer observer and has one entry per cluster. The channel that closes a
//! cluster's watches is created on demand, and dropped when it has no receivers.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_object::meta::Meta;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::api::{Phase, TypeRef};
use crate::names;

/// The indexed fields of a LogicalCluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    pub phase: Phase,
    pub deleting: bool,
    /// Whether the cluster is marked inactive, so that only `/openapi` and the LogicalCluster
    /// itself are served.
    pub inactive: bool,
    /// The unverified `kcp.io/path` annotation. Use `Paths::path` to get the real path.
    pub claimed_path: Option<Box<str>>,
    /// Annotation `internal.tenancy.kcp.io/type`.
    pub workspace_type: Option<TypeRef>,
    /// The cluster that contains the type, unless it is `root`.
    pub type_cluster: Option<Box<str>>,
    /// Annotation `authorization.kcp.io/required-groups`.
    pub required_groups: Option<Box<str>>,
    /// Annotation `core.kcp.io/max-total-objects`.
    pub max_objects: Option<u64>,
    /// The Workspace that the cluster belongs to. Clusters such as `root` have none.
    pub owner: Option<OwningWorkspace>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwningWorkspace {
    pub cluster: ClusterName,
    pub name: Box<str>,
    pub uid: Box<str>,
}

impl OwningWorkspace {
    fn read(logical_cluster: &Object) -> Option<Self> {
        let owner = |key: &str| logical_cluster.text(&["spec", "owner", key]);
        Some(Self {
            cluster: ClusterName::parse(owner("cluster")?).ok()?,
            name: owner("name")?.into(),
            uid: owner("uid")?.into(),
        })
    }
}

/// Returns whether an administrator has marked a LogicalCluster inactive.
pub fn is_marked_inactive(logical_cluster: &Object) -> bool {
    let marks = [names::INACTIVE, names::INACTIVE_LEGACY];
    marks.iter().any(|mark| logical_cluster.annotation(mark) == Some("true"))
}

impl ClusterInfo {
    /// The fields that [`ClusterInfo::read`] needs.
    const FIELDS: &[&[&str]] = &[
        &["metadata", "annotations"],
        &["metadata", "deletionTimestamp"],
        &["spec", "owner"],
        &["status", "phase"],
    ];

    pub fn read(logical_cluster: &Object) -> Self {
        let text = |key: &str| logical_cluster.annotation(key).filter(|v| !v.is_empty());
        Self {
            phase: Phase::of(logical_cluster),
            deleting: logical_cluster.is_deleting(),
            inactive: is_marked_inactive(logical_cluster),
            claimed_path: text(names::PATH).map(Into::into),
            workspace_type: text(names::LOGICAL_CLUSTER_TYPE).and_then(TypeRef::parse),
            type_cluster: text(names::TYPE_CLUSTER).map(Into::into),
            required_groups: text(names::REQUIRED_GROUPS).map(Into::into),
            max_objects: text(names::MAX_TOTAL_OBJECTS).and_then(|max| max.parse().ok()),
            owner: OwningWorkspace::read(logical_cluster),
        }
    }

    /// Returns whether entering this state closes the cluster's watches.
    fn closes_watches(&self) -> bool {
        self.inactive || self.phase == Phase::Deleting
    }
}

/// The index over all LogicalClusters of the shard.
pub struct Clusters {
    state: RwLock<State>,
    /// The signal for system clusters, which never fires.
    never: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    by_name: HashMap<ClusterName, Arc<ClusterInfo>>,
    closed: HashMap<ClusterName, watch::Sender<bool>>,
    /// The signal that closes watches across all clusters.
    any_inactive: watch::Sender<bool>,
    /// The size of `closed` at which channels without receivers are dropped.
    sweep_at: usize,
}

const SWEEP_THRESHOLD_MIN: usize = 1024;

impl Default for Clusters {
    fn default() -> Self {
        let state = State { sweep_at: SWEEP_THRESHOLD_MIN, ..State::default() };
        Self { state: RwLock::new(state), never: watch::Sender::new(false) }
    }
}

impl Clusters {
    /// Updates the index for a LogicalCluster. `None` means that it was deleted.
    pub fn apply(&self, key: &ObjectKey, entry: Option<&Entry>) {
        if &*key.name != names::LOGICAL_CLUSTER {
            return;
        }
        let info = entry.map(|e| Arc::new(ClusterInfo::read(&e.pick(ClusterInfo::FIELDS))));
        let state = &mut *self.state.write();
        let is_closed = info.as_ref().is_none_or(|f| f.closes_watches());
        let before = match info {
            Some(info) => state.by_name.insert(key.cluster.clone(), info),
            None => state.by_name.remove(&key.cluster),
        };
        let inactive = state.by_name.get(&key.cluster).is_some_and(|f| f.inactive);
        if inactive && !before.as_ref().is_some_and(|f| f.inactive) {
            // Replace the channel, so that the signal does not close watches that start later.
            std::mem::take(&mut state.any_inactive).send_replace(true);
        }
        let was_closed = before.is_some_and(|f| f.closes_watches());
        if is_closed
            && (!was_closed || entry.is_none())
            && let Some(closed) = state.closed.remove(&key.cluster)
        {
            closed.send_replace(true);
        }
    }

    pub fn get(&self, cluster: &ClusterName) -> Option<Arc<ClusterInfo>> {
        self.state.read().by_name.get(cluster).cloned()
    }

    /// Returns all clusters in arbitrary order.
    pub fn all(&self) -> Vec<(ClusterName, Arc<ClusterInfo>)> {
        let state = self.state.read();
        state.by_name.iter().map(|(cluster, info)| (cluster.clone(), info.clone())).collect()
    }

    /// Returns a signal that fires when any cluster becomes inactive.
    pub fn any_inactive(&self) -> watch::Receiver<bool> {
        self.state.read().any_inactive.subscribe()
    }

    /// Returns a signal that fires when the cluster becomes inactive, enters the phase `Deleting`
    /// or is removed.
    pub fn closed_signal(&self, cluster: &ClusterName) -> watch::Receiver<bool> {
        if cluster.is_system() {
            return self.never.subscribe();
        }
        if let Some(sender) = self.state.read().closed.get(cluster) {
            return sender.subscribe();
        }
        let state = &mut *self.state.write();
        if state.closed.len() >= state.sweep_at {
            state.closed.retain(|_, sender| sender.receiver_count() > 0);
            state.sweep_at = (state.closed.len() * 2).max(SWEEP_THRESHOLD_MIN);
        }
        state.closed.entry(cluster.clone()).or_insert_with(|| watch::Sender::new(false)).subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, entry, key};
    use serde_json::json;

    fn logical_cluster(phase: &str, annotations: serde_json::Value) -> serde_json::Value {
        json!({"metadata": {"name": "cluster", "annotations": annotations}, "status": {"phase": phase}})
    }

    fn put(clusters: &Clusters, name: &str, object: Option<serde_json::Value>) {
        let key = key(name, "", "cluster");
        clusters.apply(&key, object.map(|o| entry(&key, o)).as_ref());
    }

    #[test]
    fn indexes_logical_cluster_fields() {
        let clusters = Clusters::default();
        let annotations = json!({"kcp.io/path": "root:acme", "internal.tenancy.kcp.io/type": "root:universal", "core.kcp.io/inactive": "true"});
        put(&clusters, "one", Some(logical_cluster("Ready", annotations)));
        let info = clusters.get(&cluster("one")).unwrap();
        assert!(info.inactive && !info.deleting && info.phase == Phase::Ready);
        assert_eq!(info.workspace_type.as_ref().unwrap().to_string(), "root:universal");
        assert_eq!(info.claimed_path.as_deref(), Some("root:acme"));
        put(&clusters, "one", None);
        assert!(clusters.get(&cluster("one")).is_none());
    }

    #[test]
    fn inactive_cluster_closes_wildcard_watches() {
        let clusters = Clusters::default();
        put(&clusters, "one", Some(logical_cluster("Ready", json!({}))));
        let inactive = || Some(logical_cluster("Ready", json!({"core.kcp.io/inactive": "true"})));
        let (before, other) = (clusters.any_inactive(), clusters.closed_signal(&cluster("two")));
        put(&clusters, "one", inactive());
        assert!(*before.borrow() && !*other.borrow());
        let during = clusters.any_inactive();
        put(&clusters, "one", inactive());
        put(&clusters, "two", Some(logical_cluster("Deleting", json!({}))));
        put(&clusters, "two", None);
        assert!(!*during.borrow());
        put(&clusters, "one", Some(logical_cluster("Ready", json!({}))));
        put(&clusters, "one", inactive());
        assert!(*during.borrow());
    }

    #[test]
    fn closes_watches_once_per_transition() {
        let clusters = Clusters::default();
        put(&clusters, "one", Some(logical_cluster("Ready", json!({}))));
        let before = clusters.closed_signal(&cluster("one"));
        put(&clusters, "one", Some(logical_cluster("Terminating", json!({}))));
        assert!(!*before.borrow());
        put(&clusters, "one", Some(logical_cluster("Deleting", json!({}))));
        assert!(*before.borrow());
        let during = clusters.closed_signal(&cluster("one"));
        put(&clusters, "one", Some(logical_cluster("Deleting", json!({"a": "b"}))));
        assert!(!*during.borrow());
        put(&clusters, "one", None);
        assert!(*during.borrow());
        assert!(clusters.state.read().closed.is_empty());
    }
}
