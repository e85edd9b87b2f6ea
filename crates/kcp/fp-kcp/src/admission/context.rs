//! The indexes and permission checks that admission plugins can use.

use std::sync::Arc;

use fp_admission::namespace::ReadNamespace;
use fp_auth::rbac::Rbac;
use fp_auth::{Authorizer, User};
use fp_base::{ClusterName, ClusterScope};
use fp_verbs::limits::pool::Pool;

use super::counts::ObjectCounts;
use crate::clusters::Clusters;
use crate::consumers::Consumers;
use crate::directory::Paths;
use crate::exports::Exports;
use crate::names::group;
use crate::resolver::ShardResolver;
use crate::workspacetype::WorkspaceType;

/// Finds a WorkspaceType by path (or cluster name) and name.
pub type TypeLookup = Arc<dyn Fn(&str, &str) -> Option<Arc<WorkspaceType>> + Send + Sync>;

/// The indexes and services that the plugins use.
#[derive(Clone)]
pub struct PluginContext {
    pub clusters: Arc<Clusters>,
    pub objects: Arc<ObjectCounts>,
    pub paths: Arc<Paths>,
    pub types: TypeLookup,
    pub exports: Arc<Exports>,
    pub consumers: Arc<Consumers>,
    pub rbac: Arc<Rbac>,
    pub resolver: Arc<ShardResolver>,
    pub namespace: ReadNamespace,
    /// The full authorizer chain, including the `system:masters` check.
    pub authorizer: Arc<dyn Authorizer>,
    pub pool: Arc<Pool>,
}

/// A permission that a plugin checks.
struct Permission<'a> {
    verb: &'a str,
    group: &'a str,
    resource: &'a str,
    name: &'a str,
}

impl PluginContext {
    /// Returns whether `user` has a permission in `cluster`, which may differ from the request's
    /// cluster.
    async fn is_allowed(
        &self,
        user: &User,
        cluster: &ClusterName,
        permission: Permission<'_>,
    ) -> bool {
        let scope = ClusterScope::One(cluster.clone());
        let attributes = fp_auth::Attributes {
            name: permission.name,
            deep: true,
            ..fp_auth::Attributes::for_resource(
                user,
                Some(&scope),
                permission.verb,
                [permission.group, "v1alpha1", permission.resource],
            )
        };
        self.authorizer.authorize(&attributes).await.allowed()
    }

    /// Checks the verb `use`, `initialize` or `terminate` on a WorkspaceType.
    pub(super) async fn is_allowed_on_type(
        &self,
        user: &User,
        cluster: &ClusterName,
        verb: &str,
        name: &str,
    ) -> bool {
        let permission =
            Permission { verb, group: group::TENANCY, resource: "workspacetypes", name };
        self.is_allowed(user, cluster, permission).await
    }

    /// Checks the verb `bind` on an APIExport.
    pub(super) async fn may_bind(&self, user: &User, cluster: &ClusterName, export: &str) -> bool {
        let permission =
            Permission { verb: "bind", group: group::APIS, resource: "apiexports", name: export };
        self.is_allowed(user, cluster, permission).await
    }

    /// Resolves the path in an APIExport reference. An empty path means the cluster `from`.
    pub(super) fn export_cluster(&self, from: &ClusterName, path: &str) -> Option<ClusterName> {
        match path {
            "" => Some(from.clone()),
            "root" => Some(ClusterName::root()),
            path => self.paths.find(path),
        }
    }
}
