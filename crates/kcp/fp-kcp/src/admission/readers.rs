//! The indexes and permission checks that admission plugins can use.

use std::sync::Arc;

use fp_admission::namespace::ReadNamespace;
use fp_auth::rbac::Rbac;
use fp_auth::{Authorizer, User};
use fp_base::{ClusterName, ClusterScope};
use fp_object::meta::Meta;
use fp_verbs::limits::pool::Pool;

use super::counts::ObjectCounts;
use crate::api::ApiExportSpec;
use crate::clusters::Clusters;
use crate::directory::Paths;
use crate::named::NamedIndex;
use crate::names::group;
use crate::resolver::Tiers;
use crate::workspacetype::WorkspaceType;

/// Finds a WorkspaceType by path (or cluster name) and name.
pub type TypeLookup = Arc<dyn Fn(&str, &str) -> Option<Arc<WorkspaceType>> + Send + Sync>;

/// What the plugins read.
#[derive(Clone)]
pub struct Readers {
    pub clusters: Arc<Clusters>,
    pub objects: Arc<ObjectCounts>,
    pub paths: Arc<Paths>,
    pub types: TypeLookup,
    /// APIExports, table `customresources`.
    pub exports: Arc<NamedIndex<ApiExportSpec>>,
    pub rbac: Arc<Rbac>,
    pub tiers: Arc<Tiers>,
    pub namespace: ReadNamespace,
    /// The whole chain, `system:masters` included.
    pub authorizer: Arc<dyn Authorizer>,
    pub pool: Arc<Pool>,
}

/// A right that a plugin asks for.
struct Right<'a> {
    verb: &'a str,
    group: &'a str,
    resource: &'a str,
    name: &'a str,
}

impl Readers {
    /// Whether `user` has the right in `cluster`, whatever cluster the request is in.
    async fn may(&self, user: &User, cluster: &ClusterName, right: Right<'_>) -> bool {
        let scope = ClusterScope::One(cluster.clone());
        let asked = fp_auth::Attributes {
            name: right.name,
            deep: true,
            ..fp_auth::Attributes::for_resource(
                user,
                Some(&scope),
                right.verb,
                [right.group, "v1alpha1", right.resource],
            )
        };
        self.authorizer.authorize(&asked).await.allowed()
    }

    /// A verb on a WorkspaceType: `use`, `initialize` or `terminate`.
    pub(super) async fn may_on_type(
        &self,
        user: &User,
        cluster: &ClusterName,
        verb: &str,
        name: &str,
    ) -> bool {
        let right = Right { verb, group: group::TENANCY, resource: "workspacetypes", name };
        self.may(user, cluster, right).await
    }

    /// Verb `bind` on an export: who has it may have the export bound.
    pub(super) async fn may_bind(&self, user: &User, cluster: &ClusterName, export: &str) -> bool {
        let right =
            Right { verb: "bind", group: group::APIS, resource: "apiexports", name: export };
        self.may(user, cluster, right).await
    }

    /// The cluster in which an object of the cluster `from` refers to an APIExport.
    pub(super) fn export_cluster(&self, from: &ClusterName, path: &str) -> Option<ClusterName> {
        match path {
            "" => Some(from.clone()),
            "root" => Some(ClusterName::root()),
            path => self.paths.find(path),
        }
    }
}
