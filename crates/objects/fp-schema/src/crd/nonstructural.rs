//! Computes the `NonStructuralSchema` condition for CRDs stored before structural schemas became
//! mandatory (`apiextensions/pkg/controller/nonstructuralschema`).
//!
//! The `StructuralError` reason, for schemas that cannot be parsed at all, is deliberately not
//! implemented.

use fp_go::regexp::Patterns;
use fp_object::field::{self, FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value};

use super::conditions::Condition;
use super::fields::versions;
use super::validation::structurality;

/// Returns the `NonStructuralSchema` condition, or `None` if there are no violations.
pub fn condition(crd: &Object) -> Option<Condition> {
    let spec = Path::Root.child("spec");
    let mut errors = Vec::new();
    if crd.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true)) {
        let path = spec.child("preserveUnknownFields");
        errors.push(FieldError::invalid(path, true, "must be false"));
    }
    let versions_path = spec.child("versions");
    for (index, version) in versions(crd).iter().enumerate() {
        let schema = version.get("schema").and_then(|s| s.get("openAPIV3Schema"));
        if let Some(schema) = schema.and_then(Value::as_object) {
            let version = versions_path.index(index);
            let schema_path = version.child("schema");
            errors.extend(structurality::validate(
                schema,
                &Patterns::default(),
                &schema_path.child("openAPIV3Schema"),
            ));
        }
    }
    (!errors.is_empty()).then(|| Condition::new(true, "Violations", field::aggregate(&errors)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn violations() {
        let message_for = |preserve: bool, schema: Value| {
            let versions = json!([{"name": "v1", "schema": {"openAPIV3Schema": schema}}]);
            let crd = json!({"spec": {"preserveUnknownFields": preserve, "versions": versions}});
            condition(crd.as_object().expect("an object")).map(|c| c.message)
        };
        assert_eq!(message_for(false, json!({"type": "object"})), None);
        assert_eq!(
            message_for(true, json!({"type": "object", "properties": {"a": {}}})).as_deref(),
            Some(
                "[spec.preserveUnknownFields: Invalid value: true: must be false, \
                 spec.versions[0].schema.openAPIV3Schema.properties[a].type: Required value: must \
                 not be empty for specified object fields]"
            )
        );
    }
}
