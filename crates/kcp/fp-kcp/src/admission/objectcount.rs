//! Tracks object counts and sizes, and enforces the per-workspace limit
//! `core.kcp.io/max-total-objects`.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::Object;
use fp_object::status::Status;

use super::context::PluginContext;
use super::counts::is_event;
use super::errors::forbidden;
use crate::api::Phase;
use crate::names::group;

pub struct ObjectCountLimit(pub PluginContext);

#[async_trait]
impl Plugin for ObjectCountLimit {
    fn name(&self) -> &'static str {
        "core.kcp.io/LogicalClusterObjectCountLimit"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let cluster = attributes.cluster;
        let Some(info) = self.0.clusters.get(cluster).filter(|f| f.phase == Phase::Ready) else {
            return Ok(());
        };
        let (Some(max), Operation::Create) = (info.max_objects, attributes.operation) else {
            return Ok(());
        };
        let (api_group, resource) = (&*attributes.info.gr.group, &*attributes.info.gr.resource);
        // As in kcp, the binding that gives a workspace's owner access is exempt.
        let is_owner_binding = api_group == group::RBAC
            && resource == "clusterrolebindings"
            && attributes.name == "workspace-admin";
        let count = self.0.objects.object_count(cluster);
        if is_event(api_group, resource) || is_owner_binding || count < max {
            return Ok(());
        }
        let message = format!(
            "logical cluster {:?} has reached its total object count limit ({count}/{max} objects): \
             delete some, or ask an administrator for more",
            cluster.as_str()
        );
        Err(forbidden(attributes, object, message))
    }
}
