//! Ensures that the `kcp.io/path` annotation of any object matches the path of its workspace.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::errors::{NO_LOGICAL_CLUSTER, forbidden};
use crate::directory::Paths;
use crate::names::{self, group};

pub struct PathAnnotation(pub Arc<Paths>);

impl PathAnnotation {
    /// Returns the path that the object must be annotated with, or `None` if it needs no
    /// annotation.
    fn required_path(
        &self,
        attributes: &Attributes<'_>,
        object: &Object,
    ) -> Result<Option<String>, Status> {
        if attributes.operation == Operation::Delete
            || attributes.is(group::CORE, "logicalclusters")
        {
            return Ok(None);
        }
        let is_binding = attributes.is(group::APIS, "apibindings");
        let is_required = is_binding
            || attributes.is(group::APIS, "apiexports")
            || attributes.is(group::CACHE, "clustercachedresources")
            || attributes.is(group::TENANCY, "workspacetypes");
        if !is_required && object.annotation(names::PATH).is_none() {
            return Ok(None);
        }
        match self.0.path(attributes.cluster) {
            Some(path) => Ok(Some(path)),
            // While a shard is starting, a binding may be created before its workspace.
            None if is_binding => Ok(None),
            None => {
                let message = format!("cannot get this workspace: {NO_LOGICAL_CLUSTER}");
                Err(forbidden(attributes, Some(object), message))
            }
        }
    }
}

#[async_trait]
impl Plugin for PathAnnotation {
    fn name(&self) -> &'static str {
        "kcp.io/PathAnnotation"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if let Some(path) = self.required_path(attributes, object)? {
            object.set_annotation(names::PATH, &path);
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object else { return Ok(()) };
        let Some(expected) = self.required_path(attributes, object)? else { return Ok(()) };
        let got = object.annotation(names::PATH).unwrap_or("");
        if got == expected || attributes.is(group::APIS, "apibindings") {
            return Ok(());
        }
        let message = format!(
            "annotation for {}, {:?} must match canonical path {expected:?}, but got {got:?}",
            attributes.name,
            names::PATH
        );
        Err(forbidden(attributes, Some(object), message))
    }
}
