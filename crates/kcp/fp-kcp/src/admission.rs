//! kcp's admission plugins, in kcp's order.
//!
//! What they look up comes from the indexes of this crate; permissions are asked of the authorizer
//! in the cluster concerned, as a deep review. Messages are kcp's.

mod binding;
pub mod counts;
mod endpointslice;
mod errors;
mod export;
mod finalizer;
mod logicalcluster;
pub mod objectcount;
mod path;
mod readers;
mod reserved;
mod schema;
mod shard;
pub mod sizes;
mod trusted;
mod types;
mod workspace;

use std::sync::Arc;

use fp_admission::Plugin;
use fp_admission::namespace::NamespaceLifecycle;
use fp_object::meta::Meta;

pub use self::readers::{Readers, TypeLookup};
use crate::names::{self, group};

/// kcp's plugins, in order.
pub fn plugins(readers: &Readers) -> Vec<Arc<dyn Plugin>> {
    let clusters = readers.clusters.clone();
    vec![
        Arc::new(NamespaceLifecycle {
            read: readers.namespace.clone(),
            cluster_ends: Box::new(move |cluster| {
                clusters.get(cluster).is_some_and(|f| f.deleting)
            }),
        }),
        Arc::new(schema::ApiResourceSchema(readers.pool.clone())),
        Arc::new(workspace::Workspace(readers.clone())),
        Arc::new(finalizer::Finalizer {
            plugin: "tenancy.kcp.io/LogicalClusterDeletionFinalizer",
            group: group::CORE,
            resource: "logicalclusters",
            finalizer: names::LOGICAL_CLUSTER_DELETION_FINALIZER,
        }),
        Arc::new(shard::Shard),
        Arc::new(types::WorkspaceTypes(readers.clone())),
        Arc::new(types::WorkspaceTypeExists(readers.clone())),
        Arc::new(logicalcluster::LogicalCluster(readers.clone())),
        Arc::new(export::ApiExport),
        Arc::new(binding::ApiBinding(readers.clone())),
        Arc::new(finalizer::Finalizer {
            plugin: "apis.kcp.io/APIBindingDeletionFinalizer",
            group: group::APIS,
            resource: "apibindings",
            finalizer: names::API_BINDING_FINALIZER,
        }),
        Arc::new(endpointslice::ApiExportEndpointSlice(readers.clone())),
        Arc::new(reserved::CrdAnnotations),
        Arc::new(reserved::CrdGroups),
        Arc::new(reserved::Names),
        Arc::new(reserved::BoundResources(readers.tiers.clone())),
        Arc::new(reserved::RoleNames(readers.rbac.clone())),
        Arc::new(path::PathAnnotation(readers.paths.clone())),
        Arc::new(objectcount::ObjectCountLimit(readers.clone())),
        Arc::new(sizes::SizeLimit(readers.clone())),
        // The last of those that change objects, so that it sees what all others have done.
        Arc::new(trusted::Trusted),
    ]
}

#[cfg(test)]
mod tests;
