//! Which cluster a request is for.
//!
//! Invariant: an unauthorized caller gets the same bytes whether or not a workspace exists. A
//! target that leads nowhere is therefore a [`Hidden`] answer, given only to a caller who may see
//! the parent; everyone else is refused as in a cluster that they may not enter.

use fp_auth::{ANONYMOUS, Attributes, User};
use fp_base::url::{ClusterRef, is_shard_path};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gvr, PATH_BYTES_MAX};
use fp_object::status::{About, Reason, Status};
use fp_verbs::context::Authorized;
use fp_verbs::{Directory, Located, RequestContext, Surface};

use crate::exchange::UNKNOWN_VERB;
use crate::unknown;

/// A name that no cluster has: generated names are letters and digits only.
const NOWHERE: &str = "no-such-logical-cluster";

/// What locating a request has found, and authorization has to take into account.
pub enum Lookup {
    Open,
    /// The cluster is marked inactive, and this path is not one of those still served.
    Inactive,
    /// The cluster does not exist. The context names one that cannot exist instead, so that
    /// authorization decides as it would in any other.
    Hidden(Box<Hidden>),
    /// An error that reveals nothing, for any authenticated caller.
    Invalid(Status),
}

/// The real response for an unknown cluster, shown only to callers who may see its parent.
#[derive(Debug)]
pub struct Hidden {
    answer: Status,
    /// The nearest workspace above that exists.
    above: ClusterName,
    /// The segment below it.
    child: String,
}

impl Lookup {
    /// Finds the cluster of a request to the shard. `path` is what follows the cluster in the URL.
    pub fn on_shard(context: &mut RequestContext, cluster: Option<&str>, path: &str) -> Self {
        let directory = &*context.surface.directory;
        let hidden = |answer| {
            let hidden = Hidden::below(directory, cluster.unwrap_or_default(), answer);
            (Some(nowhere()), Self::Hidden(Box::new(hidden)))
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
                Located::Cluster { name, inactive } => {
                    let is_closed = inactive && !is_served_when_inactive(directory, path);
                    (
                        Some(ClusterScope::One(name)),
                        if is_closed { Self::Inactive } else { Self::Open },
                    )
                }
                located => hidden(answer(directory, &workspace, located)),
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
            return Err(unknown::method_not_allowed());
        }
        match (self, context.authorize().await) {
            (Self::Open, decided) => decided,
            // Health checks are open to everyone everywhere, so they must not depend on the cluster.
            (Self::Hidden(_), Ok(authorized)) if context.is_health_check => Ok(authorized),
            (Self::Inactive, Ok(_)) => {
                let cluster = context.cluster.as_ref().and_then(ClusterScope::one);
                let name = cluster.map_or("", ClusterName::as_str);
                let Gvr { group, resource, .. } = &context.surface.directory.cluster_resource();
                let about = About { group, resource, name };
                Err(Status::forbidden(about, "logical cluster is marked inactive"))
            }
            (Self::Hidden(hidden), Ok(_)) => Err(hidden.answer),
            (Self::Hidden(hidden), Err(denied)) => {
                let may_know = hidden.may_know(&context.surface, &context.user).await;
                Err(if may_know { hidden.answer } else { denied })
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

fn nowhere() -> ClusterScope {
    ClusterScope::One(ClusterName::parse(NOWHERE).expect("a constant that is a name"))
}

/// kcp's response for a path that does not lead to a local cluster (`pkg/server/localproxy.go`).
fn answer(directory: &dyn Directory, path: &ClusterPath, located: Located) -> Status {
    let Gvr { group, resource, .. } = &directory.workspace_resource();
    match located {
        Located::Mount(_) => Status::not_implemented("A mounted workspace"),
        Located::Unavailable => Status::unavailable("Not available."),
        Located::Unknown | Located::Cluster { .. } => {
            Status::not_found(About { group, resource, name: path.as_str() })
        }
    }
}

impl Hidden {
    /// For a path (perhaps malformed): its nearest ancestor that exists, else root.
    fn below(directory: &dyn Directory, text: &str, answer: Status) -> Self {
        let mut rest = text;
        while let Some((up, child)) = rest.rsplit_once(':') {
            if up.len() <= PATH_BYTES_MAX
                && let Ok(path) = ClusterPath::parse(up)
                && let Located::Cluster { name, .. } = directory.locate(&path)
            {
                return Self { answer, above: name, child: child.to_owned() };
            }
            rest = up;
        }
        Self { answer, above: ClusterName::root(), child: rest.to_owned() }
    }

    /// Whether `user` may have the true answer: who may get the workspace from its parent.
    async fn may_know(&self, surface: &Surface, user: &User) -> bool {
        let scope = ClusterScope::One(self.above.clone());
        let Gvr { group, version, resource } = &surface.directory.workspace_resource();
        let attributes = Attributes {
            name: &self.child,
            ..Attributes::for_resource(user, Some(&scope), "get", [group, version, resource])
        };
        surface.authorizer.authorize(&attributes).await.allowed()
    }
}
