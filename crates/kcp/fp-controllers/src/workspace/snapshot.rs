//! The state from which the Workspace controller makes its plan.

use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;

/// The fields of a Shard that scheduling needs.
#[derive(Clone, Debug)]
pub struct ShardView {
    pub name: String,
    pub external_url: String,
    pub labels: Vec<(String, String)>,
}

/// The resolved type of a Workspace.
#[derive(Clone, Debug)]
pub struct TypeView {
    /// The cluster that contains the WorkspaceType.
    pub cluster: ClusterName,
    pub initializers: Vec<String>,
    pub terminators: Vec<String>,
}

/// The inputs of a reconcile.
pub struct WorkspaceSnapshot<'a> {
    pub workspace: &'a Object,
    pub cluster: ClusterName,
    /// The path of the parent workspace, if its LogicalCluster exists.
    pub parent_path: Option<&'a str>,
    /// The LogicalCluster that belongs to the Workspace, if it exists.
    pub child: Option<&'a Object>,
    /// Whether the cluster assigned to the Workspace has a different owner.
    pub is_cluster_taken: bool,
    /// The schedulable shards that match the Workspace's location selector.
    pub candidates: &'a [ShardView],
    /// The shard that was chosen, if it exists.
    pub shard: Option<&'a ShardView>,
    /// The Workspace's type, or the error from resolving it.
    pub workspace_type: Result<TypeView, String>,
    /// A random cluster name, used if the Workspace needs one.
    pub fresh_name: ClusterName,
    /// A random number used to pick one of the candidates.
    pub shard_choice: usize,
    /// The current time in RFC 3339 format. `now_secs` is the same time in Unix seconds.
    pub now: &'a str,
    pub now_secs: i64,
    /// The Workspace's creation time in Unix seconds.
    pub created_secs: i64,
}

pub(super) fn canonical_path(s: &WorkspaceSnapshot<'_>) -> String {
    format!("{}:{}", s.parent_path.unwrap_or(s.cluster.as_str()), s.workspace.name())
}
