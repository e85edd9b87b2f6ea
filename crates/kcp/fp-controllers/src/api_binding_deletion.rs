//! Deletes the objects of a terminating APIBinding's resources, then removes its finalizer.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_kcp::api::{self, ApiBindingStatus};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{self, condition, group};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use crate::content::{self, RemainingContent};
use crate::context::{ControllerContext, cluster_scoped, gvr, key};
use crate::routes::{Controller, Keys, Route, key_if_deleting};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apibindingdeletion",
    routes: &[Route {
        group: group::APIS,
        resource: "apibindings",
        keys: Keys::Change(key_if_deleting),
    }],
    watch: None,
    build: |context| Arc::new(Deletion(context)),
};

struct Deletion(Arc<ControllerContext>);

/// Group, resource, schema UID and identity. Two bindings with the same value serve the same
/// objects.
type BoundResourceId = (String, String, String, String);

fn bound_resources(binding: &Object) -> BTreeSet<BoundResourceId> {
    let status: ApiBindingStatus = api::parse_field(binding, "status");
    let to_id = |b: api::BoundResource| (b.group, b.resource, b.schema.uid, b.schema.identity_hash);
    status.bound_resources.into_iter().map(to_id).collect()
}

impl Deletion {
    /// Returns the resources that only this binding provides. Other bindings in the cluster adopt
    /// the rest.
    fn resources_to_delete(
        &self,
        object_key: &ObjectKey,
        binding: &Object,
    ) -> BTreeSet<BoundResourceId> {
        let mut to_delete = bound_resources(binding);
        for other in
            self.0.in_cluster(&self.0.system_table(group::APIS, "apibindings"), &object_key.cluster)
        {
            if other.key != *object_key && !other.deleting {
                let adopted = self.adoptable_resources(&object_key.cluster, &other.object());
                to_delete.retain(|b| !adopted.contains(b));
            }
        }
        to_delete
    }

    /// Returns the resources that a binding has bound or could bind from its export. The latter
    /// count because a successor cannot bind them while the terminating binding holds their locks.
    fn adoptable_resources(
        &self,
        cluster: &ClusterName,
        binding: &Object,
    ) -> BTreeSet<BoundResourceId> {
        let mut all = bound_resources(binding);
        let Some((provider, export)) = self.0.bound_export(cluster, binding) else { return all };
        let identity = export.text(&["status", "identityHash"]).unwrap_or("");
        let schemas = self.0.system_table(group::APIS, "apiresourceschemas");
        let export: api::ApiExportSpec = api::parse_field(&export, "spec");
        all.extend(export.resources.into_iter().filter_map(|r| {
            let schema = schemas.get(&key(&provider, &r.schema))?;
            Some((r.group, r.name, schema.object().uid().to_owned(), identity.to_owned()))
        }));
        all
    }

    async fn delete_objects(
        &self,
        object_key: &ObjectKey,
        to_delete: &BTreeSet<BoundResourceId>,
    ) -> Result<RemainingContent, Error> {
        let mut remaining = RemainingContent::default();
        for info in self.0.served_resources(&object_key.cluster) {
            let fp_base::Segment::Identity(identity) = &info.segment else { continue };
            let matches_resource = |b: &&BoundResourceId| {
                b.0 == *info.gr.group && b.1 == *info.gr.resource && b.3 == identity.as_str()
            };
            if to_delete.iter().any(|b| matches_resource(&b)) {
                remaining
                    .merge(content::delete_all(&self.0, &info, &object_key.cluster, None).await?);
            }
        }
        Ok(remaining)
    }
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
        let Some(entry) = context.system_table(group::APIS, "apibindings").get(object_key) else {
            return Ok(Next::Done);
        };
        let binding = entry.object();
        if !entry.deleting || !binding.finalizers().contains(&names::API_BINDING_FINALIZER) {
            return Ok(Next::Done);
        }
        // The workspace deletion controller deletes the bindings in this case.
        if context.paths.is_being_emptied(&object_key.cluster) {
            return Ok(Next::Done);
        }
        let remaining = self
            .delete_objects(object_key, &self.resources_to_delete(object_key, &binding))
            .await?;
        let target = cluster_scoped(&object_key.cluster, gvr::api_bindings());
        if remaining.is_empty() {
            context.update(&target, without_finalizer(&binding)).await?;
            return Ok(Next::Done);
        }
        if let Some(updated) = with_remaining_condition(&binding, &remaining, &time::now()) {
            context.update_status(&target, updated).await?;
        }
        remaining.check()?;
        Ok(Next::After(content::RETRY_DELAY / 4))
    }
}

/// Returns the binding with a condition describing the remaining objects, or `None` if nothing
/// changed.
fn with_remaining_condition(
    binding: &Object,
    remaining: &RemainingContent,
    now: &str,
) -> Option<Object> {
    let mut new = binding.clone();
    let reason =
        if remaining.has_finalizers() { "SomeFinalizersRemain" } else { "SomeResourcesRemain" };
    let kind = condition::BINDING_RESOURCE_DELETE_SUCCESS;
    let failed = Condition::new_false(kind, reason, "Error", remaining.message());
    conditions::set(&mut new, now, failed);
    (new != *binding).then_some(new)
}

/// Returns a copy of the binding without this controller's finalizer.
pub fn without_finalizer(binding: &Object) -> Object {
    let mut new = binding.clone();
    new.remove_finalizer(names::API_BINDING_FINALIZER);
    new
}
