//! ConfigMap (`pkg/registry/core/configmap`, `ValidateConfigMap`).

use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value, names};
use fp_schema::{Strategy, Subresource};

use super::secret::DATA_BYTES_MAX;
use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy { validate, validate_update, ..DEFAULT_STRATEGY };

fn validate(object: &Object) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, true, names::validate_subdomain_name);
    let mut n_bytes = 0;
    let binary = object.get("binaryData").and_then(Value::as_object);
    for (key, value) in rules::entries(object, &["data"]) {
        let path = Path::Root.child("data");
        let path = path.key(key);
        for message in names::config_map_key_errors(key) {
            errors.push(FieldError::invalid(path, key.as_str(), message));
        }
        if binary.is_some_and(|b| b.contains_key(key)) {
            let message = "duplicate of key present in binaryData";
            errors.push(FieldError::invalid(path, key.as_str(), message));
        }
        n_bytes += value.as_str().map_or(0, str::len);
    }
    for (key, value) in binary.into_iter().flatten() {
        for message in names::config_map_key_errors(key) {
            let path = Path::Root.child("binaryData");
            errors.push(FieldError::invalid(path.key(key), key.as_str(), message));
        }
        n_bytes += value.as_str().map_or(0, rules::base64_decoded_len);
    }
    if n_bytes > DATA_BYTES_MAX {
        // The error applies to the whole object. Go prints the empty path as `[]`.
        errors.push(FieldError::too_long("[]", DATA_BYTES_MAX));
    }
    errors
}

fn validate_update(object: &Object, old: &Object, _sub: Subresource) -> Vec<FieldError> {
    let mut errors = rules::validate_meta_update(object, old);
    errors.extend(super::secret::validate_immutable(object, old, &["data", "binaryData"]));
    errors.extend(validate(object));
    errors
}
