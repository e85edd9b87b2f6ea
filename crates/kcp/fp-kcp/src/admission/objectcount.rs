//! The limit on the objects of a workspace, `core.kcp.io/max-total-objects`.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::Object;
use fp_object::status::Status;

use super::counts::is_event;
use super::errors::forbidden;
use super::readers::Readers;
use crate::api::Phase;
use crate::names::group;

pub struct ObjectCountLimit(pub Readers);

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
        let Some(facts) = self.0.clusters.get(cluster).filter(|f| f.phase == Phase::Ready) else {
            return Ok(());
        };
        let (Some(max), Operation::Create) = (facts.max_objects, attributes.operation) else {
            return Ok(());
        };
        let (of, resource) = (&*attributes.info.gr.group, &*attributes.info.gr.resource);
        // As in kcp, whoever owns a workspace can always be given access to it.
        let is_access = of == group::RBAC
            && resource == "clusterrolebindings"
            && attributes.name == "workspace-admin";
        let count = self.0.objects.of(cluster);
        if is_event(of, resource) || is_access || count < max {
            return Ok(());
        }
        let why = format!(
            "logical cluster {:?} has reached its total object count limit ({count}/{max} objects): \
             delete some, or ask an administrator for more",
            cluster.as_str()
        );
        Err(forbidden(attributes, object, why))
    }
}
