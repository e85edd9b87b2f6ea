//! The state from which the LogicalCluster controller makes its plan.

use std::sync::Arc;

use fp_base::ClusterName;
use fp_kcp::api::ExportRef;
use fp_object::Object;
use fp_object::meta::Meta;

/// One export that a type of the closure binds by default. `export.path` is filled in.
pub struct Wanted {
    pub export: ExportRef,
    /// The APIExport, if it exists.
    pub object: Option<Arc<Object>>,
    pub maintain: bool,
}

/// What the closure of the workspace's type promises.
pub struct Promised<'a> {
    /// Why the type cannot be resolved, else its default bindings.
    pub wanted: Result<Vec<Wanted>, String>,
    /// The APIBindings of the cluster.
    pub bindings: &'a [Object],
}

impl Promised<'_> {
    pub(super) fn binding_of(&self, export: &ExportRef) -> Option<&Object> {
        self.bindings.iter().find(|b| {
            b.text(&["spec", "reference", "export", "path"]) == Some(&export.path)
                && b.text(&["spec", "reference", "export", "name"]) == Some(&export.export)
        })
    }
}

/// Everything a pass looks at.
pub struct Snapshot<'a> {
    pub cluster: ClusterName,
    pub object: &'a Object,
    pub shard_name: &'a str,
    pub external_url: &'a str,
    /// Names of the namespaces there are.
    pub namespaces: &'a [String],
    /// The ClusterRoleBinding `workspace-admin` exists.
    pub has_admin: bool,
    /// What the type's default bindings need; `None` without a type.
    pub promised: Option<Promised<'a>>,
    pub now: &'a str,
    /// Older than this, waiting is worth telling.
    pub waited_long: bool,
}
