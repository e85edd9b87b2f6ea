//! Admission for APIExportEndpointSlices. The status reveals whether the export exists and where it
//! is served, so the creator needs permission to bind the export.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::context::PluginContext;
use super::errors::forbidden;
use crate::names::{self, group};
use crate::{hash, references};

pub struct ApiExportEndpointSlice(pub PluginContext);

#[async_trait]
impl Plugin for ApiExportEndpointSlice {
    fn name(&self) -> &'static str {
        "apis.kcp.io/APIExportEndpointSlice"
    }

    /// Labels the slice with its export, because the export's path may later resolve to another
    /// cluster. Exports in this cluster or `root` need no label.
    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !attributes.is(group::APIS, "apiexportendpointslices")
            || attributes.operation == Operation::Delete
        {
            return Ok(());
        }
        let label = match attributes.old {
            Some(old) => old.label(names::EXPORT_LABEL).map(str::to_owned),
            None => {
                let text = |key: &str| object.text(&["spec", "export", key]).unwrap_or("");
                let cluster = self.0.export_cluster(attributes.cluster, text("path"));
                let other =
                    cluster.filter(|c| c != attributes.cluster && *c != ClusterName::root());
                other.map(|cluster| hash::export_label(&cluster, text("name")))
            }
        };
        match label {
            Some(label) => object.set_label(names::EXPORT_LABEL, &label),
            None => drop(object.remove_at(&["metadata", "labels", names::EXPORT_LABEL])),
        }
        Ok(())
    }

    /// The reference is immutable, so only a create is checked.
    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| {
            attributes.is(group::APIS, "apiexportendpointslices")
                && attributes.operation == Operation::Create
        }) else {
            return Ok(());
        };
        let text = |key: &str| object.text(&["spec", "export", key]).unwrap_or("");
        let (path, name) = (text("path"), text("name"));
        let is_allowed = match self.0.export_cluster(attributes.cluster, path) {
            Some(cluster) => {
                // As in kcp, an export that is referenced by a path other than `root` must exist.
                let exists = || self.0.exports.get(&cluster, name).is_some();
                (matches!(path, "" | "root") || exists())
                    && self.0.may_bind(attributes.user, &cluster, name).await
            }
            None => false,
        };
        if is_allowed {
            return Ok(());
        }
        let export = references::key(path, name);
        let message = format!(
            "unable to create APIExportEndpointSlice: no permission to bind to export {export}"
        );
        Err(forbidden(attributes, Some(object), message))
    }
}
