//! The names of the built-in resources, in the same format as a CRD's accepted names.
//!
//! CRDs and exports cannot use these names. Otherwise an export that defines `secrets` would
//! receive the Secrets of every workspace that binds it.

use std::sync::{Arc, LazyLock};

use fp_object::Object;
use fp_schema::ResourceInfo;
use serde_json::{Value, json};

/// Returns a stub CRD for each built-in resource.
pub fn definitions() -> &'static [Arc<Object>] {
    static ALL: LazyLock<Vec<Arc<Object>>> =
        LazyLock::new(|| fp_builtin::resources().iter().map(|info| definition(info)).collect());
    &ALL
}

/// Builds a stub CRD with the group and accepted names of a resource. It has no UID.
pub fn definition(info: &ResourceInfo) -> Arc<Object> {
    let names = json!({
        "plural": &*info.gr.resource, "singular": &*info.singular, "shortNames": info.short_names,
        "kind": &*info.kind, "listKind": &*info.list_kind,
    });
    let definition = json!({
        "metadata": {"name": info.gr.to_string()},
        "spec": {"group": &*info.gr.group},
        "status": {"acceptedNames": names},
    });
    match definition {
        Value::Object(definition) => Arc::new(definition),
        _ => unreachable!("built from an object literal"),
    }
}
