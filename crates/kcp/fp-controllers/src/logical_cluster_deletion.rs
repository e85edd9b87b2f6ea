//! Empties a workspace that is being deleted, then lets its LogicalCluster go.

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

use crate::content::{self, Remaining};
use crate::routes::{Controller, Keys, Route, deleting};
use crate::world::{World, cluster_scoped, gvr, key};
use crate::{api_binding_deletion, namespace};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-logicalcluster-deletion",
    routes: &[Route {
        group: group::CORE,
        resource: "logicalclusters",
        keys: Keys::Change(deleting),
    }],
    watch: Some(emptied),
    make: |world| Arc::new(Deletion(world)),
};

/// An object was removed from a workspace that is being deleted.
fn emptied(world: &World, _: &TableId, change: &Change) -> Vec<ObjectKey> {
    let cluster = &change.entry.key.cluster;
    if change.kind != ChangeKind::Deleted || !world.paths.is_being_emptied(cluster) {
        return Vec::new();
    }
    vec![key(cluster, names::LOGICAL_CLUSTER)]
}

struct Deletion(Arc<World>);

/// How many namespaces or bindings are deleted at the same time.
const RELEASED_AT_ONCE: usize = 8;
/// How many of them one pass deletes. Shutdown waits for running passes.
const RELEASES_MAX: usize = 64 * RELEASED_AT_ONCE;

/// The order of deletion. Bindings come after the resources that they provide. Roles come last, so
/// that users can still remove finalizers. `None` is the LogicalCluster, which stays.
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
    async fn empty(&self, cluster: &ClusterName) -> Result<Remaining, Status> {
        let served = self.0.served(cluster);
        let mut left = Remaining::default();
        for now in 0..=2 {
            let is_due = |info: &&Arc<ResourceInfo>| !info.namespaced() && stage(info) == Some(now);
            for info in served.iter().filter(is_due) {
                left.merge(self.delete(cluster, info).await?);
            }
            if !left.is_empty() {
                break;
            }
        }
        Ok(left)
    }

    async fn delete(
        &self,
        cluster: &ClusterName,
        info: &Arc<ResourceInfo>,
    ) -> Result<Remaining, Status> {
        let world = &self.0;
        let is_namespace = match (&*info.gr.group, &*info.gr.resource) {
            ("", "namespaces") => true,
            (group::APIS, "apibindings") => false,
            _ => return content::delete_all(world, info, cluster, None).await,
        };
        let mut left = Remaining::default();
        let entries = world.in_cluster(&world.table_of(info), cluster);
        let (due, later) = entries.split_at(entries.len().min(RELEASES_MAX));
        later.iter().for_each(|entry| left.add(info, entry));
        for some in due.chunks(RELEASED_AT_ONCE) {
            let releases = some.iter().map(|entry| async move {
                match is_namespace {
                    true => release_namespace(world, info, entry).await,
                    false => release_binding(world, info, entry).await,
                }
            });
            for (entry, released) in some.iter().zip(join_all(releases).await) {
                match released {
                    Ok(released) => left.merge(released),
                    Err(refused) => left.refuse(info, entry, refused),
                }
            }
            left.has_deleted = true;
        }
        Ok(left)
    }
}

/// Deletes a namespace and what is in it.
async fn release_namespace(
    world: &World,
    info: &ResourceInfo,
    entry: &Entry,
) -> Result<Remaining, Status> {
    let cluster = &entry.key.cluster;
    let target = namespace::plan::target(cluster);
    let Some(namespace) = content::delete_one(world, &target, entry).await? else {
        return Ok(Remaining::default());
    };
    let mut left = namespace::empty(world, cluster, &namespace).await?;
    if !left.is_empty() || namespace::plan::is_held(&namespace) {
        left.add(info, entry);
    }
    Ok(left)
}

/// Deletes a binding, when what it brought is gone.
async fn release_binding(
    world: &World,
    info: &ResourceInfo,
    entry: &Entry,
) -> Result<Remaining, Status> {
    let mut left = Remaining::default();
    let target = cluster_scoped(&entry.key.cluster, gvr::api_bindings());
    if let Some(binding) = content::delete_one(world, &target, entry).await? {
        let released = api_binding_deletion::without_finalizer(&binding);
        if !released.finalizers().is_empty() {
            left.add(info, entry);
        }
        if released != binding {
            world.update(&target, released).await?;
        }
    }
    Ok(left)
}

#[async_trait]
impl Reconciler for Deletion {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        10
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        let Some(object) = world.logical_cluster(&at.cluster) else { return Ok(Next::Done) };
        if !plan::is_due(&object) {
            return Ok(Next::Done);
        }
        // Never delete the content of the server's own clusters.
        if at.cluster == ClusterName::root() {
            return Ok(Next::Done);
        }
        if at.cluster.is_system() {
            let mut released = object.clone();
            released.remove_at(&["metadata", "finalizers"]);
            world.update(&plan::target(&at.cluster), released).await?;
            return Ok(Next::Done);
        }
        // Wait for the phase that makes the other controllers ignore this workspace.
        if Phase::of(&object) != Phase::Deleting {
            return Ok(Next::Done);
        }
        let left = self.empty(&at.cluster).await?;
        let target = plan::target(&at.cluster);
        if !left.is_empty() {
            let now = time::now();
            let told = left.waits_long(&now).then(|| plan::tell(&object, &left, &now)).flatten();
            if let Some(told) = told {
                world.update_status(&target, told).await?;
            }
            left.check()?;
            return Ok(Next::Later);
        }
        // Look again for objects created meanwhile. Once there are none, purge those that cannot be
        // read or whose namespace or definition is gone.
        if left.has_deleted || world.client.purge(&at.cluster, &target.gvr.gr()).await? > 0 {
            return Ok(Next::Later);
        }
        let mut emptied = object.clone();
        emptied.remove_finalizer(names::LOGICAL_CLUSTER_DELETION_FINALIZER);
        world.update(&target, emptied).await?;
        Ok(Next::Done)
    }
}
