//! CRDs: their names accepted and established, their resource locked in the workspace, their
//! objects deleted with them (apiextensions' naming, establishing and finalizing controllers).

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_runtime::{Error, Next, Reconciler};
use fp_schema::crd::names::Taken;
use fp_schema::{Origin, ResourceInfo};

use crate::routes::{Controller, Keys, Route};
use crate::world::{World, cluster_scoped, gvr, key};
use crate::{action, builtin_names, content};
use plan::Snapshot;

pub const CONTROLLER: Controller = Controller {
    name: "crd-controller",
    routes: &[
        Route {
            group: group::APIEXTENSIONS,
            resource: "customresourcedefinitions",
            keys: Keys::Lookup(of_group),
        },
        Route { group: group::APIS, resource: "apibindings", keys: Keys::Lookup(of_same_cluster) },
    ],
    watch: None,
    make: |world| Arc::new(Crds(world)),
};

/// The CRDs of a cluster that may have waited for the names of a bound API.
fn of_same_cluster(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    let next = world.tiers.next_for_names(&at.cluster, None);
    next.iter().map(|name| key(&at.cluster, name)).collect()
}

/// The CRD itself, and those that may have waited for its names.
fn of_group(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    let next = world.tiers.next_for_names(&at.cluster, Some(at));
    let others = next.iter().filter(|name| **name != at.name);
    std::iter::once(at.clone()).chain(others.map(|name| key(&at.cluster, name))).collect()
}

struct Crds(Arc<World>);

impl Crds {
    /// Deletes the objects of a CRD that is being deleted. True when none is left.
    async fn empty(&self, at: &ObjectKey) -> Result<bool, Error> {
        let is_its = |o: &Origin| matches!(o, Origin::Crd { name, .. } if **name == *at.name);
        for info in self.0.served(&at.cluster).iter().filter(|i| is_its(&i.origin)) {
            if !content::delete_all(&self.0, info, &at.cluster, None).await?.check()?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[async_trait]
impl Reconciler for Crds {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        let table = world.builtin(group::APIEXTENSIONS, "customresourcedefinitions");
        let Some(entry) = table.get(at) else { return Ok(Next::Done) };
        let crd = entry.object();
        let target = cluster_scoped(&at.cluster, gvr::crds());
        if entry.deleting && plan::has_finalizer(&crd) {
            if let Some(told) = plan::terminating(&crd, &time::now()) {
                world.update_status(&target, told).await?;
                return Ok(Next::After(content::RETRY / 20));
            }
            if !self.empty(at).await? {
                return Ok(Next::After(content::RETRY / 4));
            }
            world.update(&target, plan::without_finalizer(&crd)).await?;
            return Ok(Next::Done);
        }
        let logical_cluster = world.logical_cluster(&at.cluster);
        let plan = plan::plan(&Snapshot {
            crd: &crd,
            cluster: &at.cluster,
            taken: &taken(world, at, &crd),
            logical_cluster: logical_cluster.as_ref(),
            now: &time::now(),
        });
        Ok(action::run(world, plan).await?)
    }
}

/// The names of its group that a CRD cannot have: those of other CRDs, of built-in resources, and
/// of what bindings bring.
fn taken(world: &World, at: &ObjectKey, crd: &Object) -> Taken {
    let group = crd.text(&["spec", "group"]).unwrap_or("");
    let served = world.served(&at.cluster);
    let is_bound = |info: &&Arc<ResourceInfo>| {
        matches!(info.origin, Origin::Bound { .. }) && *info.gr.group == *group
    };
    let bound: Vec<_> =
        served.iter().filter(is_bound).map(|info| builtin_names::definition(info)).collect();
    let others = builtin_names::definitions().iter().chain(&bound);
    let mut taken = Taken::of(group, others.map(|definition| &**definition));
    if let Some(asked) = crd.at(&["spec", "names"]).and_then(Value::as_object) {
        taken.extend(world.tiers.names_taken(at, asked));
    }
    taken
}
