//! What older versions let users write on Workspaces and LogicalClusters: repaired where the truth
//! is known, reported where an administrator has to judge.

use fp_base::ClusterName;
use fp_kcp::api::{self, WorkspaceSpec};
use fp_kcp::{hash, names};
use fp_object::meta::Meta;

use super::snapshot::{Snapshot, canonical_path};
use crate::action::{self, Action};
use crate::world::{cluster_scoped, gvr};

/// Restores the path and type of a LogicalCluster from its Workspace.
pub fn repair(s: &Snapshot<'_>) -> Option<Action> {
    let child = s.child.filter(|child| !s.workspace.is_deleting() && !child.is_deleting())?;
    let cluster = api::assigned_cluster(s.workspace)?;
    let spec: WorkspaceSpec = api::part(s.workspace, "spec");
    let path = s.parent_path.map(|_| canonical_path(s));
    let kind = spec.kind.filter(|kind| !kind.path.is_empty()).map(|kind| kind.to_string());
    let mut new = child.clone();
    // A cluster of an older version keeps the type that its path leads to now.
    let found = s.kind.as_ref().ok().map(|kind| &kind.cluster);
    let found = found.filter(|c| **c != ClusterName::root() && kind.is_some());
    if let Some(found) = found.filter(|_| child.annotation(names::TYPE_CLUSTER).is_none()) {
        new.set_annotation(names::TYPE_CLUSTER, found.as_str());
    }
    for (key, value) in [(names::PATH, path), (names::LOGICAL_CLUSTER_TYPE, kind)] {
        if let Some(value) = value.filter(|value| child.annotation(key) != Some(value)) {
            new.set_annotation(key, &value);
        }
    }
    action::update(cluster_scoped(&cluster, gvr::logical_clusters()), child, new)
}

/// Signs of tampering that only an administrator can judge.
pub fn doubts(s: &Snapshot<'_>) -> Vec<String> {
    let Some(cluster) = api::assigned_cluster(s.workspace) else { return Vec::new() };
    let mut out = Vec::new();
    if s.is_taken && s.workspace.text(&["spec", "cluster"]).is_some_and(|c| !c.is_empty()) {
        out.push(format!("the workspace names the cluster {cluster}, which is not its own"));
    }
    if s.child.is_some() && !hash::is_random_cluster_name(&cluster) {
        out.push(format!("the server did not choose the name of the cluster {cluster}"));
    }
    let groups = s.workspace.annotation(names::REQUIRED_GROUPS);
    if s.child.is_some_and(|c| c.annotation(names::REQUIRED_GROUPS).is_none())
        && let Some(groups) = groups
    {
        out.push(format!("the cluster {cluster} does not require the groups {groups}"));
    }
    out
}
