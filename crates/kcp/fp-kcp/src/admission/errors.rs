//! The errors that several admission plugins return.

use fp_admission::Attributes;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::{About, Status};

/// `<resource> "<name>" is forbidden: <why>`, with the name that the object will have.
pub(super) fn forbidden(
    attributes: &Attributes<'_>,
    object: Option<&Object>,
    why: impl std::fmt::Display,
) -> Status {
    let generated = object.and_then(|o| o.text(&["metadata", "generateName"]));
    let names =
        [attributes.name, object.map_or("", |o| o.name()), generated.unwrap_or(""), "Unknown"];
    let name = names.into_iter().find(|n| !n.is_empty()).expect("the last one is not");
    let gr = &attributes.info.gr;
    Status::forbidden(About { group: &gr.group, resource: &gr.resource, name }, why)
}

/// kcp's words for a cluster without its LogicalCluster.
pub(super) const NO_LOGICAL_CLUSTER: &str = "logicalclusters.core.kcp.io \"cluster\" not found";
