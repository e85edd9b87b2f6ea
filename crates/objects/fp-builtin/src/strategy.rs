//! The default strategy, which each built-in kind overrides in part.

use fp_schema::Strategy;

use crate::rules;

/// The strategy without any kind-specific rules, which the other strategies extend.
pub(crate) const DEFAULT_STRATEGY: Strategy = Strategy {
    default: rules::noop,
    prepare_create: rules::noop,
    prepare_update: rules::noop_update,
    validate: |_| Vec::new(),
    validate_update: rules::validate_meta_update_only,
    field_labels: &[],
    field_value: rules::no_field_value,
    allow_create_on_update: false,
    allow_unconditional_update: true,
    reset_fields: |_| &[],
    subresources: &[],
    grace_secs: None,
    unimplemented_feature: None,
    never_stored: false,
};
