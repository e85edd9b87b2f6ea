//! The mount table: the path of a request selects the surface that serves it.
//!
//! ```text
//! /clusters/root:acme/api/v1/...                           the shard
//! /services/initializingworkspaces/root:team/clusters/*/apis/...
//! \_____________ mount __________/\_ key __/               a virtual workspace
//! /services/marketplace/...                                an external backend
//! ```

use std::sync::Arc;

use fp_base::url::{self, Route};
use fp_base::{ClusterName, ClusterScope};
use fp_object::status::{Reason, Status};
use fp_verbs::request::Action;
use fp_verbs::surface::{DeriveSurface, VirtualRequest};
use fp_verbs::{RequestContext, Surface};
use http::request::Parts;

use crate::external::ExternalBackend;
use crate::health::Health;
use crate::lookup::Lookup;
use crate::{exchange, resource};

pub struct Mounts {
    pub(crate) shard: Arc<Surface>,
    /// The longest path comes first.
    table: Vec<(String, Mount)>,
}

pub enum Mount {
    Virtual(DeriveSurface),
    /// A virtual workspace whose key is the request's cluster, so `/clusters/...` is optional.
    PerCluster(DeriveSurface),
    External(Box<ExternalBackend>),
}

/// The handler of a request.
pub(crate) enum Destination<'a> {
    Resource,
    Path,
    External(&'a ExternalBackend),
}

impl Mounts {
    pub fn new(shard: Arc<Surface>) -> Self {
        Self { shard, table: Vec::new() }
    }

    /// Adds a mount for `path` and everything under it. The longest matching path wins. For
    /// duplicate paths, the mount added last wins.
    pub fn with(mut self, path: &str, mount: Mount) -> Self {
        self.table.insert(0, (path.trim_end_matches('/').to_owned(), mount));
        self.table.sort_by_key(|(path, _)| std::cmp::Reverse(path.len()));
        self
    }

    pub(crate) fn shard(&self) -> Arc<Surface> {
        self.shard.clone()
    }

    /// Fills in the surface, the cluster and the action of a request. `implied` is the cluster to
    /// use if a request to the shard names none.
    ///
    /// # Errors
    /// 400 if the target is not canonical. Other errors are deferred in the [`Lookup`].
    pub(crate) fn locate(
        &self,
        context: &mut RequestContext,
        head: &Parts,
        implied: Option<&ClusterName>,
    ) -> Result<(Destination<'_>, Lookup), Status> {
        let (path, query) =
            url::decode(exchange::target(head)).map_err(|e| Status::bad_request(e.to_string()))?;
        context.request.query = query.map(url::query_pairs).unwrap_or_default();
        // `kubectl get --raw` puts its current workspace in front of the path.
        let (mount, key, below_mount) = match self.find(url::split_cluster(&path).1) {
            found @ (Some(Mount::Virtual(_) | Mount::PerCluster(_)), ..) => found,
            _ => self.find(&path),
        };
        let (mut cluster, below_cluster) = url::split_cluster(below_mount);
        if mount.is_none() {
            cluster = cluster.or(implied.map(ClusterName::as_str));
        }
        if let Some(Mount::PerCluster(_)) = mount {
            if cluster.is_some_and(|name| name != "*" && name != key) {
                return Err(Status::bad_request("the URL names two different logical clusters"));
            }
            cluster = Some(key);
        }
        context.workspace = cluster.unwrap_or_default().to_owned();
        let verb = exchange::path_verb(&head.method);
        context.action = match (mount, url::route(below_cluster), resource::method(&head.method)) {
            // We cannot know what a URL means to a backend, so the audit policy sees the whole path.
            (Some(Mount::External(_)), ..) => Action::Path { verb, path: path.to_string() },
            (_, Route::Resource(path), Some(method)) => {
                Action::for_resource(method, path, &context.request.query)
            }
            _ => Action::Path { verb, path: cluster.map_or(&*path, |_| below_cluster).to_owned() },
        };
        let lookup = match mount {
            None => {
                // Within a workspace, tenants control access to individual checks, so those paths
                // do not get the exemptions of health checks.
                context.is_health_check = Health::serves(below_cluster)
                    && (cluster.is_none() || !below_cluster[1..].contains('/'));
                Lookup::on_shard(context, cluster, below_cluster)
            }
            Some(Mount::Virtual(derive) | Mount::PerCluster(derive)) => {
                enter_virtual(context, derive, key)
            }
            Some(Mount::External(backend)) => {
                context.surface = backend.surface(&self.shard);
                return Ok((Destination::External(backend), Lookup::Open));
            }
        };
        let is_resource = context.action.verb().is_some();
        Ok((if is_resource { Destination::Resource } else { Destination::Path }, lookup))
    }

    /// Splits a path into its mount, the key, and the remainder starting at `/clusters/`.
    fn find<'p>(&self, path: &'p str) -> (Option<&Mount>, &'p str, &'p str) {
        let found = self.table.iter().find_map(|(prefix, mount)| {
            let rest = path.strip_prefix(prefix.as_str())?;
            (rest.is_empty() || rest.starts_with('/')).then_some((mount, rest))
        });
        let Some((mount, rest)) = found else { return (None, "", path) };
        let key_end = match mount {
            Mount::PerCluster(_) => {
                rest.match_indices('/').nth(1).map_or(rest.len(), |(index, _)| index)
            }
            // The last segment of a key can be `clusters`, the name of an APIExport.
            _ => rest
                .match_indices("/clusters")
                .map(|(index, _)| index)
                .find(|index| {
                    rest[*index..]
                        .strip_prefix("/clusters/")
                        .is_some_and(|after| !after.starts_with("clusters/"))
                })
                .unwrap_or(0),
        };
        let (key, rest) = rest.split_at(key_end);
        (Some(mount), key.trim_start_matches('/'), rest)
    }
}

/// As in kcp, a virtual workspace takes a cluster name, not a path. Resolving paths there would
/// show its users which workspaces exist.
fn enter_virtual(context: &mut RequestContext, derive: &DeriveSurface, key: &str) -> Lookup {
    let cluster = match (&*context.workspace, ClusterName::parse(&context.workspace)) {
        ("*", _) => ClusterScope::All,
        (_, Ok(name)) => ClusterScope::One(name),
        (_, Err(_)) => {
            let reason = "the URL of a virtual workspace must continue with /clusters/* or /clusters/<name of a logical cluster>; a workspace path does not work there";
            // kubectl hides the message of a 400 during discovery, and kcp also responds with 403.
            return Lookup::Invalid(Status::new(403, Reason::Forbidden, reason));
        }
    };
    context.surface =
        Arc::new(derive(&VirtualRequest { key, cluster: &cluster, action: &context.action }));
    context.cluster = Some(cluster);
    Lookup::Open
}
