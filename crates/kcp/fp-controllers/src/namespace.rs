//! Deletes the content of a terminating namespace, then finalizes it (Kubernetes' namespace
//! controller).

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

use crate::content::{self, RemainingContent};
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route, key_if_deleting};

pub const CONTROLLER: Controller = Controller {
    name: "kube-namespace-controller",
    routes: &[Route { group: "", resource: "namespaces", keys: Keys::Change(key_if_deleting) }],
    watch: Some(on_content_deleted),
    build: |context| Arc::new(Namespaces(context)),
};

/// Requeues a terminating namespace when one of its objects is removed.
fn on_content_deleted(context: &ControllerContext, _: &TableId, change: &Change) -> Vec<ObjectKey> {
    let ObjectKey { cluster, namespace, .. } = &change.entry.key;
    if change.kind != ChangeKind::Deleted || namespace.is_empty() {
        return Vec::new();
    }
    let object_key = key(cluster, namespace);
    let found =
        context.builtin_table("", "namespaces").get(&object_key).filter(|found| found.deleting);
    found.map(|_| object_key).into_iter().collect()
}

/// Deletes the content of a terminating namespace, and removes our finalizer once it is empty.
/// Returns the remaining content.
pub async fn delete_content(
    context: &ControllerContext,
    cluster: &ClusterName,
    namespace: &Object,
) -> Result<RemainingContent, Status> {
    let mut remaining = RemainingContent::default();
    for info in context.served_resources(cluster).iter().filter(|info| info.namespaced()) {
        remaining.merge(content::delete_all(context, info, cluster, Some(namespace.name())).await?);
    }
    if let Some(updated) = plan::with_remaining_conditions(namespace, &remaining, &time::now()) {
        context.update_status(&plan::target(cluster), updated).await?;
    } else if remaining.is_empty() {
        context.finalize_namespace(cluster, plan::without_finalizer(namespace)).await?;
    }
    Ok(remaining)
}

struct Namespaces(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for Namespaces {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(entry) = context.builtin_table("", "namespaces").get(object_key) else {
            return Ok(Next::Done);
        };
        // The namespaces of a terminating workspace are handled by the workspace deletion
        // controller.
        if !entry.deleting || context.paths.is_being_emptied(&object_key.cluster) {
            return Ok(Next::Done);
        }
        let remaining =
            delete_content(context, &object_key.cluster, &entry.object()).await?.check()?;
        Ok(if remaining.is_empty() { Next::Done } else { Next::Later })
    }
}
