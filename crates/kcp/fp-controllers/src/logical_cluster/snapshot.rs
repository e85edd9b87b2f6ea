//! The state from which the LogicalCluster controller makes its plan.

use std::sync::Arc;

use fp_base::ClusterName;
use fp_kcp::api::ExportRef;
use fp_object::Object;
use fp_object::meta::Meta;

/// An export that one of the workspace's types binds by default. `export.path` is always set.
pub struct DesiredBinding {
    pub export: ExportRef,
    /// The APIExport, if it exists.
    pub object: Option<Arc<Object>>,
    pub maintain: bool,
}

/// The desired and existing bindings of a workspace.
pub struct DefaultBindings<'a> {
    /// The default bindings, or the error from resolving the type.
    pub desired: Result<Vec<DesiredBinding>, String>,
    /// The APIBindings of the cluster.
    pub bindings: &'a [Object],
}

impl DefaultBindings<'_> {
    pub(super) fn binding_of(&self, export: &ExportRef) -> Option<&Object> {
        self.bindings.iter().find(|b| {
            b.text(&["spec", "reference", "export", "path"]) == Some(&export.path)
                && b.text(&["spec", "reference", "export", "name"]) == Some(&export.export)
        })
    }
}

/// The inputs of a reconcile.
pub struct LogicalClusterSnapshot<'a> {
    pub cluster: ClusterName,
    pub object: &'a Object,
    pub shard_name: &'a str,
    pub external_url: &'a str,
    /// The names of the existing namespaces.
    pub namespaces: &'a [String],
    /// Whether the ClusterRoleBinding `workspace-admin` exists.
    pub has_admin: bool,
    /// The type's default bindings, or `None` if the cluster has no type.
    pub default_bindings: Option<DefaultBindings<'a>>,
    pub now: &'a str,
    /// Whether the cluster is old enough that pending work should be reported in conditions.
    pub is_overdue: bool,
}
