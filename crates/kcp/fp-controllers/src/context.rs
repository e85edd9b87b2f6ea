//! The context shared by all controllers: the informer, the path index and an in-process client.

use std::collections::HashSet;
use std::sync::Arc;

use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Identity, Segment};
use fp_go::time;
use fp_informer::{Entry, Informer, ObjectKey, Query, Table, TableId};
use fp_kcp::admission::TypeLookup;
use fp_kcp::api::{self, ApiBindingSpec, ShardSpec, TypeRef};
use fp_kcp::consumers::Consumers;
use fp_kcp::directory::Paths;
use fp_kcp::names::{self, group};
use fp_kcp::resolver::ShardResolver;
use fp_kcp::workspacetype::{self, WorkspaceType};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::{ResourceInfo, Subresource};
use fp_token::service_account::TokenIssuer;
use fp_verbs::local::{ObjectRef, Preconditions};
use fp_verbs::request::options::Propagation;
use fp_verbs::write::delete::DeleteOutcome;
use fp_verbs::{ClusterLocation, Directory, LocalClient, Resolver};
use parking_lot::Mutex;

use crate::garbage::owners::OwnerIndex;
use crate::outlines::OutlineCache;

/// Server-specific settings.
#[derive(Clone)]
pub struct Config {
    pub shard_name: String,
    /// The shard's URLs, without a trailing slash.
    pub base_url: String,
    pub external_url: String,
    pub virtual_workspace_url: String,
    /// The CA bundle that is published in every namespace.
    pub root_ca_pem: String,
    /// Signs the tokens in Secrets.
    pub token_issuer: Arc<TokenIssuer>,
}

/// The state shared by all controllers.
pub struct ControllerContext {
    pub informer: Arc<Informer>,
    pub paths: Arc<Paths>,
    pub consumers: Arc<Consumers>,
    pub resolver: Arc<ShardResolver>,
    /// Acts as a member of `system:masters`.
    pub client: LocalClient,
    pub types: TypeLookup,
    pub config: Config,
    pub outlines: OutlineCache,
    /// The ownership index, maintained only while the controllers run.
    pub owners: OwnerIndex,
    /// The clusters in which the claim labels controller has to start another pass.
    pub stale_labels: Mutex<HashSet<ClusterName>>,
}

impl ControllerContext {
    fn table(&self, group: &str, resource: &str, segment: Segment) -> Arc<Table> {
        self.informer.table(&TableId { gr: Gr::new(group, resource), segment })
    }

    /// Returns the table of a built-in resource.
    pub fn builtin_table(&self, group: &str, resource: &str) -> Arc<Table> {
        self.table(group, resource, Segment::Builtin)
    }

    /// Returns the table of a system CRD (`apis.kcp.io`, `core.kcp.io/logicalclusters`).
    pub fn system_table(&self, group: &str, resource: &str) -> Arc<Table> {
        fp_kcp::indexes::system_table(&self.informer, group, resource)
    }

    /// Returns the identity of an export in `root`, if it has one yet.
    fn root_identity(&self, export: &str) -> Option<Identity> {
        let export = self
            .system_table(group::APIS, "apiexports")
            .get(&key(&ClusterName::root(), export))?
            .object();
        export.text(&["status", "identityHash"]).and_then(Identity::parse)
    }

    /// Returns the table of a resource exported by `root` (tenancy, topology, shards), or `None` if
    /// the export has no identity yet.
    pub fn exported_table(&self, export: &str, group: &str, resource: &str) -> Option<Arc<Table>> {
        Some(self.table(group, resource, Segment::Identity(self.root_identity(export)?)))
    }

    /// Returns all resources that a cluster serves.
    pub fn served_resources(&self, cluster: &ClusterName) -> Vec<Arc<ResourceInfo>> {
        self.resolver.list(&ClusterScope::One(cluster.clone()))
    }

    /// Returns the table that holds a resource's objects.
    pub fn table_of(&self, info: &ResourceInfo) -> Arc<Table> {
        self.informer.table(&fp_kcp::claims::table_of(info))
    }

