//! kcp's admission plugins and our own. Those from kcp keep its order and error messages.
//!
//! The plugins look objects up in this crate's indexes. They check permissions with a deep access
//! review in the relevant cluster.

mod binding;
mod claims;
mod context;
pub mod counts;
mod endpointslice;
mod errors;
mod export;
mod finalizer;
mod logicalcluster;
pub mod objectcount;
mod orphaned;
mod overhanging;
mod path;
mod reserved;
mod schema;
mod shard;
pub mod sizes;
mod trusted;
mod types;
mod unimplemented;
mod workspace;

use std::sync::Arc;

use fp_admission::Plugin;
use fp_admission::namespace::NamespaceLifecycle;

pub use self::context::{PluginContext, TypeLookup};
pub use self::errors::forbidden;
use crate::names::{self, group};

/// Returns kcp's plugins in the order in which they run.
pub fn plugins(context: &PluginContext) -> Vec<Arc<dyn Plugin>> {
    let clusters = context.clusters.clone();
    vec![
        Arc::new(NamespaceLifecycle {
            read: context.namespace.clone(),
            is_cluster_deleting: Box::new(move |cluster| {
                clusters.get(cluster).is_some_and(|f| f.deleting)
            }),
        }),
        Arc::new(schema::ApiResourceSchema(context.pool.clone())),
        Arc::new(workspace::Workspace(context.clone())),
        Arc::new(finalizer::Finalizer {
            plugin: "tenancy.kcp.io/LogicalClusterDeletionFinalizer",
            group: group::CORE,
            resource: "logicalclusters",
            finalizer: names::LOGICAL_CLUSTER_DELETION_FINALIZER,
        }),
        Arc::new(shard::Shard),
        Arc::new(types::WorkspaceTypes(context.clone())),
        Arc::new(types::WorkspaceTypeExists(context.clone())),
        Arc::new(logicalcluster::LogicalCluster(context.clone())),
        Arc::new(export::ApiExport),
        Arc::new(binding::ApiBinding(context.clone())),
        Arc::new(finalizer::Finalizer {
            plugin: "apis.kcp.io/APIBindingDeletionFinalizer",
            group: group::APIS,
            resource: "apibindings",
            finalizer: names::API_BINDING_FINALIZER,
        }),
        Arc::new(overhanging::OverhangingFields),
        Arc::new(orphaned::OrphanedResources(context.clone())),
        Arc::new(endpointslice::ApiExportEndpointSlice(context.clone())),
        Arc::new(reserved::CrdAnnotations),
        Arc::new(reserved::CrdGroups),
        Arc::new(reserved::Names),
        Arc::new(reserved::BoundResources(context.resolver.clone())),
        Arc::new(reserved::RoleNames(context.rbac.clone())),
        Arc::new(claims::PermissionClaims(context.consumers.clone())),
        Arc::new(path::PathAnnotation(context.paths.clone())),
        Arc::new(objectcount::ObjectCountLimit(context.clone())),
        Arc::new(sizes::SizeLimit(context.clone())),
        Arc::new(unimplemented::UnimplementedFeatures),
        // This must be the last mutating plugin, so that it sees all other changes.
        Arc::new(trusted::TrustedMetadata),
    ]
}

#[cfg(test)]
mod tests;
