//! Server-side apply merge schemas for the built-in kinds.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use fp_object::{Object, Value};
use fp_schema::ResourceInfo;
use fp_schema::merge::Schema;
use parking_lot::Mutex;

use crate::openapi;

/// The types of `apiextensions.k8s.io/v1`, which no OpenAPI document publishes.
static APIEXTENSIONS: LazyLock<Object> = LazyLock::new(|| {
    let text = include_str!("../data/apiextensions.json");
    serde_json::from_str(text).expect("the embedded data file is a JSON object")
});

/// A cache keyed by component name, with at most one entry per built-in kind.
static SCHEMAS: LazyLock<Mutex<HashMap<&'static str, Arc<Schema>>>> = LazyLock::new(Mutex::default);

/// Returns the schema of a component, including components that OpenAPI does not publish.
pub fn component(name: &str) -> Option<&'static Value> {
    openapi::component(name).or_else(|| APIEXTENSIONS.get(name))
}

/// Returns the merge schema of a built-in kind, building it on first use. Returns `None` for custom
/// resources.
pub fn schema(info: &ResourceInfo) -> Option<Arc<Schema>> {
    let name = info.proto?.name;
    let mut schemas = SCHEMAS.lock();
    let build = || Arc::new(Schema::builtin(name, &component));
    Some(schemas.entry(name).or_insert_with(build).clone())
}

#[cfg(test)]
mod tests {
    use fp_schema::merge::{ListKind, TypeId};

    use super::*;

    #[test]
    fn every_kind_has_merge_schema() {
        for info in crate::resources() {
            let schema = schema(info).unwrap();
            let root = schema.node(schema.root()).map.as_ref().unwrap();
            assert!(root.field("metadata").is_some(), "{}", info.kind);
            assert_ne!(schema.root(), TypeId::DEDUCED, "{}", info.kind);
        }
    }

    #[test]
    fn crd_conditions_merge_by_type() {
        let info = crate::resource("apiextensions.k8s.io", "customresourcedefinitions").unwrap();
        let schema = schema(info).unwrap();
        let field = |id, name: &str| schema.node(id).map.as_ref().unwrap().field(name).unwrap().id;
        let status = field(schema.root(), "status");
        let conditions = schema.node(field(status, "conditions")).list.as_ref().unwrap();
        assert_eq!(conditions.kind, ListKind::Map(Box::new(["type".into()])));
        let versions = field(field(schema.root(), "spec"), "versions");
        assert_eq!(schema.node(versions).list.as_ref().unwrap().kind, ListKind::Atomic);
    }
}
