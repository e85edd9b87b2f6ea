//! The state from which the Workspace controller makes its plan.

use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;

/// A Shard that may be chosen.
#[derive(Clone, Debug)]
pub struct ShardView {
    pub name: String,
    pub external_url: String,
    pub labels: Vec<(String, String)>,
}

/// What the type of a Workspace asks for.
#[derive(Clone, Debug)]
pub struct TypeView {
    /// Where the type is.
    pub cluster: ClusterName,
    pub initializers: Vec<String>,
    pub terminators: Vec<String>,
}

/// Everything a pass looks at.
pub struct Snapshot<'a> {
    pub workspace: &'a Object,
    pub cluster: ClusterName,
    /// The path of the workspace that holds the Workspace, if its LogicalCluster exists.
    pub parent_path: Option<&'a str>,
    /// The LogicalCluster that belongs to the Workspace, if it exists.
    pub child: Option<&'a Object>,
    /// The cluster that the Workspace names belongs to somebody else.
    pub is_taken: bool,
    /// Shards that may be chosen: schedulable and selected.
    pub candidates: &'a [ShardView],
    /// The shard that was chosen, if it exists.
    pub shard: Option<&'a ShardView>,
    /// Why the type cannot be resolved, else what it asks for.
    pub kind: Result<TypeView, String>,
    /// A cluster name nobody has: used when one is due.
    pub fresh_name: ClusterName,
    /// A number to choose a shard by.
    pub dice: usize,
    /// RFC 3339, seconds, and as seconds since 1970.
    pub now: &'a str,
    pub now_secs: i64,
    /// Since when the Workspace exists, in seconds since 1970.
    pub since_secs: i64,
}

pub(super) fn canonical_path(s: &Snapshot<'_>) -> String {
    format!("{}:{}", s.parent_path.unwrap_or(s.cluster.as_str()), s.workspace.name())
}
