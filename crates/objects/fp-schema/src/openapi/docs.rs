//! What Kubernetes says of its own types and fields. The texts are part of its answers, and are not
//! ours: they come from the dependency that ships them.

use std::collections::HashMap;
use std::sync::LazyLock;

use fp_object::Value;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Status};
use schemars::{JsonSchema, SchemaGenerator};

/// What a type says of itself and of its fields.
#[derive(Default)]
pub struct Type {
    text: String,
    fields: HashMap<String, String>,
}

static METADATA: LazyLock<Type> = LazyLock::new(Type::of::<ObjectMeta>);
/// One kind for all: what they say of `apiVersion`, `kind` and `metadata` is the same.
static OBJECT: LazyLock<Type> = LazyLock::new(Type::of::<ConfigMap>);
/// It has the metadata of a list.
static LIST: LazyLock<Type> = LazyLock::new(Type::of::<Status>);
static OPTIONS: LazyLock<Type> = LazyLock::new(Type::of::<DeleteOptions>);

/// The description of a field of `metadata`, empty for one that there is not.
pub fn metadata(field: &str) -> &'static str {
    METADATA.field(field)
}

/// The description of `apiVersion`, `kind` or `metadata` of any object.
pub fn object(field: &str) -> &'static str {
    OBJECT.field(field)
}

/// The description of `apiVersion`, `kind` or `metadata` of any list.
pub fn list(field: &str) -> &'static str {
    LIST.field(field)
}

/// The description of an option of a delete, empty for any other. `dryRun` says the same wherever
/// it is.
pub fn option(name: &str) -> &'static str {
    OPTIONS.field(name)
}

/// The types that `fill` asks for and those that they refer to, by the name of their component.
pub fn types(fill: impl FnOnce(&mut SchemaGenerator)) -> HashMap<String, Type> {
    let mut generator = SchemaGenerator::default();
    fill(&mut generator);
    let schemas = generator.take_definitions(false);
    schemas.into_iter().map(|(name, schema)| (name, Type::read(&schema))).collect()
}

/// Says it of a schema, unless there is nothing to say.
pub fn describe(schema: &mut Value, text: &str) {
    if let Some(schema) = schema.as_object_mut().filter(|_| !text.is_empty()) {
        schema.insert("description".into(), text.into());
    }
}

impl Type {
    fn of<T: JsonSchema>() -> Self {
        Self::read(T::json_schema(&mut SchemaGenerator::default()).as_value())
    }

    fn read(schema: &Value) -> Self {
        let text = |schema: &Value| schema["description"].as_str().unwrap_or("").to_owned();
        let fields = schema["properties"].as_object().into_iter().flatten();
        Self {
            text: text(schema),
            fields: fields.map(|(name, field)| (name.clone(), text(field))).collect(),
        }
    }

    /// Of a field, empty for one that there is not.
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// Writes the texts into the component of this type.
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
