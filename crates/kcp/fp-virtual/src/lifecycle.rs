//! The `initializingworkspaces` and `terminatingworkspaces` virtual workspaces. A WorkspaceType's
//! controller uses them to access the workspaces that are waiting for it.
//!
//! | URL below the key                  | Serves                                        |
//! |------------------------------------|-----------------------------------------------|
//! | `/clusters/*`                      | list and watch of the waiting LogicalClusters |
//! | `/clusters/<c>/...logicalclusters` | get and status updates                        |
//! | `/clusters/<c>/...`                | the content of a waiting workspace            |
//!
//! Source: kcp's `pkg/virtual/{initializing,terminating}workspaces`.

mod gate;
mod hook;
mod status;

use std::sync::Arc;

use fp_admission::Chain;
use fp_base::ClusterScope;
use fp_informer::Informer;
use fp_kcp::admission::TypeLookup;
use fp_kcp::indexes::system_table;
use fp_kcp::names::group;
use fp_verbs::Surface;
use fp_verbs::request::Action;
use fp_verbs::surface::{DeriveSurface, VirtualRequest};

use self::gate::{Access, Gates};
use self::hook::Hook;
pub use self::hook::Lifecycle;
use crate::filtered::{FilteredBackend, Search};
use crate::single::SingleResource;

const LOGICAL_CLUSTERS: &str = "logicalclusters";

/// Creates the virtual workspace. Its key is the name of an initializer or terminator,
/// `<cluster>:<type>`.
pub fn workspace(
    lifecycle: Lifecycle,
    shard: Arc<Surface>,
    informer: &Informer,
    types: TypeLookup,
) -> DeriveSurface {
    let gates = Arc::new(Gates {
        authorizer: shard.authorizer.clone(),
        logical_clusters: system_table(informer, group::CORE, LOGICAL_CLUSTERS),
        types,
    });
    Box::new(move |request| {
        let hook = Arc::new(Hook::new(lifecycle, request.key));
        let access = access(request, &hook, &gates);
        let surface = match access {
            Access::Content => (*shard).clone(),
            Access::LogicalClusters => logical_clusters(&shard, hook.clone(), request.cluster),
        };
        Surface { gate: Some(gates.gate(hook, access)), ..surface }
    })
}

fn access(request: &VirtualRequest<'_>, hook: &Hook, gates: &Gates) -> Access {
    let is_content = request.cluster.one().is_some_and(|cluster| match request.action {
        Action::Resource { path, .. } => {
            path.group != group::CORE || path.resource != LOGICAL_CLUSTERS
        }
        // Discovery only lists the workspace's own APIs while the workspace is waiting for the
        // hook.
        Action::Path { .. } => {
            gates.logical_cluster(cluster).is_some_and(|entry| hook.selects(&entry))
        }
    });
    if is_content { Access::Content } else { Access::LogicalClusters }
}

/// Builds a surface that only serves the LogicalClusters that are waiting for `hook`.
fn logical_clusters(shard: &Surface, hook: Arc<Hook>, scope: &ClusterScope) -> Surface {
    let verbs = if scope.one().is_some() { vec!["get"] } else { vec!["get", "list", "watch"] };
    let resolver = SingleResource::new(shard, group::CORE, LOGICAL_CLUSTERS, verbs);
    // The trusted metadata plugin would reject any change to conditions. Replace it with
    // `OwnStatus`, which is stricter about everything else.
    let mut plugins = shard.admission.0.clone();
    plugins.retain(|plugin| plugin.name() != fp_kcp::trusted::PLUGIN);
    plugins.insert(0, Arc::new(status::OwnStatus(hook.clone())));

    Surface {
        resolver: Arc::new(resolver),
        backend: Arc::new(FilteredBackend {
            inner: shard.backend.clone(),
            filter: hook,
            search: Search::Scope,
        }),
        admission: Chain(plugins),
        ..shard.clone()
    }
}
