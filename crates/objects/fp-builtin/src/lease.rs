//! Lease (`pkg/apis/coordination/validation`, `pkg/registry/coordination/lease`).

use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::{Object, Value, names};
use fp_schema::{Strategy, Subresource};

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

/// The fields for coordinated leader election, which is disabled both here and in Kubernetes 1.36.
const COORDINATED_ELECTION_FIELDS: [&str; 2] = ["strategy", "preferredHolder"];

pub const STRATEGY: Strategy = Strategy {
    prepare_create: |object| {
        for member in COORDINATED_ELECTION_FIELDS {
            object.remove_at(&["spec", member]);
        }
    },
    prepare_update,
    validate,
    validate_update,
    allow_create_on_update: true,
    allow_unconditional_update: false,
    ..DEFAULT_STRATEGY
};

/// Drops the coordinated leader election fields unless the stored Lease already has them.
fn prepare_update(object: &mut Object, old: &Object, _sub: Subresource) {
    for field in COORDINATED_ELECTION_FIELDS {
        if old.at(&["spec", field]).is_none() {
            object.remove_at(&["spec", field]);
        }
    }
}

fn validate(object: &Object) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, true, names::validate_subdomain_name);
    validate_spec(object, &mut errors);
    errors
}

fn validate_update(object: &Object, old: &Object, _sub: Subresource) -> Vec<FieldError> {
    let mut errors = rules::validate_meta_update(object, old);
    validate_spec(object, &mut errors);
    errors
}

fn validate_spec(object: &Object, errors: &mut Vec<FieldError>) {
    let number = |field| object.at(&["spec", field]).and_then(Value::as_i64);
    if let Some(seconds) = number("leaseDurationSeconds").filter(|n| *n <= 0) {
        let path = "spec.leaseDurationSeconds";
        errors.push(FieldError::invalid(path, seconds, "must be greater than 0"));
    }
    if let Some(n_transitions) = number("leaseTransitions").filter(|n| *n < 0) {
        let detail = "must be greater than or equal to 0";
        errors.push(FieldError::invalid("spec.leaseTransitions", n_transitions, detail));
    }
    let strategy = rules::text(object, &["spec", "strategy"]);
    if object.at(&["spec", "strategy"]).is_some_and(|v| !v.is_null()) {
        // Go repeats the field name in this path.
        let path = "spec.strategy.strategy";
        if strategy.contains('/') {
            for message in names::qualified_name_errors(strategy) {
                errors.push(FieldError::invalid(path, strategy, message));
            }
        } else if strategy != "OldestEmulationVersion" {
            errors.push(FieldError::not_supported(path, strategy, &["OldestEmulationVersion"]));
        }
    }
    if strategy.is_empty() && !rules::text(object, &["spec", "preferredHolder"]).is_empty() {
        let detail = "may only be specified if `strategy` is defined";
        errors.push(FieldError::forbidden("spec.preferredHolder", detail));
    }
}
