//! The errors that several admission plugins return.

use fp_admission::Attributes;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};

/// Builds the error `<resource> "<name>" is forbidden: <message>`, using the name that the object
/// will have.
pub fn forbidden(
    attributes: &Attributes<'_>,
    object: Option<&Object>,
    message: impl std::fmt::Display,
) -> Status {
    let generated = object.and_then(|o| o.text(&["metadata", "generateName"]));
    let names =
        [attributes.name, object.map_or("", |o| o.name()), generated.unwrap_or(""), "Unknown"];
    let name = names.into_iter().find(|n| !n.is_empty()).expect("the fallback name is not empty");
    let gr = &attributes.info.gr;
    Status::forbidden(StatusSubject { group: &gr.group, resource: &gr.resource, name }, message)
}

/// kcp's error message for a cluster that has no LogicalCluster.
pub(super) const NO_LOGICAL_CLUSTER: &str = "logicalclusters.core.kcp.io \"cluster\" not found";