    pub fn workspaces(&self) -> Option<Arc<Table>> {
        self.exported_table("tenancy.kcp.io", group::TENANCY, "workspaces")
    }

    pub fn workspace_types(&self) -> Option<Arc<Table>> {
        self.exported_table("tenancy.kcp.io", group::TENANCY, "workspacetypes")
    }

    /// Returns the Shard objects, which only exist in `root`.
    pub fn shards(&self) -> Vec<Arc<Entry>> {
        let table = self.exported_table("shards.core.kcp.io", group::CORE, "shards");
        table.map(|table| self.in_cluster(&table, &ClusterName::root())).unwrap_or_default()
    }

    /// Returns the virtual workspace URL of each Shard.
    pub fn virtual_workspace_urls(&self) -> Vec<String> {
        let url = |shard: &Arc<Entry>| {
            api::parse_field::<ShardSpec>(&shard.object(), "spec").virtual_workspace_url
        };
        self.shards().iter().map(url).collect()
    }

    pub fn logical_cluster(&self, cluster: &ClusterName) -> Option<Object> {
        let key = ObjectKey {
            cluster: cluster.clone(),
            namespace: "".into(),
            name: names::LOGICAL_CLUSTER.into(),
        };
        self.system_table(group::CORE, "logicalclusters").get(&key).map(|e| e.object())
    }

    /// Lists a table's entries in one cluster.
    pub fn in_cluster(&self, table: &Table, cluster: &ClusterName) -> Vec<Arc<Entry>> {
        self.list(table, &ClusterScope::One(cluster.clone()), None)
    }

    /// Lists a table's entries in all clusters.
    pub fn in_all_clusters(&self, table: &Table) -> Vec<Arc<Entry>> {
        self.list(table, &ClusterScope::All, None)
    }

    pub fn in_namespace(
        &self,
        table: &Table,
        cluster: &ClusterName,
        namespace: &str,
    ) -> Vec<Arc<Entry>> {
        self.list(table, &ClusterScope::One(cluster.clone()), Some(namespace))
    }

    fn list(
        &self,
        table: &Table,
        scope: &ClusterScope,
        namespace: Option<&str>,
    ) -> Vec<Arc<Entry>> {
        table.list(Query::new(scope, namespace)).entries
    }

