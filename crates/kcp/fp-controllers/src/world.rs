//! What every controller reads and writes: the informer's copy, the path index, and a client in
//! the process.

use std::sync::Arc;

use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Identity, Segment};
use fp_go::time;
use fp_informer::{Entry, Informer, ObjectKey, Query, Table, TableId};
use fp_kcp::admission::TypeLookup;
use fp_kcp::api::{self, ApiBindingSpec, ShardSpec, TypeRef};
use fp_kcp::directory::Paths;
use fp_kcp::names::{self, group};
use fp_kcp::resolver::Tiers;
use fp_kcp::workspacetype::{self, WorkspaceType};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::{ResourceInfo, Sub};
use fp_verbs::local::{At, Preconditions};
use fp_verbs::request::options::Propagation;
use fp_verbs::write::delete::Gone;
use fp_verbs::{Directory, LocalClient, Located, Resolver};

use crate::garbage::owners::Owners;
use crate::outlines::Outlines;

/// What differs between servers.
#[derive(Clone)]
pub struct Config {
    pub shard_name: String,
    /// The shard's URLs, without a trailing slash.
    pub base_url: String,
    pub external_url: String,
    pub virtual_workspace_url: String,
    /// The CA bundle that is published in every namespace.
    pub root_ca_pem: String,
}

/// Shared by all controllers; cheap to clone.
pub struct World {
    pub informer: Arc<Informer>,
    pub paths: Arc<Paths>,
    pub tiers: Arc<Tiers>,
    /// Acts as a member of `system:masters`.
    pub client: LocalClient,
    pub types: TypeLookup,
    pub config: Config,
    pub outlines: Outlines,
    /// Who owns whom, while controllers run.
    pub owners: Owners,
}

impl World {
    fn table(&self, group: &str, resource: &str, segment: Segment) -> Arc<Table> {
        self.informer.table(&TableId { gr: Gr::new(group, resource), segment })
    }

    /// A table of a built-in type.
    pub fn builtin(&self, group: &str, resource: &str) -> Arc<Table> {
        self.table(group, resource, Segment::Builtin)
    }

    /// A table of a system CRD (`apis.kcp.io`, `core.kcp.io/logicalclusters`).
    pub fn system(&self, group: &str, resource: &str) -> Arc<Table> {
        self.table(group, resource, Segment::CustomResources)
    }

    /// The identity of one of root's own exports, once it has one.
    fn root_identity(&self, export: &str) -> Option<Identity> {
        let export = self
            .system(group::APIS, "apiexports")
            .get(&key(&ClusterName::root(), export))?
            .object();
        export.text(&["status", "identityHash"]).and_then(Identity::parse)
    }

    /// A table of one of root's own exports (tenancy, topology, shards): `None` before the export
    /// has its identity.
    pub fn exported(&self, export: &str, group: &str, resource: &str) -> Option<Arc<Table>> {
        Some(self.table(group, resource, Segment::Identity(self.root_identity(export)?)))
    }

    /// Everything a cluster serves.
    pub fn served(&self, cluster: &ClusterName) -> Vec<Arc<ResourceInfo>> {
        self.tiers.list(&ClusterScope::One(cluster.clone()))
    }

    /// The table that a resource's objects are in.
    pub fn table_of(&self, info: &ResourceInfo) -> Arc<Table> {
        let info = fp_builtin::stored_as(info).map_or(info, |stored| stored);
        self.table(&info.gr.group, &info.gr.resource, info.segment.clone())
    }

    pub fn workspaces(&self) -> Option<Arc<Table>> {
        self.exported("tenancy.kcp.io", group::TENANCY, "workspaces")
    }

    pub fn workspace_types(&self) -> Option<Arc<Table>> {
        self.exported("tenancy.kcp.io", group::TENANCY, "workspacetypes")
    }

    /// The shards, which only the workspace `root` has.
    pub fn shards(&self) -> Vec<Arc<Entry>> {
        let table = self.exported("shards.core.kcp.io", group::CORE, "shards");
        table.map(|table| self.in_cluster(&table, &ClusterName::root())).unwrap_or_default()
    }

    /// The URLs of the shards' virtual workspaces, as they stand in the shards' objects.
    pub fn virtual_workspace_urls(&self) -> Vec<String> {
        let url = |shard: &Arc<Entry>| {
            api::part::<ShardSpec>(&shard.object(), "spec").virtual_workspace_url
        };
        self.shards().iter().map(url).collect()
    }

    pub fn logical_cluster(&self, cluster: &ClusterName) -> Option<Object> {
        let key = ObjectKey {
            cluster: cluster.clone(),
            namespace: "".into(),
            name: names::LOGICAL_CLUSTER.into(),
        };
        self.system(group::CORE, "logicalclusters").get(&key).map(|e| e.object())
    }

    /// All entries of a table in one cluster.
    pub fn in_cluster(&self, table: &Table, cluster: &ClusterName) -> Vec<Arc<Entry>> {
        self.listed(table, &ClusterScope::One(cluster.clone()), None)
    }

