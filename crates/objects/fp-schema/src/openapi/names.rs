//! The names of OpenAPI documents and components, and references to them.

use fp_base::Gv;
use fp_object::Value;
use serde_json::json;

pub(super) const META_V1: &str = "io.k8s.apimachinery.pkg.apis.meta.v1";
/// The prefix of component references.
pub(super) const PREFIX: &str = "#/components/schemas/";

/// Returns the path of a group-version, relative to either `/openapi/v3/` or `/`.
pub fn path_of(gv: &Gv) -> String {
    if gv.group.is_empty() {
        format!("api/{}", gv.version)
    } else {
        format!("apis/{}/{}", gv.group, gv.version)
    }
}

/// Returns the component name for a CRD's kind, with the group reversed:
/// `dev.example.home.v1.Lamp`.
pub fn component_name(group: &str, version: &str, kind: &str) -> String {
    let package = match group {
        "" => "io.k8s.api.core".to_owned(),
        group => group.split('.').rev().collect::<Vec<_>>().join("."),
    };
    format!("{package}.{version}.{kind}")
}

pub(super) fn meta_v1(name: &str) -> Value {
    reference(&format!("{META_V1}.{name}"))
}

pub(super) fn reference(component: &str) -> Value {
    json!({"$ref": format!("{PREFIX}{component}")})
}
