//! The names of OpenAPI documents and components, and references to them.

use fp_base::Gv;
use fp_object::Value;
use serde_json::json;
use sha2::Digest;

pub(super) const META_V1: &str = "io.k8s.apimachinery.pkg.apis.meta.v1";
/// How built-in components are named in references.
pub(super) const PREFIX: &str = "#/components/schemas/";

/// The path of a group-version below `/openapi/v3/`, and its URL below `/`.
pub fn path_of(gv: &Gv) -> String {
    if gv.group.is_empty() {
        format!("api/{}", gv.version)
    } else {
        format!("apis/{}/{}", gv.group, gv.version)
    }
}

/// The component of a CRD's kind: the group's domain reversed, `dev.example.home.v1.Lamp`.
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
