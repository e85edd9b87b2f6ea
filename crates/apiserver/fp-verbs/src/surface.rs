//! Defines [`Surface`], which bundles the components of one kind of API server, such as the shard,
//! a virtual workspace or the cache.

use std::sync::Arc;

use fp_auth::{Attributes, User, Verdict};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr};
use fp_informer::ObjectKey;
use fp_object::Object;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use fp_token::service_account::TokenIssuer;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

pub use crate::conversion::cache::ConversionCache;
use crate::limits::keyed_lock::KeyedLock;
use crate::limits::pool::Pool;
use crate::report::usage::Usage;
use crate::request::Action;
use crate::webhook_client::WebhookClient;

/// The components that the verbs use to serve a request.
#[derive(Clone)]
pub struct Surface {
    pub directory: Arc<dyn Directory>,
    pub resolver: Arc<dyn Resolver>,
    /// Evaluates TokenReviews.
    pub authenticators: Arc<fp_auth::login::Chain>,
    /// Answers TokenRequests.
    pub token_issuer: Arc<TokenIssuer>,
    pub authorizer: Arc<dyn fp_auth::Authorizer>,
    /// Authorizes the requests to a virtual workspace. If this is set, `authorizer` only handles
    /// secondary checks, such as impersonation and access reviews.
    pub gate: Option<Gate>,
    /// Serves the workspace [`HOME`] in root. `None` if home workspaces are disabled.
    pub home: Option<GetHome>,
    pub admission: fp_admission::Chain,
    pub backend: Arc<dyn fp_registry::Backend>,
    pub webhook_client: WebhookClient,
    pub conversion_cache: Arc<ConversionCache>,
    /// Per-object locks that serialize writers after a conflict.
    pub write_locks: Arc<KeyedLock<(Gr, ObjectKey)>>,
    pub pool: Arc<Pool>,
    pub auditor: Option<Arc<fp_audit::Auditor>>,
    pub usage: Arc<Usage>,
}

impl Surface {
    /// Authorizes a request with the gate or, if there is none, with the authorizer.
    pub async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        match &self.gate {
            Some(gate) => gate(attributes).await,
            None => self.authorizer.authorize(attributes).await,
        }
    }
}

/// Decides whether a request may enter a virtual workspace, and as which user.
pub type Gate = Arc<dyn for<'a> Fn(&'a Attributes<'a>) -> BoxFuture<'a, Verdict> + Send + Sync>;

/// The name that stands for the caller's home workspace.
pub const HOME: &str = "~";

/// Returns a user's home workspace, and creates it if necessary.
pub type GetHome =
    Arc<dyn for<'a> Fn(&'a User) -> BoxFuture<'a, Result<Object, Status>> + Send + Sync>;

/// Derives the surface of a virtual workspace for one request.
pub type DeriveSurface = Box<dyn Fn(&VirtualRequest<'_>) -> Surface + Send + Sync>;

/// A request for `<mount>/<key>/clusters/<cluster>/...`.
pub struct VirtualRequest<'a> {
    /// Selects one instance of the virtual workspace, for example an initializer.
    pub key: &'a str,
    pub cluster: &'a ClusterScope,
    pub action: &'a Action,
}

/// The result of resolving a workspace path.
#[derive(Clone, Debug)]
pub enum ClusterLocation {
    Cluster {
        name: ClusterName,
        /// The cluster is marked inactive, so only `/openapi` and its LogicalCluster are served.
        inactive: bool,
    },
    /// A mounted workspace, with the URL of the server that hosts it.
    Mount(String),
    /// The workspace exists but is not available (503).
    Unavailable,
    Unknown,
}

/// Resolves workspace paths to logical clusters.
pub trait Directory: Send + Sync + 'static {
    /// Resolves a path. A valid cluster name always resolves to `Cluster`, whether or not it
    /// exists.
    fn locate(&self, path: &ClusterPath) -> ClusterLocation;

    /// Returns the resource that represents a cluster in its parent. A user who may `get` that object
    /// may learn whether the cluster exists.
    fn workspace_resource(&self) -> Gvr;

    /// Returns the resource that represents a cluster inside itself. It is served even while the
    /// cluster is inactive.
    fn cluster_resource(&self) -> Gvr;

    /// Returns the path of a cluster's workspace, for logs and audit events.
    fn workspace_path(&self, cluster: &ClusterName) -> Option<String>;

    /// Returns a signal that becomes true when the open watches of a resource must close, or `None`
    /// if they never have to.
    ///
    /// A watch closes when its cluster becomes inactive or is being deleted. A watch across all
    /// clusters closes when any cluster becomes inactive.
    fn watch_stop_signal(&self, scope: &ClusterScope, gr: &Gr) -> Option<watch::Receiver<bool>>;

    /// Returns whether objects of a resource may be created in a cluster. They would be leaked in a
    /// cluster that has been deleted or whose content is being deleted.
    fn allows_create(&self, cluster: &ClusterName, gr: &Gr) -> bool;
}

/// The result of resolving a resource.
#[derive(Clone)]
pub enum Resolution {
    Found(Arc<ResourceInfo>),
    /// The resource does not exist (404).
    Unknown,
    /// The resource exists, but its definition is not available yet (503).
    Unavailable(String),
}

impl Resolution {
    pub fn found(self) -> Option<Arc<ResourceInfo>> {
        match self {
            Self::Found(info) => Some(info),
            Self::Unknown | Self::Unavailable(_) => None,
        }
    }
}

/// Looks up resource definitions in one cluster or across all clusters.
pub trait Resolver: Send + Sync + 'static {
    /// Resolves a resource. `identity` is the export identity from a `resource:identity` URL.
    /// `partial` is set for metadata-only requests, which kcp serves across all clusters without an
    /// identity.
    fn resolve(
        &self,
        scope: &ClusterScope,
        group: &str,
        resource: &str,
        identity: Option<&str>,
        partial: bool,
    ) -> Resolution;
    /// Returns all resources served in a cluster, in discovery order.
    fn list(&self, scope: &ClusterScope) -> Vec<Arc<ResourceInfo>>;
    /// Returns a value that changes whenever the result of [`Resolver::list`] may change. It is
    /// used to invalidate cached discovery and OpenAPI documents.
    fn fingerprint(&self, scope: &ClusterScope) -> u64;
    /// Returns a signal that becomes true when `info` is no longer the resource's definition, so
    /// that open watches must close. Returns `None` if they never have to.
    fn watch_stop_signal(
        &self,
        scope: &ClusterScope,
        info: &ResourceInfo,
    ) -> Option<watch::Receiver<bool>>;
    /// Returns whether this is the resolver of a virtual workspace. It has its own discovery format
    /// and no mixed reads.
    fn is_virtual(&self) -> bool {
        false
    }
}
