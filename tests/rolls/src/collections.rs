//! The collections that the load writes to and watches. All clients enumerate them in the same
//! order.

use std::fmt;

use kube::api::{ApiResource, GroupVersionKind};

/// The label on all objects that the load writes.
pub const LABEL: &str = "rolls";
/// The annotation that counts the writes to an object, starting at 1.
pub const COUNT_ANNOTATION: &str = "rolls.ferroplane.dev/count";
/// The group of the custom resource.
pub const GROUP: &str = "rolls.ferroplane.dev";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    ConfigMap,
    Load,
}

#[derive(Clone, Debug)]
pub struct Collection {
    /// The path of a workspace.
    pub workspace: String,
    pub namespace: String,
    pub kind: ObjectKind,
}

/// Returns all collections. The workspace varies fastest, then the namespace (`n0`, `n1`, ...),
/// then the kind.
pub fn collections(workspaces: &[String], n_namespaces: u32) -> Vec<Collection> {
    let mut all = Vec::new();
    for kind in [ObjectKind::ConfigMap, ObjectKind::Load] {
        for n in 0..n_namespaces {
            for workspace in workspaces {
                all.push(Collection {
                    workspace: workspace.clone(),
                    namespace: format!("n{n}"),
                    kind,
                });
            }
        }
    }
    all
}

impl ObjectKind {
    pub fn resource(self) -> ApiResource {
        let (group, version, kind, plural) = match self {
            Self::ConfigMap => ("", "v1", "ConfigMap", "configmaps"),
            Self::Load => (GROUP, "v1", "Load", "loads"),
        };
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural)
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = match self.kind {
            ObjectKind::ConfigMap => "configmaps",
            ObjectKind::Load => "loads",
        };
        write!(f, "{}/{}/{plural}", self.workspace, self.namespace)
    }
}
