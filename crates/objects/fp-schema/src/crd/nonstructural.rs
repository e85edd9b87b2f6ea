//! CRDs that are stored from before schemas had to be structural say so in a condition
//! (`apiextensions/pkg/controller/nonstructuralschema`).
//!
//! Deliberately absent: the condition's reason StructuralError, for schemas that cannot even be
//! read.

use fp_go::regexp::Patterns;
use fp_object::field::{self, FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value};

use super::conditions::Condition;
use super::fields::versions;
use super::validation::structurality;

/// The condition `NonStructuralSchema`; `None`: all is as it should be.
pub fn condition(crd: &Object) -> Option<Condition> {
    let spec = Path::Root.child("spec");
    let mut errors = Vec::new();
    if crd.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true)) {
        let path = spec.child("preserveUnknownFields");
        errors.push(FieldError::invalid(path, true, "must be false"));
    }
    let list = spec.child("versions");
    for (at, version) in versions(crd).iter().enumerate() {
        let schema = version.get("schema").and_then(|s| s.get("openAPIV3Schema"));
        if let Some(schema) = schema.and_then(Value::as_object) {
            let version = list.index(at);
            let of = version.child("schema");
            errors.extend(structurality::validate(
                schema,
                &Patterns::default(),
                &of.child("openAPIV3Schema"),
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
        let of = |preserve: bool, schema: Value| {
            let versions = json!([{"name": "v1", "schema": {"openAPIV3Schema": schema}}]);
            let crd = json!({"spec": {"preserveUnknownFields": preserve, "versions": versions}});
            condition(crd.as_object().expect("an object")).map(|c| c.message)
        };
        assert_eq!(of(false, json!({"type": "object"})), None);
        assert_eq!(
            of(true, json!({"type": "object", "properties": {"a": {}}})).as_deref(),
            Some(
                "[spec.preserveUnknownFields: Invalid value: true: must be false, \
                 spec.versions[0].schema.openAPIV3Schema.properties[a].type: Required value: must \
                 not be empty for specified object fields]"
            )
        );
    }
}
