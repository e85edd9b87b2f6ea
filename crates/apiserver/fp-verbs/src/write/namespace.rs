//! Namespaces, which are deleted and addressed differently from other resources.

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::ResourceInfo;

pub fn is_namespace(info: &ResourceInfo) -> bool {
    info.gr.group.is_empty() && &*info.gr.resource == "namespaces"
}

/// Returns whether a namespace has any `spec.finalizers`.
pub fn has_spec_finalizers(namespace: &Object) -> bool {
    namespace.at(&["spec", "finalizers"]).and_then(Value::as_array).is_some_and(|l| !l.is_empty())
}
