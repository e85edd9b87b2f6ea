//! Deletes the content of a terminating workspace, then removes the finalizer from its
//! LogicalCluster.

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::{Change, ChangeKind, Entry, ObjectKey, TableId};
use fp_kcp::api::Phase;
use fp_kcp::names::{self, group};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_runtime::{Error, Next, Reconciler};
use fp_schema::ResourceInfo;
use futures_util::future::join_all;

use crate::content::{self, RemainingContent};
use crate::context::{ControllerContext, cluster_scoped, gvr, key};
use crate::routes::{Controller, Keys, Route, key_if_deleting};
use crate::{api_binding_deletion, namespace};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-logicalcluster-deletion",
    routes: &[Route {
        group: group::CORE,
        resource: "logicalclusters",
        keys: Keys::Change(key_if_deleting),
    }],
    watch: Some(on_content_deleted),
    build: |context| Arc::new(Deletion(context)),
};

/// Requeues a terminating workspace when one of its objects is removed.
fn on_content_deleted(context: &ControllerContext, _: &TableId, change: &Change) -> Vec<ObjectKey> {
    let cluster = &change.entry.key.cluster;
    if change.kind != ChangeKind::Deleted || !context.paths.is_being_emptied(cluster) {
        return Vec::new();
    }
    vec![key(cluster, names::LOGICAL_CLUSTER)]
}

struct Deletion(Arc<ControllerContext>);

/// The number of namespaces or bindings that are deleted concurrently.
const CONCURRENT_DELETES: usize = 8;
/// The maximum number of namespaces or bindings to delete in one reconcile. Shutdown waits for
/// running reconciles.
const DELETES_MAX: usize = 64 * CONCURRENT_DELETES;

/// Returns the stage in which a resource is deleted. Bindings come after the resources that they
/// provide. ClusterRoles and their bindings come last, so that users can still remove finalizers.
/// Returns `None` for the LogicalCluster, which is not deleted here.
fn stage(info: &ResourceInfo) -> Option<usize> {
    match (&*info.gr.group, &*info.gr.resource) {
        (group::CORE, "logicalclusters") => None,
        (group::APIS, "apibindings") => Some(1),
        (group::RBAC, "clusterroles" | "clusterrolebindings") => Some(2),
        _ => Some(0),
    }
}

impl Deletion {
    /// Deletes the content of a cluster, stage by stage. Returns what remains in the first stage
    /// that could not be completed.
    async fn delete_content(&self, cluster: &ClusterName) -> Result<RemainingContent, Status> {
        let served = self.0.served_resources(cluster);
        let mut remaining = RemainingContent::default();
        // A provider needs its binding to remove its finalizers from claimed ClusterRoles.
        let has_rbac_claims = !self
            .0
            .consumers
            .claims(cluster, |claim| &*claim.table.gr.group == group::RBAC)
            .is_empty();
        for current_stage in if has_rbac_claims { [0, 2, 1] } else { [0, 1, 2] } {
            let in_stage = |info: &&Arc<ResourceInfo>| {
                !info.namespaced() && stage(info) == Some(current_stage)
            };
            for info in served.iter().filter(in_stage) {
                remaining.merge(self.delete(cluster, info).await?);
            }
            if !remaining.is_empty() {
                break;
            }
        }
        Ok(remaining)
    }

    async fn delete(
        &self,
        cluster: &ClusterName,
        info: &Arc<ResourceInfo>,
    ) -> Result<RemainingContent, Status> {
        let context = &self.0;
        let is_namespace = match (&*info.gr.group, &*info.gr.resource) {
            ("", "namespaces") => true,
            (group::APIS, "apibindings") => false,
            _ => return content::delete_all(context, info, cluster, None).await,
        };
        let mut remaining = RemainingContent::default();
        let entries = context.in_cluster(&context.table_of(info), cluster);
        let (to_delete, later) = entries.split_at(entries.len().min(DELETES_MAX));
        later.iter().for_each(|entry| remaining.add(info, entry));
        for batch in to_delete.chunks(CONCURRENT_DELETES) {
            let deletes = batch.iter().map(|entry| async move {
                match is_namespace {
                    true => delete_namespace(context, info, entry).await,
                    false => delete_binding(context, info, entry).await,
                }
            });
            for (entry, released) in batch.iter().zip(join_all(deletes).await) {
                match released {
                    Ok(released) => remaining.merge(released),
                    Err(error) => remaining.add_failure(info, entry, error),
                }
            }
            remaining.has_deleted = true;
        }
        Ok(remaining)
    }
}

/// Deletes a namespace and its content.
async fn delete_namespace(
    context: &ControllerContext,
    info: &ResourceInfo,
    entry: &Entry,
) -> Result<RemainingContent, Status> {
    let cluster = &entry.key.cluster;
    let target = namespace::plan::target(cluster);
    let Some(namespace) = content::delete_one(context, &target, entry).await? else {
        return Ok(RemainingContent::default());
    };
    let mut remaining = namespace::delete_content(context, cluster, &namespace).await?;
    if !remaining.is_empty() || namespace::plan::has_other_finalizers(&namespace) {
        remaining.add(info, entry);
    }
    Ok(remaining)
}

/// Deletes a binding. The objects of its resources must already be deleted.
async fn delete_binding(
    context: &ControllerContext,
    info: &ResourceInfo,
    entry: &Entry,
) -> Result<RemainingContent, Status> {
    let mut remaining = RemainingContent::default();
    let target = cluster_scoped(&entry.key.cluster, gvr::api_bindings());
    if let Some(binding) = content::delete_one(context, &target, entry).await? {
        let released = api_binding_deletion::without_finalizer(&binding);
        if !released.finalizers().is_empty() {
            remaining.add(info, entry);
        }
        if released != binding {
            context.update(&target, released).await?;
        }
    }
    Ok(remaining)
}

#[async_trait]
impl Reconciler for Deletion {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        10
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(object) = context.logical_cluster(&object_key.cluster) else {
            return Ok(Next::Done);
        };
        if !plan::should_delete_content(&object) {
            return Ok(Next::Done);
        }
        // Never delete the content of the server's own clusters.
        if object_key.cluster == ClusterName::root() {
            return Ok(Next::Done);
        }
        if object_key.cluster.is_system() {
            let mut released = object.clone();
            released.remove_at(&["metadata", "finalizers"]);
            context.update(&plan::target(&object_key.cluster), released).await?;
            return Ok(Next::Done);
        }
        // Wait for the phase that makes the other controllers ignore this workspace.
        if Phase::of(&object) != Phase::Deleting {
            return Ok(Next::Done);
        }
        let remaining = self.delete_content(&object_key.cluster).await?;
        let target = plan::target(&object_key.cluster);
        if !remaining.is_empty() {
            let now = time::now();
            let updated = remaining
                .is_overdue(&now)
                .then(|| plan::with_remaining_condition(&object, &remaining, &now))
                .flatten();
            if let Some(updated) = updated {
                context.update_status(&target, updated).await?;
            }
            remaining.check()?;
            return Ok(Next::Later);
        }
        // Check again for objects created in the meantime. Once there are none, purge the objects
        // that are unreadable or whose namespace or definition no longer exists.
        if remaining.has_deleted
            || context.client.purge(&object_key.cluster, &target.gvr.gr()).await? > 0
        {
            return Ok(Next::Later);
        }
        let mut emptied = object.clone();
        emptied.remove_finalizer(names::LOGICAL_CLUSTER_DELETION_FINALIZER);
        context.update(&target, emptied).await?;
        Ok(Next::Done)
    }
}
