//! Empties a namespace that is being deleted, then lets it go (kube's namespace controller).

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::{Change, ChangeKind, ObjectKey, TableId};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_runtime::{Error, Next, Reconciler};

use crate::content::{self, Remaining};
use crate::routes::{Controller, Keys, Route, deleting};
use crate::world::{World, key};

pub const CONTROLLER: Controller = Controller {
    name: "kube-namespace-controller",
    routes: &[Route { group: "", resource: "namespaces", keys: Keys::Change(deleting) }],
    watch: Some(emptied),
    make: |world| Arc::new(Namespaces(world)),
};

/// An object was removed from a namespace that is being deleted.
fn emptied(world: &World, _: &TableId, change: &Change) -> Vec<ObjectKey> {
    let ObjectKey { cluster, namespace, .. } = &change.entry.key;
    if change.kind != ChangeKind::Deleted || namespace.is_empty() {
        return Vec::new();
    }
    let at = key(cluster, namespace);
    let found = world.builtin("", "namespaces").get(&at).filter(|found| found.deleting);
    found.map(|_| at).into_iter().collect()
}

/// Deletes what is in a namespace that is being deleted, then removes our finalizer. Returns what
/// is left.
pub async fn empty(
    world: &World,
    cluster: &ClusterName,
    namespace: &Object,
) -> Result<Remaining, Status> {
    let mut left = Remaining::default();
    for info in world.served(cluster).iter().filter(|info| info.namespaced()) {
        left.merge(content::delete_all(world, info, cluster, Some(namespace.name())).await?);
    }
    if let Some(told) = plan::conditions(namespace, &left, &time::now()) {
        world.update_status(&plan::target(cluster), told).await?;
    } else if left.is_empty() {
        world.finalize_namespace(cluster, plan::without_finalizer(namespace)).await?;
    }
    Ok(left)
}

struct Namespaces(Arc<World>);

#[async_trait]
impl Reconciler for Namespaces {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        let Some(entry) = world.builtin("", "namespaces").get(at) else { return Ok(Next::Done) };
        // The workspace's own deletion also deletes its namespaces.
        if !entry.deleting || world.paths.is_being_emptied(&at.cluster) {
            return Ok(Next::Done);
        }
        let left = empty(world, &at.cluster, &entry.object()).await?.check()?;
        Ok(if left.is_empty() { Next::Done } else { Next::Later })
    }
}
