//! Validates the fields that a v1alpha1 export or binding carries in annotations. They become
//! ordinary fields of the stored object, so one invalid value could break a provider's informer.

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};

use crate::conversion;
use crate::names::group;

pub struct OverhangingFields;

#[async_trait]
impl Plugin for OverhangingFields {
    fn name(&self) -> &'static str {
        "apis.kcp.io/OverhangingFields"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let info = attributes.info;
        let is_converted =
            &*info.gr.group == group::APIS && attributes.version != &*info.storage_version().name;
        let object = object.filter(|object| is_converted && has_overhanging_fields(object));
        let (Some(object), Some(schema)) = (object, &info.storage_version().schema) else {
            return Ok(());
        };
        let stored = |object| {
            let mut stored = conversion::as_stored(attributes, object).into_owned();
            let _ = schema.apply_defaults(&mut stored);
            stored
        };
        let errors =
            schema.validate(&stored(object), attributes.old.map(stored).as_ref(), &mut Vec::new());
        if errors.is_empty() {
            Ok(())
        } else {
            Err(Status::invalid(group::APIS, &info.kind, attributes.name, &errors))
        }
    }
}

fn has_overhanging_fields(object: &Object) -> bool {
    let annotations = object.at(&["metadata", "annotations"]).and_then(Value::as_object);
    annotations.into_iter().flatten().any(|(key, _)| key.starts_with("apis.v1alpha2.kcp.io/"))
}
