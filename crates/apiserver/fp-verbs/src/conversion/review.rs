//! ConversionReview: what is asked, what may come back.

use fp_base::well_known::CLUSTER;
use fp_object::field::{self, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, json as text, object_meta};
use serde_json::json;

const GROUP: &str = "apiextensions.k8s.io";

/// One question.
pub struct Review<'a> {
    /// `v1` or `v1beta1`.
    pub version: &'static str,
    pub uid: String,
    /// The `apiVersion` that is wanted.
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

    /// The objects of an answer, or why there are none.
    pub fn answer(&self, code: u16, body: &[u8]) -> Result<Vec<Value>, String> {
        if !(200..300).contains(&code) {
            return Err(refusal(code, body));
        }
        let review = text::decode(body).map_err(|e| e.to_string())?.object;
        let response = review.get("response").and_then(Value::as_object);
        // v1beta1 never checked who answers what; its webhooks are taken as they are.
        if self.version == "v1" {
            let wanted = format!("{GROUP}/v1");
            if review.api_version() != wanted || review.kind() != "ConversionReview" {
                let (is, kind) = (review.api_version(), review.kind());
                return Err(format!(
                    "expected webhook response of {wanted}, Kind=ConversionReview, got {is}, Kind={kind}"
                ));
            }
            let uid = response.and_then(|r| r.text(&["uid"])).unwrap_or("");
            if response.is_some() && uid != self.uid {
                let (asked, is) = (fp_go::quote(&self.uid), fp_go::quote(uid));
                return Err(format!("expected response.uid={asked}, got {is}"));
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

    /// Puts each answer in the place of the object it is for.
    pub fn accept(
        &self,
        originals: Vec<Object>,
        answers: Vec<Value>,
    ) -> Result<Vec<Object>, String> {
        if answers.len() != originals.len() {
            let (got, wanted) = (answers.len(), originals.len());
            return Err(format!("returned {got} objects, expected {wanted}"));
        }
        let pairs = originals.into_iter().zip(answers).enumerate();
        let converted = pairs.map(|(at, (original, answer))| self.one(at, original, answer));
        converted.collect()
    }

    fn one(&self, at: usize, original: Object, answer: Value) -> Result<Object, String> {
        let invalid = |why: String| format!("returned invalid object at index {at}: {why}");
        let Value::Object(mut object) = answer else {
            return Err(invalid("it is no object".to_owned()));
        };
        let (wanted, is) = (self.to, object.api_version());
        if is != wanted {
            return Err(invalid(format!(
                "invalid groupVersion (expected {wanted}, received {is})"
            )));
        }
        let (wanted, is) = (original.kind(), object.kind());
        if is != wanted {
            return Err(invalid(format!("invalid kind (expected {wanted}, received {is})")));
        }
        for (what, was, is) in [
            ("name", original.name(), object.name()),
            ("namespace", original.namespace(), object.namespace()),
            ("UID", original.uid(), object.uid()),
        ] {
            if was != is {
                let why = format!("must have the same {what}: {was} != {is}");
                return Err(format!("returned invalid object: {why}"));
            }
        }
        let metadata = restored(&original, &object)
            .map_err(|why| format!("returned invalid metadata: {why}"))?;
        object.insert("metadata".into(), metadata.into());
        Ok(object)
    }
}

/// The metadata of the original with the labels and annotations of the answer.
fn restored(original: &Object, converted: &Object) -> Result<Object, String> {
    let answered = match converted.get("metadata") {
        None => return Err("missing metadata in converted object".to_owned()),
        Some(Value::Object(metadata)) => metadata,
        Some(other) => {
            let kind = fp_go::type_of(other);
            return Err(format!("invalid metadata of type {kind} in converted object"));
        }
    };
    let mut out = original.get("metadata").and_then(Value::as_object).cloned().unwrap_or_default();
    for name in ["labels", "annotations"] {
        let pairs = match answered.get(name) {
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
            check_pairs(name, pairs)?;
        }
    }
    // Only the server says which cluster an object is in.
    if let Some(cluster) = original.annotation(CLUSTER) {
        let annotations = out.entry("annotations").or_insert_with(|| Object::new().into());
        annotations[CLUSTER] = cluster.into();
    } else if let Some(Value::Object(annotations)) = out.get_mut("annotations") {
        annotations.remove(CLUSTER);
    }
    Ok(out)
}

fn check_pairs(name: &str, pairs: &Object) -> Result<(), String> {
    let metadata = Path::Root.child("metadata");
    let mut errors = Vec::new();
    match name {
        "labels" => object_meta::validate_labels(pairs, metadata.child("labels"), &mut errors),
        // Kubernetes' own slip: the path lacks an s.
        _ => object_meta::validate_annotations(pairs, metadata.child("annotation"), &mut errors),
    }
    if errors.is_empty() { Ok(()) } else { Err(field::aggregate(&errors)) }
}

/// What client-go makes of an answer that is no success (`api/errors`, `NewGenericServerResponse`).
fn refusal(code: u16, body: &[u8]) -> String {
    const SHOWN_BYTES_MAX: usize = 2048;
    if let Ok(decoded) = text::decode(body)
        && decoded.object.kind() == "Status"
        && let Some(message) = decoded.object.text(&["message"])
    {
        return message.to_owned();
    }
    let shown = String::from_utf8_lossy(&body[..body.len().min(SHOWN_BYTES_MAX)]);
    fp_object::status::generic_message(code, shown.trim())
}

#[cfg(test)]
mod tests;
