//! The fields of an object that its scale subresource refers to.

use fp_object::Object;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_schema::VersionInfo;

/// Splits a path such as `.spec.replicas` into its keys.
pub fn split_path(path: &str) -> Vec<&str> {
    path.trim_start_matches('.').split('.').collect()
}

/// Validates the fields that the scale subresource refers to. `spec` is false for a status update.
pub fn validate(version: &VersionInfo, object: &Object, spec: bool) -> Vec<FieldError> {
    let Some(scale) = &version.scale else { return Vec::new() };
    let mut errors = Vec::new();
    let mut check_count = |path: &str| {
        let value = match object.at(&split_path(path)) {
            None => return,
            Some(value) => value,
        };
        match value.as_i64() {
            None => {
                let detail =
                    format!("{path} accessor error: {value} is of the wrong type, expected int64");
                errors.push(FieldError::invalid(path, 0, detail));
            }
            Some(n) if n < 0 => {
                errors.push(FieldError::invalid(path, n, "should be a non-negative integer"))
            }
            Some(n) if n > i64::from(i32::MAX) => {
                let detail = format!("should be less than or equal to {}", i32::MAX);
                errors.push(FieldError::invalid(path, n, detail));
            }
            Some(_) => {}
        }
    };
    if spec {
        check_count(&scale.spec_replicas);
    }
    check_count(&scale.status_replicas);
    if let Some(path) = &scale.label_selector
        && let Some(value) = object.at(&split_path(path)).filter(|v| !v.is_string())
    {
        let detail =
            format!("{path} accessor error: {value} is of the wrong type, expected string");
        errors.push(FieldError::invalid(path, "", detail));
    }
    errors
}
