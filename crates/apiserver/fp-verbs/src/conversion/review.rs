//! Builds ConversionReview requests and validates the responses.

use fp_base::well_known::CLUSTER;
use fp_object::field::{self, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, json as text, object_meta};
use serde_json::json;

const GROUP: &str = "apiextensions.k8s.io";

/// A single call to a conversion webhook.
pub struct Review<'a> {
    /// `v1` or `v1beta1`.
    pub version: &'static str,
    pub uid: String,
    /// The desired `apiVersion`.
    pub to: &'a str,
}

impl Review<'_> {
    pub fn request(&self, objects: &[Object]) -> Value {
        json!({
            "kind": "ConversionReview",
            "apiVersion": format!("{GROUP}/{}", self.version),
            "request": {"uid": self.uid, "desiredAPIVersion": self.to, "objects": objects},
        })
    }

    /// Extracts the converted objects from a webhook response.
    pub fn parse_response(&self, code: u16, body: &[u8]) -> Result<Vec<Value>, String> {
        if !(200..300).contains(&code) {
            return Err(error_message(code, body));
        }
        let review = text::decode(body).map_err(|e| e.to_string())?.object;
        let response = review.get("response").and_then(Value::as_object);
        // Kubernetes does not check the kind or uid of v1beta1 responses.
        if self.version == "v1" {
            let expected = format!("{GROUP}/v1");
            if review.api_version() != expected || review.kind() != "ConversionReview" {
                let (actual, kind) = (review.api_version(), review.kind());
                return Err(format!(
                    "expected webhook response of {expected}, Kind=ConversionReview, got {actual}, Kind={kind}"
                ));
            }
            let uid = response.and_then(|r| r.text(&["uid"])).unwrap_or("");
            if response.is_some() && uid != self.uid {
                let (expected_uid, actual) = (fp_go::quote(&self.uid), fp_go::quote(uid));
                return Err(format!("expected response.uid={expected_uid}, got {actual}"));
            }
        }
        let response = response.ok_or("no response provided")?;
        let status = response.text(&["result", "status"]).unwrap_or("");
        if status != "Success" {
            let message = response.text(&["result", "message"]).filter(|m| !m.is_empty());
            return Err(message.map_or_else(
                || format!("response.result.status was '{status}', not 'Success'"),
                str::to_owned,
            ));
        }
        let converted = response.get("convertedObjects").and_then(Value::as_array);
        Ok(converted.cloned().unwrap_or_default())
    }

    /// Validates each converted object against its original and restores its metadata.
    pub fn validate_objects(
        &self,
        originals: Vec<Object>,
        returned: Vec<Value>,
    ) -> Result<Vec<Object>, String> {
        if returned.len() != originals.len() {
            let (got, expected) = (returned.len(), originals.len());
            return Err(format!("returned {got} objects, expected {expected}"));
        }
        let pairs = originals.into_iter().zip(returned).enumerate();
        let converted =
            pairs.map(|(index, (original, value))| self.validate_object(index, original, value));
        converted.collect()
    }

    fn validate_object(
        &self,
        index: usize,
        original: Object,
        value: Value,
    ) -> Result<Object, String> {
        let invalid =
            |reason: String| format!("returned invalid object at index {index}: {reason}");
        let Value::Object(mut object) = value else {
            return Err(invalid("not an object".to_owned()));
        };
        let (expected, actual) = (self.to, object.api_version());
        if actual != expected {
            return Err(invalid(format!(
                "invalid groupVersion (expected {expected}, received {actual})"
            )));
        }
        let (expected, actual) = (original.kind(), object.kind());
        if actual != expected {
            return Err(invalid(format!("invalid kind (expected {expected}, received {actual})")));
        }
        for (field_name, before, actual) in [
            ("name", original.name(), object.name()),
            ("namespace", original.namespace(), object.namespace()),
            ("UID", original.uid(), object.uid()),
        ] {
            if before != actual {
                let reason = format!("must have the same {field_name}: {before} != {actual}");
                return Err(format!("returned invalid object: {reason}"));
            }
        }
        let metadata = restore_metadata(&original, &object)
            .map_err(|reason| format!("returned invalid metadata: {reason}"))?;
        object.insert("metadata".into(), metadata.into());
        Ok(object)
    }
}

/// Returns the original metadata with the labels and annotations of the converted object.
fn restore_metadata(original: &Object, converted: &Object) -> Result<Object, String> {
    let returned = match converted.get("metadata") {
        None => return Err("missing metadata in converted object".to_owned()),
        Some(Value::Object(metadata)) => metadata,
        Some(other) => {
            let kind = fp_go::type_of(other);
            return Err(format!("invalid metadata of type {kind} in converted object"));
        }
    };
    let mut out = original.get("metadata").and_then(Value::as_object).cloned().unwrap_or_default();
    for name in ["labels", "annotations"] {
        let pairs = match returned.get(name) {
            None | Some(Value::Null) => {
                out.remove(name);
                continue;
            }
            Some(Value::Object(pairs)) => pairs,
            Some(other) => {
                let kind = fp_go::type_of(other);
                return Err(format!("invalid metadata.{name} of type {kind} in converted object"));
            }
        };
        if let Some((key, value)) = pairs.iter().find(|(_, value)| !value.is_string()) {
            let kind = fp_go::type_of(value);
            return Err(format!(
                "metadata.{name}[{key}] must be a string, but is {kind} in converted object"
            ));
        }
        let changed = out.get(name).and_then(Value::as_object) != Some(pairs);
        out.insert(name.into(), Value::Object(pairs.clone()));
        if changed {
            validate_labels_or_annotations(name, pairs)?;
        }
    }
    // A webhook must not change the cluster annotation.
    if let Some(cluster) = original.annotation(CLUSTER) {
        let annotations = out.entry("annotations").or_insert_with(|| Object::new().into());
        annotations[CLUSTER] = cluster.into();
    } else if let Some(Value::Object(annotations)) = out.get_mut("annotations") {
        annotations.remove(CLUSTER);
    }
    Ok(out)
}

fn validate_labels_or_annotations(name: &str, pairs: &Object) -> Result<(), String> {
    let metadata = Path::Root.child("metadata");
    let mut errors = Vec::new();
    match name {
        "labels" => object_meta::validate_labels(pairs, metadata.child("labels"), &mut errors),
        // The missing "s" reproduces a typo in Kubernetes.
        _ => object_meta::validate_annotations(pairs, metadata.child("annotation"), &mut errors),
    }
    if errors.is_empty() { Ok(()) } else { Err(field::aggregate(&errors)) }
}

/// Returns client-go's message for an unsuccessful response (`NewGenericServerResponse` in
/// `api/errors`).
fn error_message(code: u16, body: &[u8]) -> String {
    const EXCERPT_BYTES_MAX: usize = 2048;
    if let Ok(decoded) = text::decode(body)
        && decoded.object.kind() == "Status"
        && let Some(message) = decoded.object.text(&["message"])
    {
        return message.to_owned();
    }
    let excerpt = String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES_MAX)]);
    fp_object::status::generic_message(code, excerpt.trim())
}

#[cfg(test)]
mod tests;
