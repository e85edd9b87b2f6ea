//! Validates the fields that an export or binding carries in annotations. They are ordinary fields
//! in the other API version, so one invalid value could break a provider's informer.

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::field::ErrorType;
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
        let Some(object) = object
            .filter(|object| &*info.gr.group == group::APIS && has_overhanging_fields(object))
        else {
            return Ok(());
        };
        let Some(convert) = conversion::for_resource(&info.gr.resource) else { return Ok(()) };
        let other = if attributes.version == "v1alpha1" { "v1alpha2" } else { "v1alpha1" };
        let Some(schema) = info.version(other).and_then(|version| version.schema.as_ref()) else {
            return Ok(());
        };
        let converted = |object: &Object| {
            let mut object = object.clone();
            convert(&mut object, attributes.version, other)?;
            let _ = schema.apply_defaults(&mut object);
            Ok::<_, String>(object)
        };
        let old = attributes.old.and_then(|old| converted(old).ok());
        let errors = match converted(object) {
            Ok(new) => schema.validate(&new, old.as_ref(), &mut Vec::new()),
            // An object that was stored like this must remain deletable.
            Err(_) if attributes.user.is_master() => return Ok(()),
            Err(message) => return Err(Status::bad_request(message)),
        };
        // Objects that are valid in v1alpha2 can break v1alpha1's rules, so only types matter there.
        let errors: Vec<_> = errors
            .into_iter()
            .filter(|error| other == "v1alpha2" || error.kind == ErrorType::TypeInvalid)
            .collect();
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
