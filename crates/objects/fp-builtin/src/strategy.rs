//! The default strategy, which each built-in kind overrides in part.

use fp_schema::Strategy;
use sha2::Digest;

use crate::rules;

/// A kind that has no rules of its own: what the others start from.
pub(crate) const PLAIN: Strategy = Strategy {
    default: rules::change_nothing,
    prepare_create: rules::change_nothing,
    prepare_update: rules::keep_nothing,
    validate: |_| Vec::new(),
    validate_update: rules::meta_update_only,
    field_labels: &[],
    field_value: rules::no_field_value,
    allow_create_on_update: false,
    allow_unconditional_update: true,
    reset_fields: |_| &[],
    subresources: &[],
    grace_secs: None,
    create_not_built: None,
    virtual_only: false,
};
