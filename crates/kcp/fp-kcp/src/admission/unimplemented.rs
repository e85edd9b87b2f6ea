//! Rejects objects that ask for a feature that this version lacks, instead of storing them without
//! effect. Such objects in a Go kcp's store can still be updated and deleted.

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};

use crate::conversion;
use crate::names::group;

pub struct UnimplementedFeatures;

#[async_trait]
impl Plugin for UnimplementedFeatures {
    fn name(&self) -> &'static str {
        "ferroplane/UnimplementedFeatures"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let feature = |object| missing_feature(attributes, object);
        match object.and_then(feature) {
            Some(name) if attributes.old.and_then(feature).is_none() => {
                Err(Status::not_implemented(name))
            }
            _ => Ok(()),
        }
    }
}

fn missing_feature(attributes: &Attributes<'_>, object: &Object) -> Option<&'static str> {
    let is = |group, resource| attributes.is(group, resource);
    if is(group::TENANCY, "workspaces") {
        object.at(&["spec", "mount"]).map(|_| "A mounted workspace")
    } else if is(group::APIS, "apiexports") {
        let export = conversion::as_stored(attributes, object);
        let resources = export.at(&["spec", "resources"]).and_then(Value::as_array)?;
        let is_virtual = |resource: &Value| resource["storage"].get("virtual").is_some();
        resources.iter().any(is_virtual).then_some("A resource with virtual storage")
    } else if is(group::APIS, "apiconversions") {
        Some("Conversion with an APIConversion instead of a webhook")
    } else if is(group::CACHE, "clustercachedresources")
        || is(group::CACHE, "clustercachedresourceendpointslices")
    {
        Some("A cached resource")
    } else if is(group::MIGRATION, "logicalclustermigrations")
        || is(group::MIGRATION, "logicalclusterdumps")
    {
        Some("Migration between shards")
    } else {
        None
    }
}
