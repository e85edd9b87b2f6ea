//! The CRD controller. Accepts a CRD's names, establishes it and locks its resource in the
//! workspace. When the CRD is deleted, deletes its objects. Corresponds to the naming, establishing
//! and finalizing controllers in apiextensions.

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_runtime::{Error, Next, Reconciler};
use fp_schema::crd::names::TakenNames;
use fp_schema::{Origin, ResourceInfo};

use crate::context::{ControllerContext, cluster_scoped, gvr, key};
use crate::routes::{Controller, Keys, Route};
use crate::{action, builtin_names, content};
use plan::CrdSnapshot;

pub const CONTROLLER: Controller = Controller {
    name: "crd-controller",
    routes: &[
        Route {
            group: group::APIEXTENSIONS,
            resource: "customresourcedefinitions",
            keys: Keys::Lookup(keys_for_crd),
        },
        Route {
            group: group::APIS,
            resource: "apibindings",
            keys: Keys::Lookup(keys_in_same_cluster),
        },
    ],
    watch: None,
    build: |context| Arc::new(Crds(context)),
};

/// Finds the CRDs in a cluster that may have been waiting for a bound API to release its names.
fn keys_in_same_cluster(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    let next = context.resolver.crds_waiting_for_free_names(&object_key.cluster, None);
    next.iter().map(|name| key(&object_key.cluster, name)).collect()
}

/// Returns the CRD itself and the CRDs that may have been waiting for its names.
fn keys_for_crd(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    let next = context.resolver.crds_waiting_for_free_names(&object_key.cluster, Some(object_key));
    let others = next.iter().filter(|name| **name != object_key.name);
    std::iter::once(object_key.clone())
        .chain(others.map(|name| key(&object_key.cluster, name)))
        .collect()
}

struct Crds(Arc<ControllerContext>);

impl Crds {
    /// Deletes the objects of a terminating CRD. Returns `true` if none remain.
    async fn delete_objects(&self, object_key: &ObjectKey) -> Result<bool, Error> {
        let is_from_crd =
            |o: &Origin| matches!(o, Origin::Crd { name, .. } if **name == *object_key.name);
        for info in
            self.0.served_resources(&object_key.cluster).iter().filter(|i| is_from_crd(&i.origin))
        {
            if !content::delete_all(&self.0, info, &object_key.cluster, None)
                .await?
                .check()?
                .is_empty()
            {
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

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let table = context.builtin_table(group::APIEXTENSIONS, "customresourcedefinitions");
        let Some(entry) = table.get(object_key) else { return Ok(Next::Done) };
        let crd = entry.object();
        let target = cluster_scoped(&object_key.cluster, gvr::crds());
        if entry.deleting && plan::has_finalizer(&crd) {
            if let Some(updated) = plan::with_terminating_condition(&crd, &time::now()) {
                context.update_status(&target, updated).await?;
                return Ok(Next::After(content::RETRY_DELAY / 20));
            }
            if !self.delete_objects(object_key).await? {
                return Ok(Next::After(content::RETRY_DELAY / 4));
            }
            context.update(&target, plan::without_finalizer(&crd)).await?;
            return Ok(Next::Done);
        }
        let logical_cluster = context.logical_cluster(&object_key.cluster);
        let plan = plan::plan(&CrdSnapshot {
            crd: &crd,
            cluster: &object_key.cluster,
            taken: &taken_names(context, object_key, &crd),
            logical_cluster: logical_cluster.as_ref(),
            now: &time::now(),
        });
        Ok(action::run(context, plan).await?)
    }
}

/// Returns the names in a CRD's group that are taken by other CRDs, built-in resources or bound
/// resources.
fn taken_names(context: &ControllerContext, object_key: &ObjectKey, crd: &Object) -> TakenNames {
    let group = crd.text(&["spec", "group"]).unwrap_or("");
    let served = context.served_resources(&object_key.cluster);
    let is_bound = |info: &&Arc<ResourceInfo>| {
        matches!(info.origin, Origin::Bound { .. }) && *info.gr.group == *group
    };
    let bound: Vec<_> =
        served.iter().filter(is_bound).map(|info| builtin_names::definition(info)).collect();
    let others = builtin_names::definitions().iter().chain(&bound);
    let mut taken = TakenNames::in_group(group, others.map(|definition| &**definition));
    if let Some(requested) = crd.at(&["spec", "names"]).and_then(Value::as_object) {
        taken.extend(context.resolver.names_taken(object_key, requested));
    }
    taken
}
