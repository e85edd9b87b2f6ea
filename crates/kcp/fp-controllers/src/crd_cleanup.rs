//! Deletes bound CRDs that no binding has used for 30 minutes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_informer::ObjectKey;
use fp_kcp::names::{group, system};
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;

use crate::context::{ControllerContext, cluster_scoped, gvr};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-crdcleanup",
    routes: &[Route {
        group: group::APIEXTENSIONS,
        resource: "customresourcedefinitions",
        keys: Keys::Own,
    }],
    watch: None,
    build: |context| Arc::new(Cleanup { context, unused_since: Mutex::default() }),
};

/// How long a bound CRD must have been unused before it is deleted.
const UNUSED_MIN: Duration = Duration::from_secs(30 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

struct Cleanup {
    context: Arc<ControllerContext>,
    /// When each CRD was first seen unused. A new leader starts counting again.
    unused_since: Mutex<HashMap<Arc<str>, Instant>>,
}

#[async_trait]
impl Reconciler for Cleanup {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        1
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.context;
        if object_key.cluster != ClusterName::system(system::BOUND_CRDS) {
            return Ok(Next::Done);
        }
        let table = context.builtin_table(group::APIEXTENSIONS, "customresourcedefinitions");
        let name = &object_key.name;
        let unused_since = self.unused_since.lock().remove(name);
        let Some(entry) = table.get(object_key) else { return Ok(Next::Done) };
        if !context.resolver.is_bound_crd_used(name) {
            let since = unused_since.unwrap_or_else(Instant::now);
            self.unused_since.lock().insert(name.clone(), since);
            if since.elapsed() >= UNUSED_MIN {
                context
                    .delete(
                        &cluster_scoped(&object_key.cluster, gvr::crds()),
                        name,
                        entry.metadata().uid(),
                    )
                    .await?;
            }
        }
        Ok(Next::After(CHECK_INTERVAL))
    }
}
