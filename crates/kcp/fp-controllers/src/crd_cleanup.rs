//! Deletes bound CRDs that are at least 30 minutes old and no longer used by any binding.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_kcp::api::{self, ApiBindingStatus};
use fp_kcp::names::{group, system};
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use crate::context::{ControllerContext, cluster_scoped, gvr, timestamp_secs, unix_secs};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-crdcleanup",
    routes: &[Route {
        group: group::APIEXTENSIONS,
        resource: "customresourcedefinitions",
        keys: Keys::Own,
    }],
    watch: None,
    build: |context| Arc::new(Cleanup(context)),
};

/// The minimum age at which a bound CRD is deleted, and the interval between checks.
const AGE_MIN: Duration = Duration::from_secs(30 * 60);

struct Cleanup(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for Cleanup {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        1
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        if object_key.cluster != ClusterName::system(system::BOUND_CRDS) {
            return Ok(Next::Done);
        }
        let table = context.builtin_table(group::APIEXTENSIONS, "customresourcedefinitions");
        let Some(entry) = table.get(object_key) else { return Ok(Next::Done) };
        let crd = entry.object();
        let age = unix_secs(&time::now()) - timestamp_secs(&crd, "creationTimestamp");
        let is_used = || {
            let bindings =
                context.in_all_clusters(&context.system_table(group::APIS, "apibindings"));
            bindings.iter().filter(|b| b.json_contains(&object_key.name)).any(|b| {
                let status: ApiBindingStatus = api::parse_field(&b.object(), "status");
                status.bound_resources.iter().any(|r| *r.schema.uid == *object_key.name)
            })
        };
        if age >= AGE_MIN.as_secs() as i64 && !is_used() {
            context
                .delete(
                    &cluster_scoped(&object_key.cluster, gvr::crds()),
                    &object_key.name,
                    crd.uid(),
                )
                .await?;
            return Ok(Next::Done);
        }
        Ok(Next::After(AGE_MIN))
    }
}
