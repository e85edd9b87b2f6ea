//! Admission for APIExports. Checks that permission claims have an identity and that resources
//! match their schema names.

use std::collections::BTreeSet;

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};

use super::binding;
use super::errors::forbidden;
use crate::api::{self, ApiExportSpec};
use crate::names::{self, group};
use crate::{claims, conversion};

pub struct ApiExport;

/// The maximum number of resources in an export. Reconciling a binding processes all of them.
const RESOURCES_MAX: usize = 2_000;
/// The maximum size of the annotations that are copied to every binding.
const EXTRA_BYTES_MAX: usize = 16 << 10;

#[async_trait]
impl Plugin for ApiExport {
    fn name(&self) -> &'static str {
        "apis.kcp.io/APIExport"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.is(group::APIS, "apiexports")) else {
            return Ok(());
        };
        let reject = |error: FieldError| forbidden(attributes, Some(object), error);
        if extra_bytes(object) > EXTRA_BYTES_MAX.max(attributes.old.map_or(0, extra_bytes)) {
            let message = format!(
                "those that start with {} must not exceed {EXTRA_BYTES_MAX} bytes in total",
                names::EXTRA_PREFIX
            );
            return Err(reject(FieldError::forbidden("metadata.annotations", message)));
        }
        let count = |export| {
            conversion::as_stored(attributes, export)
                .at(&["spec", "resources"])
                .and_then(Value::as_array)
                .map_or(0, Vec::len)
        };
        let n_resources = count(object);
        let grows = attributes.old.is_none_or(|old| count(old) < n_resources);
        if n_resources > RESOURCES_MAX && grows {
            return Err(reject(FieldError::too_many("spec.resources", n_resources, RESOURCES_MAX)));
        }
        if attributes.version != "v1alpha1" {
            return validate_export(object).map_or(Ok(()), |e| Err(reject(e)));
        }
        if let Some(error) = validate_overhanging_schemas(object)
            .or_else(|| binding::validate_overhanging_claims(object))
        {
            return Err(reject(error));
        }
        let mut converted = object.clone();
        if let Some(convert) = conversion::for_resource("apiexports") {
            convert(&mut converted, "v1alpha1", "v1alpha2")
                .map_err(|message| forbidden(attributes, Some(object), message))?;
        }
        validate_export(&converted).map_or(Ok(()), |e| Err(reject(e)))
    }
}

fn extra_bytes(export: &Object) -> usize {
    api::extra_annotations(export).map(|(key, value)| key.len() + value.len()).sum()
}

fn validate_export(export: &Object) -> Option<FieldError> {
    let spec: ApiExportSpec = api::parse_field(export, "spec");
    for (i, claim) in spec.permission_claims.iter().enumerate() {
        if claim.identity_hash.is_empty() && claims::claimed_table(claim).is_none() {
            let path = format!("spec.permissionClaims[{i}].identityHash");
            let message = "identityHash is required for API types that are not built-in";
            return Some(FieldError::invalid(path, "", message));
        }
    }
    for (i, resource) in spec.resources.iter().enumerate() {
        let api_group = if resource.group.is_empty() { "core" } else { &resource.group };
        let suffix = format!(".{}.{api_group}", resource.name);
        if !resource.schema.ends_with(&suffix) {
            let path = format!("spec.resources[{i}].schema");
            return Some(FieldError::invalid(
                path,
                resource.schema.as_str(),
                format!("must end in {suffix}"),
            ));
        }
    }
    None
}

/// Checks that the schemas that v1alpha1 stores in an annotation contain no duplicates.
fn validate_overhanging_schemas(export: &Object) -> Option<FieldError> {
    let key = conversion::RESOURCE_SCHEMAS;
    let text = export.annotation(key)?;
    let error = |message: &str| {
        Some(FieldError::invalid(format!("metadata.annotations[{key}]"), text, message))
    };
    let Ok(annotated) = serde_json::from_str::<Vec<Value>>(text) else {
        return error("failed to decode overhanging resource schemas");
    };
    let latest = export.at(&["spec", "latestResourceSchemas"]).and_then(Value::as_array);
    let names = annotated.iter().map(|r| &r["schema"]).chain(latest.into_iter().flatten());
    let mut seen = BTreeSet::new();
    let mut duplicates = names.filter(|name| !seen.insert(name.to_string()));
    duplicates.next().and_then(|_| error("duplicate resource schema"))
}
