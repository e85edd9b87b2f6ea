//! ResourceQuota (`pkg/registry/core/resourcequota`). Quotas are not enforced yet, so creating them
//! is rejected. Existing quotas can be read, updated and deleted.

use std::collections::BTreeSet;

use fp_object::field::FieldError;
use fp_object::{Object, Value, names, object_meta};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const STRATEGY: Strategy = Strategy {
    prepare_create: |object| drop(object.remove("status")),
    prepare_update,
    validate: |object| rules::validate_meta(object, true, names::validate_subdomain_name),
    validate_update,
    reset_fields: |sub| if sub == Subresource::Status { &[&["spec"]] } else { &[&["status"]] },
    unimplemented_feature: Some("Resource quota"),
    ..DEFAULT_STRATEGY
};

fn prepare_update(object: &mut Object, old: &Object, sub: Subresource) {
    rules::restore(object, old, if sub == Subresource::Status { "spec" } else { "status" });
}

fn validate_update(object: &Object, old: &Object, sub: Subresource) -> Vec<FieldError> {
    let mut errors = rules::validate_meta_update(object, old);
    let scopes = |o| -> BTreeSet<&str> {
        rules::list(o, &["spec", "scopes"]).iter().filter_map(Value::as_str).collect()
    };
    if sub == Subresource::Main && scopes(object) != scopes(old) {
        let bad: Value = rules::list(object, &["spec", "scopes"]).into();
        errors.push(FieldError::invalid("spec.scopes", bad, object_meta::IMMUTABLE));
    }
    errors
}
