//! A surface is a value: what one kind of server (the shard, a virtual workspace, the cache) is.

use std::sync::Arc;

use fp_auth::{Attributes, Verdict};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr};
use fp_informer::ObjectKey;
use fp_schema::ResourceInfo;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

pub use crate::conversion::memo::Memo as Converted;
use crate::limits::pool::Pool;
use crate::limits::turns::Turns;
use crate::outbound::Outbound;
use crate::report::usage::Usage;
use crate::request::Action;

/// One server's parts.
#[derive(Clone)]
pub struct Surface {
    pub directory: Arc<dyn Directory>,
    pub resolver: Arc<dyn Resolver>,
    pub authorizer: Arc<dyn fp_auth::Authorizer>,
    /// A virtual workspace authorizes its requests with a gate. `authorizer` then only decides what
    /// comes up along the way, such as impersonation and access reviews.
    pub gate: Option<Gate>,
    pub admission: fp_admission::Chain,
    pub backend: Arc<dyn fp_registry::Backend>,
    pub outbound: Outbound,
    pub converted: Arc<Converted>,
    /// Turns of writers that have had a conflict, by object.
    pub writers: Arc<Turns<(Gr, ObjectKey)>>,
    pub pool: Arc<Pool>,
    pub auditor: Option<Arc<fp_audit::Auditor>>,
    pub usage: Arc<Usage>,
}

/// Decides whether a request may enter a virtual workspace, and as which user.
pub type Gate = Arc<dyn for<'a> Fn(&'a Attributes<'a>) -> BoxFuture<'a, Verdict> + Send + Sync>;

/// Derives the surface of a virtual workspace for one request.
pub type DeriveSurface = Box<dyn Fn(&VirtualRequest<'_>) -> Surface + Send + Sync>;

/// A request for `<mount>/<key>/clusters/<cluster>/...`.
pub struct VirtualRequest<'a> {
    /// Selects one instance of the virtual workspace, for example an initializer.
    pub key: &'a str,
    pub cluster: &'a ClusterScope,
    pub action: &'a Action,
}

/// Where a path leads.
#[derive(Clone, Debug)]
pub enum Located {
    Cluster {
        name: ClusterName,
        /// Marked inactive: only `/openapi` and its LogicalCluster are served.
        inactive: bool,
    },
    /// A mounted workspace: another server's URL.
    Mount(String),
    /// Exists, but is not available (503).
    Unavailable,
    Unknown,
}

/// Resolves workspace paths to logical clusters.
pub trait Directory: Send + Sync + 'static {
    /// A path of one segment that is a cluster's name needs no lookup and is always `Cluster`.
    fn locate(&self, path: &ClusterPath) -> Located;

    /// Returns the resource that represents a cluster in its parent. A user who may `get` that object
    /// may learn whether the cluster exists.
    fn workspace_resource(&self) -> Gvr;

    /// Returns the resource that represents a cluster inside itself. It is served even while the
    /// cluster is inactive.
    fn cluster_resource(&self) -> Gvr;

    /// The path of a cluster's workspace, for logs and audit events.
    fn workspace_path(&self, cluster: &ClusterName) -> Option<String>;

    /// Turns true when open watches of a resource end: its cluster has become inactive or is being
    /// deleted, or, for watches over all clusters, any has become inactive. `None`: they go on.
    fn ends(&self, scope: &ClusterScope, gr: &Gr) -> Option<watch::Receiver<bool>>;

    /// Whether objects of a resource may be created in a cluster. In one that is gone, or whose
    /// content is being deleted, they would stay behind.
    fn accepts(&self, cluster: &ClusterName, gr: &Gr) -> bool;
}

/// What a resource request resolves to.
#[derive(Clone)]
pub enum Resolved {
    Found(Arc<ResourceInfo>),
    /// 404.
    Unknown,
    /// 503: known, but its definition is not here yet.
    Unavailable(String),
}

/// Finds a resource's definition as one cluster (or all) sees it.
pub trait Resolver: Send + Sync + 'static {
    /// `identity` is the export identity of a `resource:identity` URL; `partial` says that only
    /// metadata is asked for (kcp serves that across all clusters without an identity).
    fn resolve(
        &self,
        scope: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        partial: bool,
    ) -> Resolved;
    /// Everything served in a cluster, in discovery order.
    fn list(&self, scope: &ClusterScope) -> Vec<Arc<ResourceInfo>>;
    /// Changes whenever [`Resolver::list`] may answer otherwise for this cluster: discovery and
    /// OpenAPI documents are kept by it.
    fn fingerprint(&self, scope: &ClusterScope) -> u64;
    /// Turns true when open watches end because the resource is defined otherwise than by `info`.
    /// `None`: they go on.
    fn ends(&self, scope: &ClusterScope, info: &ResourceInfo) -> Option<watch::Receiver<bool>>;
    /// Whether discovery has the form that kcp gives the APIs of a virtual workspace.
    fn has_virtual_discovery(&self) -> bool {
        false
    }
}
