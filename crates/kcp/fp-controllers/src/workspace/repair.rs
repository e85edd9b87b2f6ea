//! Handles Workspace and LogicalCluster metadata that older versions allowed users to forge. It is
//! repaired if the correct value is known, and otherwise reported to administrators.

use fp_base::ClusterName;
use fp_kcp::api::{self, WorkspaceSpec};
use fp_kcp::{hash, names};
use fp_object::meta::Meta;

use super::snapshot::{WorkspaceSnapshot, canonical_path};
use crate::action::{self, Action};
use crate::context::{cluster_scoped, gvr};

/// Restores the path and type of a LogicalCluster from its Workspace.
pub fn repair(s: &WorkspaceSnapshot<'_>) -> Option<Action> {
    let child = s.child.filter(|child| !s.workspace.is_deleting() && !child.is_deleting())?;
    let cluster = api::assigned_cluster(s.workspace)?;
    let spec: WorkspaceSpec = api::parse_field(s.workspace, "spec");
    let path = s.parent_path.map(|_| canonical_path(s));
    let workspace_type = spec
        .kind
        .filter(|workspace_type| !workspace_type.path.is_empty())
        .map(|workspace_type| workspace_type.to_string());
    let mut new = child.clone();
    // For a cluster created by an older version, pin the type that its path currently resolves to.
    let type_cluster = s.workspace_type.as_ref().ok().map(|workspace_type| &workspace_type.cluster);
    let type_cluster =
        type_cluster.filter(|c| **c != ClusterName::root() && workspace_type.is_some());
    if let Some(type_cluster) =
        type_cluster.filter(|_| child.annotation(names::TYPE_CLUSTER).is_none())
    {
        new.set_annotation(names::TYPE_CLUSTER, type_cluster.as_str());
    }
    for (key, value) in [(names::PATH, path), (names::LOGICAL_CLUSTER_TYPE, workspace_type)] {
        if let Some(value) = value.filter(|value| child.annotation(key) != Some(value)) {
            new.set_annotation(key, &value);
        }
    }
    action::update(cluster_scoped(&cluster, gvr::logical_clusters()), child, new)
}

/// Returns signs of tampering that an administrator needs to review.
pub fn tampering_warnings(s: &WorkspaceSnapshot<'_>) -> Vec<String> {
    let Some(cluster) = api::assigned_cluster(s.workspace) else { return Vec::new() };
    let mut out = Vec::new();
    if s.is_cluster_taken && s.workspace.text(&["spec", "cluster"]).is_some_and(|c| !c.is_empty()) {
        out.push(format!("the workspace refers to the cluster {cluster}, which it does not own"));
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
