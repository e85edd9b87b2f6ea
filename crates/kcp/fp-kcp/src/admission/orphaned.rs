//! Restricts updates of a bound resource whose export no longer exists.
//!
//! The export's maximal permission policy is unknown then, but its controller is gone too, so
//! consumers must be able to remove its finalizers.

use std::collections::HashSet;

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::context::PluginContext;
use super::errors::forbidden;
use crate::authorizer::EXPORT_GONE_HINT;

pub struct OrphanedResources(pub PluginContext);

#[async_trait]
impl Plugin for OrphanedResources {
    fn name(&self) -> &'static str {
        "apis.kcp.io/OrphanedResources"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let (Some(old), Some(new)) = (attributes.old, object) else { return Ok(()) };
        if attributes.info.is_builtin() || attributes.user.is_master() {
            return Ok(());
        }
        let gr = &attributes.info.gr;
        let Some((Some(cluster), name)) =
            self.0.resolver.bound_export(attributes.cluster, &gr.group, &gr.resource)
        else {
            return Ok(());
        };
        if self.0.exports.get(&cluster, &name).is_some() || only_removes_finalizers(old, new) {
            return Ok(());
        }
        Err(forbidden(attributes, object, EXPORT_GONE_HINT))
    }
}

fn only_removes_finalizers(old: &Object, new: &Object) -> bool {
    let rest = |object: &Object| {
        let mut rest = object.clone();
        rest.map_mut(&["metadata"]).retain(|key, _| key != "finalizers" && key != "managedFields");
        rest
    };
    let finalizers = |object| HashSet::<&str>::from_iter(Object::finalizers(object));
    finalizers(new).is_subset(&finalizers(old)) && rest(old) == rest(new)
}
