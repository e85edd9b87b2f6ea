//! Determines the cluster that a request addresses.
//!
//! Invariant: an unauthorized caller gets the same response whether or not a workspace exists. The
//! real error for an unknown workspace is a [`HiddenError`], which is only shown to callers who may
//! get the workspace from its parent. All other callers get the usual 403.

use fp_auth::{ANONYMOUS, Attributes, User};
use fp_base::url::{ClusterRef, is_shard_path};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gvr, PATH_BYTES_MAX};
use fp_object::status::{Reason, Status, StatusSubject};
use fp_verbs::context::Authorized;
use fp_verbs::{ClusterLocation, Directory, RequestContext, Surface};

use crate::exchange::UNKNOWN_VERB;
use crate::not_found;

/// A name that no cluster has, because generated names only contain letters and digits.
const NONEXISTENT_CLUSTER: &str = "no-such-logical-cluster";

/// The result of the cluster lookup. Errors are deferred until the request has been authorized.
pub enum Lookup {
    Open,
    /// The cluster is marked inactive, and the path is not exempt.
    Inactive,
    /// The cluster does not exist. The context holds a placeholder cluster instead, so that
    /// authorization behaves as it does for any other cluster.
    Hidden(Box<HiddenError>),
    /// An error that is safe to show to any authenticated caller.
    Invalid(Status),
}

/// The real response for an unknown cluster, shown only to callers who may see its parent.
#[derive(Debug)]
pub struct HiddenError {
    status: Status,
    /// The nearest ancestor that exists.
    ancestor: ClusterName,
    /// The path segment that follows `ancestor`.
    child: String,
}

impl Lookup {
    /// Finds the cluster of a request to the shard. `path` is what follows the cluster in the URL.
    pub fn on_shard(context: &mut RequestContext, cluster: Option<&str>, path: &str) -> Self {
        let directory = &*context.surface.directory;
        let hidden = |status| {
            let hidden = HiddenError::new(directory, cluster.unwrap_or_default(), status);
            (Some(nonexistent_cluster()), Self::Hidden(Box::new(hidden)))
        };
        let lookup;
        (context.cluster, lookup) = match ClusterRef::parse(cluster) {
            Ok(ClusterRef::None) if is_shard_path(path) => {
                (Some(ClusterScope::One(ClusterName::root())), Self::Open)
            }
            _ if is_shard_path(path) => {
                let message = "shard-level endpoint not available at workspace scope";
                (None, Self::Invalid(Status::new(501, Reason::NotImplemented, message)))
            }
            _ if path.starts_with("/services/") => {
                let message = "nothing is mounted at this path: it is not in the mapping file, and not a virtual workspace that this version of Ferroplane serves";
                (None, Self::Invalid(Status::new(501, Reason::NotImplemented, message)))
            }
            Ok(ClusterRef::None) => (None, Self::Open),
            Ok(ClusterRef::All) => (Some(ClusterScope::All), Self::Open),
            Ok(ClusterRef::Path(workspace)) => match directory.locate(&workspace) {
                ClusterLocation::Cluster { name, inactive } => {
                    let is_closed = inactive && !is_served_when_inactive(directory, path);
                    (
                        Some(ClusterScope::One(name)),
                        if is_closed { Self::Inactive } else { Self::Open },
                    )
                }
                location => hidden(lookup_error(directory, &workspace, location)),
            },
            Err(_) => {
                let text = cluster.unwrap_or_default();
                hidden(Status::bad_request(format!(
                    "invalid cluster: {text:?} does not match the regex"
                )))
            }
        };
        lookup
    }

    /// Authorizes the request, then returns the error that was held back, if the caller may see it.
    pub async fn authorize(self, context: &mut RequestContext) -> Result<Authorized, Status> {
        if context.attributes().verb == UNKNOWN_VERB {
            return Err(not_found::method_not_allowed());
        }
        match (self, context.authorize().await) {
            (Self::Open, result) => result,
            // Health checks are open to everyone everywhere, so they must not depend on the cluster.
            (Self::Hidden(_), Ok(authorized)) if context.is_health_check => Ok(authorized),
            (Self::Inactive, Ok(_)) => {
                let cluster = context.cluster.as_ref().and_then(ClusterScope::one);
                let name = cluster.map_or("", ClusterName::as_str);
                let Gvr { group, resource, .. } = &context.surface.directory.cluster_resource();
                let subject = StatusSubject { group, resource, name };
                Err(Status::forbidden(subject, "logical cluster is marked inactive"))
            }
            (Self::Hidden(hidden), Ok(_)) => Err(hidden.status),
            (Self::Hidden(hidden), Err(denied)) => {
                let is_visible = hidden.is_visible_to(&context.surface, &context.user).await;
                Err(if is_visible { hidden.status } else { denied })
            }
            (Self::Invalid(_), Err(denied)) if context.user.name == ANONYMOUS => Err(denied),
            (Self::Invalid(status), _) => Err(status),
            (Self::Inactive, Err(denied)) => Err(denied),
        }
    }
}

/// See kcp's `pkg/server/filters/inactivelogicalcluster.go`.
fn is_served_when_inactive(directory: &dyn Directory, path: &str) -> bool {
    let Gvr { group, version, resource } = directory.cluster_resource();
    path.starts_with("/openapi") || path.starts_with(&format!("/apis/{group}/{version}/{resource}"))
}

fn nonexistent_cluster() -> ClusterScope {
    ClusterScope::One(
        ClusterName::parse(NONEXISTENT_CLUSTER).expect("the constant is a valid name"),
    )
}

/// Returns kcp's error for a path that does not resolve to a local cluster
/// (`pkg/server/localproxy.go`).
fn lookup_error(
    directory: &dyn Directory,
    path: &ClusterPath,
    location: ClusterLocation,
) -> Status {
    let Gvr { group, resource, .. } = &directory.workspace_resource();
    match location {
        ClusterLocation::Mount(_) => Status::not_implemented("A mounted workspace"),
        ClusterLocation::Unavailable => Status::unavailable("Not available."),
        ClusterLocation::Unknown | ClusterLocation::Cluster { .. } => {
            Status::not_found(StatusSubject { group, resource, name: path.as_str() })
        }
    }
}

impl HiddenError {
    /// Finds the nearest existing ancestor of a possibly malformed path, falling back to `root`.
    fn new(directory: &dyn Directory, text: &str, status: Status) -> Self {
        let mut rest = text;
        while let Some((parent, child)) = rest.rsplit_once(':') {
            if parent.len() <= PATH_BYTES_MAX
                && let Ok(path) = ClusterPath::parse(parent)
                && let ClusterLocation::Cluster { name, .. } = directory.locate(&path)
            {
                return Self { status, ancestor: name, child: child.to_owned() };
            }
            rest = parent;
        }
        Self { status, ancestor: ClusterName::root(), child: rest.to_owned() }
    }

    /// Returns whether `user` may see the real error. This requires permission to get the workspace
    /// from its parent.
    async fn is_visible_to(&self, surface: &Surface, user: &User) -> bool {
        let scope = ClusterScope::One(self.ancestor.clone());
        let Gvr { group, version, resource } = &surface.directory.workspace_resource();
        let attributes = Attributes {
            name: &self.child,
            ..Attributes::for_resource(user, Some(&scope), "get", [group, version, resource])
        };
        surface.authorizer.authorize(&attributes).await.allowed()
    }
}
