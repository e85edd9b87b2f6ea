//! Validates CustomResourceDefinitions (`apiextensions.k8s.io/v1`), computes their naming
//! conditions and converts them to `ResourceInfo`. Their defaults are applied in `fp-builtin`.
//!
//! Error messages match Kubernetes. It validates an internal form in which fields shared by all
//! versions move to the top level, so errors for a single-version CRD refer to
//! `spec.validation.openAPIV3Schema`.
//!
//! Kubernetes' exemptions for CRDs stored before a rule was introduced are deliberately not
//! implemented.

mod approval;
pub mod conditions;
pub mod conversion;
mod field_path;
mod fields;
pub mod info;
pub mod names;
mod nonstructural;
mod validation;

use std::collections::HashSet;

use fp_base::well_known::BOUND_CRD;
pub use fp_cel::program::CompileBudget;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names as forms, object_meta};

use self::fields::versions;
pub use self::info::{Error, from_crd};
pub use self::validation::schema::{
    CostLimit, StatusSubresource, ValidationOptions, unrecognized_formats, validate_schema,
};
use self::validation::spec;
pub use self::validation::spec::validate_names;
use crate::Subresource;
use crate::structural::check_size;

/// The maximum number of versions. Kubernetes has no limit, but each version needs a compiled
/// schema and a discovery entry.
const VERSIONS_MAX: usize = 100;

/// Returns an error if the CRD has too many versions, or a schema that is too large or too deep to
/// validate.
pub fn size_limit_error(crd: &Object) -> Option<FieldError> {
    let parent = Path::Root.child("spec");
    let parent = parent.child("versions");
    let n_versions = versions(crd).len();
    if n_versions > VERSIONS_MAX {
        let detail = format!("must have at most {VERSIONS_MAX} items");
        return Some(FieldError::invalid(parent, n_versions, detail));
    }
    versions(crd).iter().enumerate().find_map(|(index, version)| {
        let detail = check_size(version.get("schema")?.get("openAPIV3Schema")?).err()?;
        let version = parent.index(index);
        Some(FieldError::invalid(version.child("schema").child("openAPIV3Schema"), "", detail))
    })
}

/// Validates a new CRD.
pub fn validate(crd: &Object) -> Vec<FieldError> {
    let metadata = Path::Root.child("metadata");
    let mut errors = object_meta::validate(crd, false, forms::validate_subdomain_name, metadata);
    if crd.annotation(BOUND_CRD).is_none() {
        let group = crd.text(&["spec", "group"]).filter(|g| !g.is_empty()).unwrap_or("core");
        let plural = crd.text(&["spec", "names", "plural"]).unwrap_or("");
        if !crd.name().is_empty() && crd.name() != format!("{plural}.{group}") {
            let detail = "must be spec.names.plural+\".\"+spec.group";
            errors.push(FieldError::invalid(metadata.child("name"), crd.name(), detail));
        }
    }
    errors.extend(spec::validate(crd, None));
    conversion::validate(crd, None, &mut errors);
    validate_status(crd, &mut errors);
    approval::validate(crd, None, &mut errors);
    validate_preserve_unknown_fields(crd, &mut errors);
    errors
}

/// Validates an update to a CRD.
pub fn validate_update(crd: &Object, old: &Object, sub: Subresource) -> Vec<FieldError> {
    let mut errors = object_meta::validate_update(crd, old, Path::Root.child("metadata"));
    if sub == Subresource::Status {
        let accepted = crd.at(&["status", "acceptedNames"]).and_then(Value::as_object);
        let status = Path::Root.child("status");
        errors.extend(
            accepted.map(|n| validate_names(n, &status.child("acceptedNames"))).unwrap_or_default(),
        );
        return errors;
    }
    errors.extend(spec::validate(crd, Some(old)));
    conversion::validate(crd, Some(old), &mut errors);
    spec::validate_immutable(crd, old, &mut errors);
    validate_status(crd, &mut errors);
    approval::validate(crd, Some(old), &mut errors);
    if old.at(&["spec", "preserveUnknownFields"]) != Some(&Value::Bool(true)) {
        validate_preserve_unknown_fields(crd, &mut errors);
    }
    errors
}

/// Returns warnings about unrecognized formats. On update, skips the formats that `old` already
/// used.
pub fn warnings(crd: &Object, old: Option<&Object>) -> Vec<String> {
    let formats_of = |crd: &Object| -> Vec<String> {
        let schemas = versions(crd).iter().filter_map(|v| v.get("schema")?.get("openAPIV3Schema"));
        schemas.flat_map(unrecognized_formats).collect()
    };
    let mut seen: HashSet<String> = old.map(formats_of).unwrap_or_default().into_iter().collect();
    let new_formats = formats_of(crd).into_iter().filter(|format| seen.insert(format.clone()));
    new_formats.map(|format| format!("unrecognized format {}", fp_go::quote(&format))).collect()
}

fn stored_versions(crd: &Object) -> Vec<&str> {
    let list = crd.at(&["status", "storedVersions"]).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).collect()
}

fn validate_status(crd: &Object, errors: &mut Vec<FieldError>) {
    let status = Path::Root.child("status");
    if let Some(names) = crd.at(&["status", "acceptedNames"]).and_then(Value::as_object) {
        errors.extend(validate_names(names, &status.child("acceptedNames")));
    }
    let path = status.child("storedVersions");
    let stored = stored_versions(crd);
    let bad_value = crd.at(&["status", "storedVersions"]).cloned().unwrap_or_default();
    if stored.is_empty() {
        errors.push(FieldError::invalid(
            path,
            Value::Null,
            "must have at least one stored version",
        ));
        return;
    }
    let names: Vec<&str> = versions(crd).iter().filter_map(|v| v["name"].as_str()).collect();
    for version in versions(crd).iter().filter(|v| v["storage"] == true) {
        let name = version["name"].as_str().unwrap_or("");
        if !stored.contains(&name) {
            let detail = format!("must have the storage version {name}");
            errors.push(FieldError::invalid(path, bad_value.clone(), detail));
        }
    }
    for (index, name) in stored.iter().enumerate().filter(|(_, name)| !names.contains(name)) {
        let detail = format!(
            "missing from spec.versions; {name} was previously a storage version, and must remain in \
             spec.versions until a storage migration ensures no data remains persisted in {name} and \
             removes {name} from status.storedVersions"
        );
        errors.push(FieldError::invalid(path.index(index), *name, detail));
    }
}

fn validate_preserve_unknown_fields(crd: &Object, errors: &mut Vec<FieldError>) {
    if crd.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true)) {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                   spec.versions[*].schema instead";
        errors.push(FieldError::invalid("spec.preserveUnknownFields", true, detail));
    }
}

#[cfg(test)]
mod tests;
