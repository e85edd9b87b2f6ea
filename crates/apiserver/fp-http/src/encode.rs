//! Encodes objects, or just their metadata, as JSON, YAML or protobuf.
//!
//! JSON responses reuse an entry's bytes without parsing them. Lists concatenate the bytes, watches
//! wrap them in events, and metadata responses slice them.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use fp_builtin::tables::meta;
use fp_object::meta::Meta;
use fp_object::proto::{self, Message};
use fp_object::status::Status;
use fp_object::{Object, Value, json};
use fp_verbs::read::list::ListMeta;
use fp_verbs::view::{ObjectBody, ObjectView};

use crate::negotiate::{Format, NegotiatedMedia, Representation};

/// An encoded body and its format.
pub struct EncodedBody {
    pub format: Format,
    pub bytes: Bytes,
}

/// Returns an object's JSON, borrowing the entry's bytes if possible.
pub fn view_json(view: &ObjectView) -> Cow<'_, [u8]> {
    match &view.body {
        ObjectBody::Entry(entry) => Cow::Borrowed(&entry.json),
        ObjectBody::Object(object) => Cow::Owned(json::to_vec(&**object)),
    }
}

/// Returns the parsed object. This is cheap if the view already holds one.
pub fn view_object(view: &ObjectView) -> Arc<Object> {
    match &view.body {
        ObjectBody::Entry(entry) => Arc::new(entry.object()),
        ObjectBody::Object(object) => object.clone(),
    }
}

/// Encodes a single object in the negotiated format.
pub fn object(view: &ObjectView, negotiated: NegotiatedMedia) -> Result<Bytes, Status> {
    match negotiated.representation {
        Representation::Full => full(view, negotiated.format),
        Representation::Partial => partial(view, negotiated),
        Representation::Table => {
            Err(Status::internal("tables must be encoded by the table printer"))
        }
    }
}

fn full(view: &ObjectView, format: Format) -> Result<Bytes, Status> {
    match format {
        Format::Json => Ok(match &view.body {
            ObjectBody::Entry(entry) => entry.json.clone(),
            ObjectBody::Object(object) => json::to_vec(&**object).into(),
        }),
        Format::Yaml => Ok(yaml(&Value::Object((*view_object(view)).clone()))),
        Format::Protobuf => {
            let raw = raw_message(view)?;
            let api_version = view.info.api_version(&view.version);
            Ok(proto::wrap(&api_version, &view.info.kind, &raw).into())
        }
    }
}

/// Encodes a built-in object as protobuf, without the envelope.
pub fn raw_message(view: &ObjectView) -> Result<Vec<u8>, Status> {
    let message = view.info.proto.ok_or_else(|| {
        Status::not_acceptable(format!("{} cannot be encoded as protobuf", view.info.gr))
    })?;
    encode_message(message, &view_object(view))
}

fn encode_message(message: &'static Message, object: &Object) -> Result<Vec<u8>, Status> {
    proto::encode(message, object).map_err(Status::internal)
}

/// Encodes an object as `PartialObjectMetadata`.
fn partial(view: &ObjectView, negotiated: NegotiatedMedia) -> Result<Bytes, Status> {
    let version = negotiated.meta_version();
    Ok(match negotiated.format {
        Format::Json => partial_json(view, version).into(),
        Format::Yaml => yaml(&Value::Object(partial_object(view, version))),
        Format::Protobuf => {
            proto::wrap(version, "PartialObjectMetadata", &partial_message(view)?).into()
        }
    })
}

pub fn partial_object(view: &ObjectView, version: &str) -> Object {
    let mut out = Object::new();
    out.insert("kind".into(), "PartialObjectMetadata".into());
    out.insert("apiVersion".into(), version.into());
    out.insert("metadata".into(), metadata(view));
    out
}

/// Encodes an object's metadata as protobuf, without the envelope.
pub fn partial_message(view: &ObjectView) -> Result<Vec<u8>, Status> {
    let object = Object::from_iter([("metadata".to_owned(), metadata(view))]);
    encode_message(&meta::PARTIAL_OBJECT_METADATA, &object)
}

pub fn partial_json(view: &ObjectView, version: &str) -> Vec<u8> {
    let body = view_json(view);
    let metadata = json::metadata_slice(&body).unwrap_or(b"{}");
    let mut out = Vec::with_capacity(metadata.len() + 96);
    out.extend_from_slice(b"{\"kind\":\"PartialObjectMetadata\",\"apiVersion\":\"");
    out.extend_from_slice(version.as_bytes());
    out.extend_from_slice(b"\",\"metadata\":");
    out.extend_from_slice(metadata);
    out.push(b'}');
    out
}

fn metadata(view: &ObjectView) -> Value {
    view_object(view).at(&["metadata"]).cloned().unwrap_or_else(|| Value::Object(Object::new()))
}

/// Encodes an object that is not stored, such as a review, a Scale or a Status.
pub fn plain(
    object: &Object,
    message: Option<&'static Message>,
    format: Format,
) -> Result<EncodedBody, Status> {
    let bytes = match (format, message) {
        (Format::Protobuf, Some(message)) => {
            let raw = encode_message(message, object)?;
            proto::wrap(object.api_version(), object.kind(), &raw).into()
        }
        (Format::Yaml, _) => yaml(&Value::Object(object.clone())),
        (Format::Json | Format::Protobuf, _) => {
            let bytes = json::to_vec(object).into();
            return Ok(EncodedBody { format: Format::Json, bytes });
        }
    };
    Ok(EncodedBody { format, bytes })
}

/// Builds the JSON for a `metav1.ListMeta`.
pub fn meta_object(list_meta: &ListMeta) -> Object {
    let mut out = Object::new();
    if !list_meta.resource_version.is_empty() {
        out.insert("resourceVersion".into(), list_meta.resource_version.as_str().into());
    }
    if let Some(token) = &list_meta.continue_token {
        out.insert("continue".into(), token.as_str().into());
    }
    if let Some(remaining) = list_meta.remaining {
        out.insert("remainingItemCount".into(), remaining.into());
    }
    out
}

pub fn yaml(value: &Value) -> Bytes {
    fp_object::yaml::to_string(value).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_round_trips() {
        let value = serde_json::json!({
            "a": ["yes", "1", "1e3", "~", "null", "", " x ", "- a", "a: b", "#c", "0x1", "2001-01-01"],
            "lines": "one\ntwo\n\n three\n", "tab": "a\tb", "quote": "it's \"so\"", "bell": "\u{7}",
            "n": [0, -1, 1.5, 1e21, true, false, null], "empty": {"list": [], "map": {}},
            "key: with colon": 1, "y": "n", "long": "word ".repeat(60), "unicode": "\u{1F600}\u{85}\u{2028}",
        });
        let text = yaml(&value);
        let (decoded, strict) = fp_object::yaml::decode_value(&text).unwrap();
        assert_eq!((decoded, strict), (value, vec![]), "{}", String::from_utf8_lossy(&text));
    }
}