    /// All entries of a table.
    pub fn everywhere(&self, table: &Table) -> Vec<Arc<Entry>> {
        self.listed(table, &ClusterScope::All, None)
    }

    pub fn in_namespace(
        &self,
        table: &Table,
        cluster: &ClusterName,
        namespace: &str,
    ) -> Vec<Arc<Entry>> {
        self.listed(table, &ClusterScope::One(cluster.clone()), Some(namespace))
    }

    fn listed(
        &self,
        table: &Table,
        scope: &ClusterScope,
        namespace: Option<&str>,
    ) -> Vec<Arc<Entry>> {
        table.list(Query { scope, namespace, start_after: None, limit: 0, filter: None }).entries
    }

    /// The cluster that a path or a name leads to.
    pub fn resolve(&self, path: &str) -> Option<ClusterName> {
        let path = ClusterPath::parse(path).ok()?;
        match self.paths.locate(&path) {
            Located::Cluster { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The APIExport that a path and a name mean, and its cluster.
    pub fn export(&self, path: &str, name: &str) -> Option<(ClusterName, Arc<Object>)> {
        let cluster = self.resolve(path)?;
        let entry = self.system(group::APIS, "apiexports").get(&key(&cluster, name))?;
        Some((cluster, self.outlines.of(&entry)))
    }

    /// The export that a binding means, and its cluster. The binding's path may meanwhile lead to
    /// another workspace, whose export nobody has agreed to bind: the label says which cluster it
    /// was.
    pub fn bound_export(
        &self,
        cluster: &ClusterName,
        binding: &Object,
    ) -> Option<(ClusterName, Arc<Object>)> {
        let spec: ApiBindingSpec = api::part(binding, "spec");
        let reference = spec.reference.export?;
        let path = if reference.path.is_empty() { cluster.as_str() } else { &reference.path };
        let (home, export) = self.export(path, &reference.name)?;
        let agreed = fp_kcp::hash::export_label(&home, &reference.name);
        let label = binding.label(names::EXPORT_LABEL);
        label.is_none_or(|label| label == agreed).then_some((home, export))
    }

    /// A type and all that it extends, its own last; the error says what is missing.
    /// `recorded` is the cluster in which the type was found before.
    pub fn type_closure(
        &self,
        kind: &TypeRef,
        recorded: Option<&str>,
    ) -> Result<Vec<Arc<WorkspaceType>>, String> {
        let own = workspacetype::resolve("root", kind, recorded, &*self.types);
        let own = own.map_err(|e| e.to_string())?;
        workspacetype::aliases(&own, &*self.types).map_err(|e| e.to_string())
    }

    pub async fn create(&self, at: &Target, object: Object) -> Result<Object, Status> {
        self.client.create(&at.cluster, &at.gvr, object).await
    }

    pub async fn update(&self, at: &Target, object: Object) -> Result<Object, Status> {
        self.client.update(&at.cluster, &at.gvr, object).await
    }

    pub async fn update_status(&self, at: &Target, object: Object) -> Result<Object, Status> {
        self.client.update_status(&at.cluster, &at.gvr, object).await
    }

    pub async fn update_whole(&self, at: &Target, object: Object) -> Result<Object, Status> {
        self.client.update_whole(&at.cluster, &at.gvr, object).await
    }

    /// Replaces a namespace's `spec.finalizers`.
    pub async fn finalize_namespace(
        &self,
        cluster: &ClusterName,
        namespace: Object,
    ) -> Result<Object, Status> {
        self.client.replace(cluster, &gvr::namespaces(), namespace, Sub::Other("finalize")).await
    }

    /// Deletes the object, if it is still the one with this uid, whatever it owns.
    pub async fn delete(&self, at: &Target, name: &str, uid: &str) -> Result<Gone, Status> {
        let place = At { cluster: &at.cluster, gvr: &at.gvr, namespace: &at.namespace, name };
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let background = Some(Propagation::Background);
        self.client.delete_with(place, preconditions, background).await
    }
}

/// Seconds since 1970 of a timestamp in `metadata`; 0 when it has none.
pub fn since_secs(object: &Object, key: &str) -> i64 {
    object.text(&["metadata", key]).and_then(time::parse).map_or(0, |t| t.unix_timestamp())
}

/// Seconds since 1970 of an RFC 3339 time.
pub fn seconds(text: &str) -> i64 {
    time::parse(text).map_or(0, |t| t.unix_timestamp())
}

/// A cluster-scoped target.
pub fn cluster_scoped(cluster: &ClusterName, gvr: Gvr) -> Target {
    Target { cluster: cluster.clone(), gvr, namespace: String::new() }
}

/// The key of a cluster-scoped object.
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

/// Where an action's object lives. `namespace` is empty for cluster-scoped objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub cluster: ClusterName,
    pub gvr: Gvr,
    pub namespace: String,
}
