//! Admission for APIBindings. Checks that the caller may bind the export, and records the export in
//! a label.

use std::collections::HashSet;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_base::ClusterName;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};

use super::context::PluginContext;
use super::errors::forbidden;
use crate::api::{self, ApiBindingSpec, ApiBindingStatus, BindingExport};
use crate::names::{self, group};
use crate::{conversion, hash, references};

pub struct ApiBinding(pub PluginContext);

impl ApiBinding {
    /// Returns the export's cluster. Exports in `root` do not have to exist, because a new shard
    /// creates its bindings before them.
    fn export_cluster(&self, binding: &ClusterName, export: &BindingExport) -> Option<ClusterName> {
        let cluster = self.0.export_cluster(binding, &export.path)?;
        if !["", "root"].contains(&export.path.as_str()) {
            self.0.exports.get(&cluster, &export.name)?;
        }
        Some(cluster)
    }
}

/// Builds the error for both a missing export and a missing permission, so that callers cannot tell
/// them apart.
fn no_permission(attributes: &Attributes<'_>, object: &Object, export: &BindingExport) -> Status {
    let action = if attributes.operation == Operation::Create { "create" } else { "update" };
    let name = references::key(&export.path, &export.name);
    let message = format!("unable to {action} APIBinding: no permission to bind to export {name}");
    forbidden(attributes, Some(object), message)
}

/// Returns the export reference if the write sets or changes it or its label.
fn changed_export(attributes: &Attributes<'_>, object: &Object) -> Option<BindingExport> {
    let export = |o: &Object| api::parse_field::<ApiBindingSpec>(o, "spec").reference.export;
    let same = attributes.old.is_some_and(|old| {
        export(old) == export(object)
            && old.label(names::EXPORT_LABEL) == object.label(names::EXPORT_LABEL)
    });
    export(object).filter(|_| !same)
}

#[async_trait]
impl Plugin for ApiBinding {
    fn name(&self) -> &'static str {
        "apis.kcp.io/APIBinding"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !attributes.is(group::APIS, "apibindings") || attributes.operation == Operation::Delete {
            return Ok(());
        }
        if attributes.version == "v1alpha1"
            && let Some(error) = validate_overhanging_claims(object)
        {
            return Err(forbidden(attributes, Some(object), error));
        }
        let Some(export) = changed_export(attributes, object) else { return Ok(()) };
        let cluster = self.export_cluster(attributes.cluster, &export);
        let cluster = cluster.ok_or_else(|| no_permission(attributes, object, &export))?;
        object.set_label(names::EXPORT_LABEL, &hash::export_label(&cluster, &export.name));
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.is(group::APIS, "apibindings")) else {
            return Ok(());
        };
        let errors = validate_binding(attributes, object);
        if !errors.is_empty() {
            let list: Vec<String> = errors.iter().map(ToString::to_string).collect();
            return Err(forbidden(attributes, Some(object), format!("[{}]", list.join(" "))));
        }
        let Some(export) = changed_export(attributes, object) else { return Ok(()) };
        let denied = || no_permission(attributes, object, &export);
        let cluster = self.export_cluster(attributes.cluster, &export).ok_or_else(denied)?;
        if !self.0.may_bind(attributes.user, &cluster, &export.name).await {
            return Err(denied());
        }
        let expected = hash::export_label(&cluster, &export.name);
        let got = object.label(names::EXPORT_LABEL).unwrap_or("");
        if got != expected {
            let path = format!("metadata.labels[{}]", names::EXPORT_LABEL);
            let error = FieldError::invalid(path, got, format!("must be set to {expected:?}"));
            return Err(forbidden(attributes, Some(object), error));
        }
        Ok(())
    }
}

fn validate_binding(attributes: &Attributes<'_>, object: &Object) -> Vec<FieldError> {
    let spec: ApiBindingSpec = api::parse_field(object, "spec");
    let stored: ApiBindingSpec =
        api::parse_field(&conversion::as_stored(attributes, object), "spec");
    let mut errors = Vec::new();
    match &spec.reference.export {
        None => errors.push(FieldError::required("spec.reference.export", "")),
        Some(export) if export.name.is_empty() => {
            errors.push(FieldError::required("spec.reference.export.name", ""));
        }
        Some(_) => {}
    }
    for (i, claim) in stored.permission_claims.iter().enumerate() {
        let selector = claim.selector.clone().unwrap_or(Value::Null);
        let path = format!("spec.permissionClaims[{i}].selector");
        let has = |key: &str| match &selector[key] {
            Value::Array(list) => !list.is_empty(),
            Value::Object(map) => !map.is_empty(),
            _ => false,
        };
        let all = selector["matchAll"] == true;
        for key in ["matchLabels", "matchExpressions"] {
            if all && has(key) {
                let message = format!("{key} cannot be used with matchAll");
                errors.push(FieldError::invalid(
                    format!("{path}.{key}"),
                    selector.clone(),
                    message,
                ));
            }
        }
        if !all && !has("matchLabels") && !has("matchExpressions") {
            let message = "either one of matchAll, matchLabels, or matchExpressions must be set";
            errors.push(FieldError::required(path, message));
        }
    }
    let phase = |o: &Object| api::parse_field::<ApiBindingStatus>(o, "status").phase;
    if let Some(before) = attributes.old.map(phase)
        && !before.is_empty()
        && phase(object).is_empty()
    {
        errors.push(FieldError::forbidden(
            "status.phase",
            format!("cannot transition from {before:?} to \"\""),
        ));
    }
    errors
}

/// Checks that the claims that v1alpha1 stores in an annotation also appear in the spec.
pub(super) fn validate_overhanging_claims(object: &Object) -> Option<FieldError> {
    let key = conversion::PERMISSION_CLAIMS;
    let text = object.annotation(key)?;
    let error = |message: &str| {
        Some(FieldError::invalid(format!("metadata.annotations[{key}]"), text, message))
    };
    let Ok(annotated) = serde_json::from_str::<Vec<Value>>(text) else {
        return error("failed to decode overhanging permission claims");
    };
    let spec = object.at(&["spec", "permissionClaims"]).and_then(Value::as_array);
    let in_spec: HashSet<_> = spec.into_iter().flatten().map(conversion::claim_key).collect();
    if annotated.iter().all(|claim| in_spec.contains(&conversion::claim_key(claim))) {
        return None;
    }
    error("permission claims defined in annotation do not match permission claims defined in spec")
}
