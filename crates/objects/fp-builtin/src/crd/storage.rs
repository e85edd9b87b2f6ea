//! Converts CRDs to and from their storage format, which is `apiextensions.k8s.io/v1beta1` JSON in
//! Go's field order (`apiextensions/v1/conversion.go`, `apiextensions/v1beta1/defaults.go`).
//!
//! In v1beta1, the schema, columns, subresources and selectable fields move up to `spec` if all
//! versions share them. The webhook fields are directly under `spec.conversion`.

use fp_object::meta::Meta;
use fp_object::{Object, Value, json as json_text, proto};
use serde_json::json;

use crate::rules;
use crate::tables::{apiextensions, apiextensions_v1beta1};

const V1: &str = "apiextensions.k8s.io/v1";
const V1BETA1: &str = "apiextensions.k8s.io/v1beta1";

/// The fields that can move up to `spec`, as (name in a version, name in `spec`).
const SHARED: [(&str, &str); 4] = [
    ("subresources", "subresources"),
    ("schema", "validation"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// An error from converting a CRD to or from its storage format.
#[derive(Debug)]
pub enum Error {
    Json(json_text::Error),
    InvalidField(proto::Error),
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("decode stored CustomResourceDefinition")
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Json(error) => Some(error),
            Self::InvalidField(error) => Some(error),
        }
    }
}

/// Encodes a v1 CRD exactly as Kubernetes would store it.
///
/// # Errors
/// Fails if a member does not match the type of its Go field.
pub fn encode_stored(crd: &Object) -> Result<Vec<u8>, Error> {
    let stored = to_storage(crd)?;
    let mut bytes = proto::to_json(&apiextensions_v1beta1::CUSTOM_RESOURCE_DEFINITION, &stored);
    bytes.push(b'\n');
    Ok(bytes)
}

/// Decodes stored bytes into a v1 CRD.
///
/// # Errors
/// Fails if the bytes are not a JSON object, or if a member does not match the type of its Go
/// field.
pub fn decode_stored(bytes: &[u8]) -> Result<Object, Error> {
    from_storage(&json_text::decode(bytes).map_err(Error::Json)?.object)
}

/// Converts a v1 CRD to v1beta1.
pub fn to_storage(crd: &Object) -> Result<Object, Error> {
    let mut out = crd.clone();
    out.insert("apiVersion".into(), V1BETA1.into());
    let spec = out.map_mut(&["spec"]);
    if let Some(first) = rules::list(spec, &["versions"]).first() {
        let name = first.get("name").cloned().unwrap_or_default();
        spec.insert("version".into(), name);
    }
    for (version_key, spec_key) in SHARED {
        hoist(spec, version_key, spec_key);
    }
    rename_column_paths(spec, "jsonPath", "JSONPath");
    if let Some(conversion) = rules::object_mut(spec, "conversion")
        && let Some(Value::Object(mut webhook)) = conversion.remove("webhook")
    {
        move_member(&mut webhook, "clientConfig", conversion, "webhookClientConfig");
        let versions = "conversionReviewVersions";
        move_member(&mut webhook, versions, conversion, versions);
    }
    rules::set_default(spec, "preserveUnknownFields", false);
    proto::conform(&apiextensions_v1beta1::CUSTOM_RESOURCE_DEFINITION, &out, &mut Vec::new())
        .map_err(Error::InvalidField)
}

/// Applies the v1beta1 defaults to a stored CRD and converts it to v1.
pub fn from_storage(stored: &Object) -> Result<Object, Error> {
    let mut out = stored.clone();
    out.insert("apiVersion".into(), V1.into());
    let spec = out.map_mut(&["spec"]);
    default_v1beta1(spec);
    spec.remove("version");
    for (version_key, spec_key) in SHARED {
        let Some(shared) = spec.remove(spec_key).filter(|v| !v.is_null()) else { continue };
        for version in rules::objects_mut(spec, "versions") {
            version.insert(version_key.into(), shared.clone());
        }
    }
    rename_column_paths(spec, "JSONPath", "jsonPath");
    if let Some(conversion) = rules::object_mut(spec, "conversion") {
        let mut webhook = Object::new();
        move_member(conversion, "webhookClientConfig", &mut webhook, "clientConfig");
        move_member(
            conversion,
            "conversionReviewVersions",
            &mut webhook,
            "conversionReviewVersions",
        );
        if !webhook.is_empty() {
            conversion.insert("webhook".into(), webhook.into());
        }
    }
    proto::conform(&apiextensions::CUSTOM_RESOURCE_DEFINITION, &out, &mut Vec::new())
        .map_err(Error::InvalidField)
}

fn default_v1beta1(spec: &mut Object) {
    super::default_names(spec);
    rules::set_default(spec, "scope", "Namespaced");
    let version = rules::text(spec, &["version"]).to_owned();
    if rules::list(spec, &["versions"]).is_empty() && !version.is_empty() {
        let only = json!([{"name": version, "storage": true, "served": true}]);
        spec.insert("versions".into(), only);
    }
    rules::set_default(spec, "conversion", json!({"strategy": "None"}));
    rules::set_default(spec, "preserveUnknownFields", true);
    let Some(conversion) = rules::object_mut(spec, "conversion") else { return };
    if conversion.get("strategy").is_some_and(|s| s == "Webhook") {
        rules::set_default(conversion, "conversionReviewVersions", json!(["v1beta1"]));
    }
    let service = conversion.get_mut("webhookClientConfig").and_then(|c| c.get_mut("service"));
    if let Some(service) = service.and_then(Value::as_object_mut) {
        rules::set_default(service, "port", 443);
    }
}

/// Moves a member to `spec` if it is identical in all versions. Missing and empty values are equal,
/// as in Kubernetes' semantic equality.
fn hoist(spec: &mut Object, version_key: &str, spec_key: &str) {
    let value_in = |version: &Value| -> Option<Value> {
        let value = version.get(version_key)?;
        let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        (!is_empty).then(|| value.clone())
    };
    let versions = rules::list(spec, &["versions"]);
    let Some(first) = versions.first().map(value_in) else { return };
    if !versions[1..].iter().all(|version| value_in(version) == first) {
        return;
    }
    for version in rules::objects_mut(spec, "versions") {
        version.remove(version_key);
    }
    if let Some(shared) = first {
        spec.insert(spec_key.into(), shared);
    }
}

fn rename_column_paths(spec: &mut Object, from: &str, to: &str) {
    fn rename(parent: &mut Object, from: &str, to: &str) {
        for column in rules::objects_mut(parent, "additionalPrinterColumns") {
            if let Some(path) = column.remove(from) {
                column.insert(to.into(), path);
            }
        }
    }
    rename(spec, from, to);
    for version in rules::objects_mut(spec, "versions") {
        rename(version, from, to);
    }
}

fn move_member(from: &mut Object, name: &str, to: &mut Object, new_name: &str) {
    if let Some(value) = from.remove(name).filter(|v| !v.is_null()) {
        to.insert(new_name.into(), value);
    }
}