    /// Resolves a path or cluster name to a cluster.
    pub fn resolve(&self, path: &str) -> Option<ClusterName> {
        let path = ClusterPath::parse(path).ok()?;
        match self.paths.locate(&path) {
            ClusterLocation::Cluster { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Finds an APIExport and its cluster by path and name.
    pub fn export(&self, path: &str, name: &str) -> Option<(ClusterName, Arc<Object>)> {
        let cluster = self.resolve(path)?;
        let entry = self.system_table(group::APIS, "apiexports").get(&key(&cluster, name))?;
        Some((cluster, self.outlines.get(&entry)))
    }

    /// Finds a binding's export and its cluster. Returns `None` if the path now resolves to a
    /// different cluster than the one in the binding's label, because the user never agreed to bind
    /// that export.
    pub fn bound_export(
        &self,
        cluster: &ClusterName,
        binding: &Object,
    ) -> Option<(ClusterName, Arc<Object>)> {
        let spec: ApiBindingSpec = api::parse_field(binding, "spec");
        let reference = spec.reference.export?;
        let path = if reference.path.is_empty() { cluster.as_str() } else { &reference.path };
        let (export_cluster, export) = self.export(path, &reference.name)?;
        let expected = fp_kcp::hash::export_label(&export_cluster, &reference.name);
        let label = binding.label(names::EXPORT_LABEL);
        label.is_none_or(|label| label == expected).then_some((export_cluster, export))
    }

    /// Returns all types that a type extends, followed by the type itself. `recorded` is the
    /// cluster in which the type was previously found. The error describes the missing type.
    pub fn type_closure(
        &self,
        type_ref: &TypeRef,
        recorded: Option<&str>,
    ) -> Result<Vec<Arc<WorkspaceType>>, String> {
        let own = workspacetype::resolve("root", type_ref, recorded, &*self.types);
        let own = own.map_err(|e| e.to_string())?;
        workspacetype::aliases(&own, &*self.types).map_err(|e| e.to_string())
    }

    pub async fn create(&self, target: &CollectionRef, object: Object) -> Result<Object, Status> {
        self.client.create(&target.cluster, &target.gvr, object).await
    }

    pub async fn update(&self, target: &CollectionRef, object: Object) -> Result<Object, Status> {
        self.client.update(&target.cluster, &target.gvr, object).await
    }

    pub async fn update_status(
        &self,
        target: &CollectionRef,
        object: Object,
    ) -> Result<Object, Status> {
        self.client.update_status(&target.cluster, &target.gvr, object).await
    }

    pub async fn update_whole(
        &self,
        target: &CollectionRef,
        object: Object,
    ) -> Result<Object, Status> {
        self.client.update_with_status(&target.cluster, &target.gvr, object).await
    }

    /// Replaces a namespace's `spec.finalizers`.
    pub async fn finalize_namespace(
        &self,
        cluster: &ClusterName,
        namespace: Object,
    ) -> Result<Object, Status> {
        self.client
            .replace(cluster, &gvr::namespaces(), namespace, Subresource::Other("finalize"))
            .await
    }

    /// Deletes the object if it still has this UID, without waiting for its dependents.
    pub async fn delete(
        &self,
        target: &CollectionRef,
        name: &str,
        uid: &str,
    ) -> Result<DeleteOutcome, Status> {
        let object_ref = ObjectRef {
            cluster: &target.cluster,
            gvr: &target.gvr,
            namespace: &target.namespace,
            name,
        };
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let background = Some(Propagation::Background);
        self.client.delete_with(object_ref, preconditions, background).await
    }
}

/// Returns a timestamp from `metadata` in Unix seconds, or 0 if it is missing.
pub fn timestamp_secs(object: &Object, key: &str) -> i64 {
    object.text(&["metadata", key]).and_then(time::parse).map_or(0, |t| t.unix_timestamp())
}

/// Converts an RFC 3339 timestamp to Unix seconds.
pub fn unix_secs(text: &str) -> i64 {
    time::parse(text).map_or(0, |t| t.unix_timestamp())
}

/// Returns a reference for a cluster-scoped resource.
pub fn cluster_scoped(cluster: &ClusterName, gvr: Gvr) -> CollectionRef {
    CollectionRef { cluster: cluster.clone(), gvr, namespace: String::new() }
}

/// Returns the key of a cluster-scoped object.
pub fn key(cluster: &ClusterName, name: &str) -> ObjectKey {
    ObjectKey { cluster: cluster.clone(), namespace: "".into(), name: name.into() }
}

/// The resources that controllers write.
pub mod gvr {
    use fp_base::Gvr;

    pub fn workspaces() -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspaces")
    }
    pub fn workspace_types() -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspacetypes")
    }
    pub fn logical_clusters() -> Gvr {
        Gvr::new("core.kcp.io", "v1alpha1", "logicalclusters")
    }
    pub fn api_bindings() -> Gvr {
        Gvr::new("apis.kcp.io", "v1alpha2", "apibindings")
    }
    pub fn api_exports() -> Gvr {
        Gvr::new("apis.kcp.io", "v1alpha2", "apiexports")
    }
    pub fn endpoint_slices() -> Gvr {
        Gvr::new("apis.kcp.io", "v1alpha1", "apiexportendpointslices")
    }
    pub fn topology(resource: &str) -> Gvr {
        Gvr::new("topology.kcp.io", "v1alpha1", resource)
    }
    pub fn crds() -> Gvr {
        Gvr::new("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    }
    pub fn namespaces() -> Gvr {
        Gvr::new("", "v1", "namespaces")
    }
    pub fn core(resource: &str) -> Gvr {
        Gvr::new("", "v1", resource)
    }
    pub fn rbac(resource: &str) -> Gvr {
        Gvr::new("rbac.authorization.k8s.io", "v1", resource)
    }
}

/// The cluster, resource and namespace of an object. `namespace` is empty for cluster-scoped
/// objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionRef {
    pub cluster: ClusterName,
    pub gvr: Gvr,
    pub namespace: String,
}
