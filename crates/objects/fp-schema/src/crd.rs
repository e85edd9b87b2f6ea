//! CustomResourceDefinitions (`apiextensions.k8s.io/v1`): validation in Kubernetes' words, the
//! conditions of their names, and what serves their objects. Their defaults are fp-builtin's.
//!
//! Kubernetes validates its internal form, in which what all versions have in common stands at the
//! top, so that a CRD of one version hears of `spec.validation.openAPIV3Schema`; so do we.
//!
//! Deliberately absent: the leniency that Kubernetes shows to CRDs stored before a rule existed.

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
pub use fp_cel::program::Effort;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names as forms, object_meta};

use self::fields::versions;
pub use self::info::{Error, from_crd};
pub use self::validation::schema::{Checked, Costs, Status, unrecognized_formats, validate_schema};
use self::validation::spec;
pub use self::validation::spec::validate_names;
use crate::Sub;
use crate::structural::size;

/// Kubernetes has no limit; each version costs a compiled schema and its discovery.
const VERSIONS_MAX: usize = 100;

/// What is too large or too deep to look at any closer: too many versions, or a version's schema.
pub fn oversized(crd: &Object) -> Option<FieldError> {
    let up = Path::Root.child("spec");
    let up = up.child("versions");
    let n_versions = versions(crd).len();
    if n_versions > VERSIONS_MAX {
        let why = format!("must have at most {VERSIONS_MAX} items");
        return Some(FieldError::invalid(up, n_versions, why));
    }
    versions(crd).iter().enumerate().find_map(|(at, version)| {
        let why = size(version.get("schema")?.get("openAPIV3Schema")?).err()?;
        let version = up.index(at);
        Some(FieldError::invalid(version.child("schema").child("openAPIV3Schema"), "", why))
    })
}

/// Validates a CRD to create.
pub fn validate(crd: &Object) -> Vec<FieldError> {
    let metadata = Path::Root.child("metadata");
    let mut errors = object_meta::validate(crd, false, forms::name_is_dns_subdomain, metadata);
    if crd.annotation(BOUND_CRD).is_none() {
        let group = crd.text(&["spec", "group"]).filter(|g| !g.is_empty()).unwrap_or("core");
        let plural = crd.text(&["spec", "names", "plural"]).unwrap_or("");
        if !crd.name().is_empty() && crd.name() != format!("{plural}.{group}") {
            let why = "must be spec.names.plural+\".\"+spec.group";
            errors.push(FieldError::invalid(metadata.child("name"), crd.name(), why));
        }
    }
    errors.extend(spec::validate(crd, None));
    conversion::validate(crd, None, &mut errors);
    validate_status(crd, &mut errors);
    approval::validate(crd, None, &mut errors);
    validate_preserving(crd, &mut errors);
    errors
}

/// Validates a CRD to update.
pub fn validate_update(crd: &Object, old: &Object, sub: Sub) -> Vec<FieldError> {
    let mut errors = object_meta::validate_update(crd, old, Path::Root.child("metadata"));
    if sub == Sub::Status {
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
        validate_preserving(crd, &mut errors);
    }
    errors
}

/// Warnings for a create, or an update when `old` is given: formats that nobody enforces.
pub fn warnings(crd: &Object, old: Option<&Object>) -> Vec<String> {
    let of = |crd: &Object| -> Vec<String> {
        let schemas = versions(crd).iter().filter_map(|v| v.get("schema")?.get("openAPIV3Schema"));
        schemas.flat_map(unrecognized_formats).collect()
    };
    let mut told: HashSet<String> = old.map(of).unwrap_or_default().into_iter().collect();
    let fresh = of(crd).into_iter().filter(|format| told.insert(format.clone()));
    fresh.map(|format| format!("unrecognized format {}", fp_go::quote(&format))).collect()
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
    let shown = crd.at(&["status", "storedVersions"]).cloned().unwrap_or_default();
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
            let why = format!("must have the storage version {name}");
            errors.push(FieldError::invalid(path, shown.clone(), why));
        }
    }
    for (at, name) in stored.iter().enumerate().filter(|(_, name)| !names.contains(name)) {
        let why = format!(
            "missing from spec.versions; {name} was previously a storage version, and must remain in \
             spec.versions until a storage migration ensures no data remains persisted in {name} and \
             removes {name} from status.storedVersions"
        );
        errors.push(FieldError::invalid(path.index(at), *name, why));
    }
}

fn validate_preserving(crd: &Object, errors: &mut Vec<FieldError>) {
    if crd.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true)) {
        let why = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                   spec.versions[*].schema instead";
        errors.push(FieldError::invalid("spec.preserveUnknownFields", true, why));
    }
}

#[cfg(test)]
mod tests;
