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
    unused_since: Mutex<UnusedSince>,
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
        let entry = table.get(object_key);
        let is_unused = entry.is_some() && !context.resolver.is_bound_crd_used(name);
        let has_expired = self.unused_since.lock().observe(name, is_unused, Instant::now());
        let Some(entry) = entry else { return Ok(Next::Done) };
        if has_expired {
            context
                .delete(
                    &cluster_scoped(&object_key.cluster, gvr::crds()),
                    name,
                    entry.metadata().uid(),
                )
                .await?;
        }
        Ok(Next::After(CHECK_INTERVAL))
    }
}

/// When each CRD was first seen unused. A new leader starts counting again.
#[derive(Default)]
struct UnusedSince(HashMap<Arc<str>, Instant>);

impl UnusedSince {
    /// Returns whether the CRD has been unused for long enough.
    fn observe(&mut self, name: &Arc<str>, is_unused: bool, now: Instant) -> bool {
        if !is_unused {
            self.0.remove(name);
            return false;
        }
        now - *self.0.entry(name.clone()).or_insert(now) >= UNUSED_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn use_restarts_the_wait() {
        let (mut unused, start) = (UnusedSince::default(), Instant::now());
        let mut at = |minute: u32, is_unused| {
            unused.observe(&"crd".into(), is_unused, start + CHECK_INTERVAL * minute)
        };
        assert!(!at(0, true) && !at(29, false) && !at(31, true) && !at(60, true));
        assert!(at(61, true));
    }
}
