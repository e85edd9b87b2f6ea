//! Admission for APIResourceSchemas. The name must match the resource, the schema must produce a
//! valid CRD, and the spec is immutable.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_base::ClusterScope;
use fp_object::Object;
use fp_object::field::{BadValue, ErrorType, FieldError};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_verbs::limits::pool::Pool;

use super::errors::forbidden;
use crate::bound;
use crate::names::group;

pub struct ApiResourceSchema(pub Arc<Pool>);

/// The Kubernetes API groups whose names contain no dot.
const SINGLE_WORD_GROUPS: [&str; 5] = ["apps", "autoscaling", "batch", "extensions", "policy"];

#[async_trait]
impl Plugin for ApiResourceSchema {
    fn name(&self) -> &'static str {
        "tenancy.kcp.io/APIResourceSchema"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.is(group::APIS, "apiresourceschemas"))
        else {
            return Ok(());
        };
        let mut errors = match (attributes.operation, attributes.old) {
            // An unchanged spec was already validated when it was stored.
            (Operation::Update, Some(old)) if old.get("spec") == object.get("spec") => Vec::new(),
            _ => {
                let scope = ClusterScope::One(attributes.cluster.clone());
                let object = object.clone();
                self.0.run(&scope, move || validate_schema(&object)).await?
            }
        };
        if attributes.old.is_some_and(|old| old.get("spec") != object.get("spec")) {
            // Omit the value, which is an entire schema.
            let (kind, field, detail) =
                (ErrorType::Invalid, "spec".to_owned(), "is immutable".to_owned());
            errors.push(FieldError { kind, field, bad_value: BadValue::Omit, detail });
        }
        if errors.is_empty() {
            return Ok(());
        }
        let list: Vec<String> = errors.iter().map(ToString::to_string).collect();
        Err(forbidden(attributes, Some(object), format!("[{}]", list.join(" "))))
    }
}

fn validate_schema(schema: &Object) -> Vec<FieldError> {
    let api_group = schema.text(&["spec", "group"]).unwrap_or("");
    let plural = schema.text(&["spec", "names", "plural"]).unwrap_or("");
    let mut errors: Vec<FieldError> =
        validate_name(schema.name(), plural, api_group).into_iter().collect();
    if api_group == "core" {
        errors.push(FieldError::invalid(
            "spec.group",
            api_group,
            "must be empty string for the core group",
        ));
    }
    if !errors.is_empty() {
        return errors;
    }
    let mut crd = match bound::crd(schema) {
        Ok(crd) => crd,
        // The APIResourceSchema CRD has its own validation rule for this.
        Err(bound::Error::NoConversion(_)) => return errors,
    };
    // The CRD is named after the schema's UID, which has not been assigned yet.
    crd.set_meta("name", "schema");
    let strategy = &fp_builtin::crd::STRATEGY;
    (strategy.default)(&mut crd);
    (strategy.prepare_create)(&mut crd);
    let mut errors = (strategy.validate)(&crd);
    errors.retain(|e| e.field != "spec.group" || !SINGLE_WORD_GROUPS.contains(&api_group));
    errors.iter_mut().for_each(to_schema_path);
    errors
}

fn validate_name(name: &str, plural: &str, api_group: &str) -> Option<FieldError> {
    if plural.is_empty() {
        return None;
    }
    let api_group = if api_group.is_empty() { "core" } else { api_group };
    let suffix = format!(".{plural}.{api_group}");
    let Some(prefix) = name.strip_suffix(&suffix) else {
        return Some(FieldError::invalid("metadata.name", name, format!("must end in {suffix}")));
    };
    let bytes = prefix.as_bytes();
    let inner = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit() || *b == b'-';
    let ok = bytes.first().is_some_and(u8::is_ascii_lowercase)
        && bytes.iter().all(inner)
        && bytes.last().is_some_and(|b| *b != b'-');
    (!ok).then(|| {
        let message = format!("must match ^[a-z]([-a-z0-9]*[a-z0-9])?$ in front of {suffix}");
        FieldError::invalid("metadata.name", name, message)
    })
}

/// Rewrites an error's field path for the schema. CRD validation reports the fields of a single
/// version at the top level of the spec.
fn to_schema_path(error: &mut FieldError) {
    for (hoisted, versioned) in [
        ("spec.validation", "spec.versions[0].schema"),
        ("spec.subresources", "spec.versions[0].subresources"),
        ("spec.additionalPrinterColumns", "spec.versions[0].additionalPrinterColumns"),
        ("spec.selectableFields", "spec.versions[0].selectableFields"),
    ] {
        if let Some(rest) = error.field.strip_prefix(hoisted) {
            error.field = format!("{versioned}{rest}");
            return;
        }
    }
}
