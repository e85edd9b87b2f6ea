//! Kubernetes' descriptions of its own types and fields, which appear in API responses. The text
//! comes from the `k8s-openapi` crate rather than this repository.

use std::collections::HashMap;
use std::sync::LazyLock;

use fp_object::Value;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Status};
use schemars::{JsonSchema, SchemaGenerator};

/// The descriptions of a type and its fields.
#[derive(Default)]
pub struct TypeDocs {
    text: String,
    fields: HashMap<String, String>,
}

static METADATA: LazyLock<TypeDocs> = LazyLock::new(TypeDocs::of::<ObjectMeta>);
/// Any kind works here, because they all describe `apiVersion`, `kind` and `metadata` identically.
static OBJECT: LazyLock<TypeDocs> = LazyLock::new(TypeDocs::of::<ConfigMap>);
/// `Status` is used because it has list metadata.
static LIST: LazyLock<TypeDocs> = LazyLock::new(TypeDocs::of::<Status>);
static OPTIONS: LazyLock<TypeDocs> = LazyLock::new(TypeDocs::of::<DeleteOptions>);

/// Returns the description of a `metadata` field, or an empty string if the field is unknown.
pub fn metadata(field: &str) -> &'static str {
    METADATA.field(field)
}

/// Returns the description of an object's `apiVersion`, `kind` or `metadata`.
pub fn object(field: &str) -> &'static str {
    OBJECT.field(field)
}

/// Returns the description of a list's `apiVersion`, `kind` or `metadata`.
pub fn list(field: &str) -> &'static str {
    LIST.field(field)
}

/// Returns the description of a delete option, or an empty string for other options. The
/// description of `dryRun` applies to all verbs.
pub fn option(name: &str) -> &'static str {
    OPTIONS.field(name)
}

/// Returns the descriptions of the types that `register` adds and the types they reference, keyed
/// by component name.
pub fn types(register: impl FnOnce(&mut SchemaGenerator)) -> HashMap<String, TypeDocs> {
    let mut generator = SchemaGenerator::default();
    register(&mut generator);
    let schemas = generator.take_definitions(false);
    schemas.into_iter().map(|(name, schema)| (name, TypeDocs::from_schema(&schema))).collect()
}

/// Sets the `description` of a schema, unless `text` is empty.
pub fn describe(schema: &mut Value, text: &str) {
    if let Some(schema) = schema.as_object_mut().filter(|_| !text.is_empty()) {
        schema.insert("description".into(), text.into());
    }
}

impl TypeDocs {
    fn of<T: JsonSchema>() -> Self {
        Self::from_schema(T::json_schema(&mut SchemaGenerator::default()).as_value())
    }

    fn from_schema(schema: &Value) -> Self {
        let text = |schema: &Value| schema["description"].as_str().unwrap_or("").to_owned();
        let fields = schema["properties"].as_object().into_iter().flatten();
        Self {
            text: text(schema),
            fields: fields.map(|(name, field)| (name.clone(), text(field))).collect(),
        }
    }

    /// Returns the description of a field, or an empty string if the field is unknown.
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// Adds the descriptions to this type's OpenAPI component.
    pub fn describe(&self, component: &mut Value) {
        describe(component, &self.text);
        let fields = component.get_mut("properties").and_then(Value::as_object_mut);
        for (name, field) in fields.into_iter().flatten() {
            describe(field, self.field(name));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn fields_are_described() {
        for field in ["name", "creationTimestamp"] {
            assert!(super::metadata(field).len() > 40, "{field}");
        }
        assert_eq!(super::metadata("shade"), "");
        for field in ["apiVersion", "kind", "metadata"] {
            assert!(super::object(field).len() > 40, "{field}");
            assert!(super::list(field).len() > 40, "{field}");
        }
        assert!(super::option("propagationPolicy").len() > 40);
        assert_eq!(super::option("watch"), "");
    }
}
