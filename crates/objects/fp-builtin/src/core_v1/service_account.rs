//! ServiceAccount (`pkg/registry/core/serviceaccount`).

use fp_object::field::FieldError;
use fp_object::{Object, names};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy {
    prepare_create,
    prepare_update: |object, _, _| prepare_create(object),
    validate,
    validate_update,
    subresources: &["token"],
    ..DEFAULT_STRATEGY
};

/// Strips everything but the name from secret references.
fn prepare_create(object: &mut Object) {
    for secret in rules::objects_mut(object, "secrets") {
        secret.retain(|key, _| key == "name");
    }
}

fn validate(object: &Object) -> Vec<FieldError> {
    rules::validate_meta(object, true, names::validate_subdomain_name)
}

fn validate_update(object: &Object, old: &Object, _sub: Subresource) -> Vec<FieldError> {
    let mut errors = rules::validate_meta_update(object, old);
    errors.extend(validate(object));
    errors
}
