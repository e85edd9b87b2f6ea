//! Objects as bytes: JSON, YAML, protobuf; whole, or metadata only.
//!
//! An entry's JSON is never parsed to be sent as JSON: lists join it, watches frame it, metadata
//! is cut out of it.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use fp_builtin::tables::meta;
use fp_object::meta::Meta;
use fp_object::proto::{self, Message};
use fp_object::status::Status;
use fp_object::{Object, Value, json};
use fp_verbs::read::list::ListMeta;
use fp_verbs::view::{Content, View};

use crate::negotiate::{Accepted, Format, Shape};

/// An encoded body in the format that was accepted.
pub struct Encoded {
    pub format: Format,
    pub bytes: Bytes,
}

/// An object's JSON, borrowed where the store's bytes serve as they are.
pub fn view_json(view: &View) -> Cow<'_, [u8]> {
    match &view.content {
        Content::Entry(entry) => Cow::Borrowed(&entry.json),
        Content::Object(object) => Cow::Owned(json::to_vec(&**object)),
    }
}

/// An object parsed; cheap when it was made for this answer.
pub fn view_object(view: &View) -> Arc<Object> {
    match &view.content {
        Content::Entry(entry) => Arc::new(entry.object()),
        Content::Object(object) => object.clone(),
    }
}

/// One object.
pub fn object(view: &View, accepted: Accepted) -> Result<Bytes, Status> {
    match accepted.shape {
        Shape::Full => full(view, accepted.format),
        Shape::Partial => partial(view, accepted),
        Shape::Table => Err(Status::internal("a table is made of views")),
    }
}

fn full(view: &View, format: Format) -> Result<Bytes, Status> {
    match format {
        Format::Json => Ok(match &view.content {
            Content::Entry(entry) => entry.json.clone(),
            Content::Object(object) => json::to_vec(&**object).into(),
        }),
        Format::Yaml => Ok(yaml(&Value::Object((*view_object(view)).clone()))),
        Format::Protobuf => {
            let raw = raw_message(view)?;
            let api_version = view.info.api_version(&view.version);
            Ok(proto::wrap(&api_version, &view.info.kind, &raw).into())
        }
    }
}

/// The protobuf of a built-in, without its envelope.
pub fn raw_message(view: &View) -> Result<Vec<u8>, Status> {
    let message = view
        .info
        .proto
        .ok_or_else(|| Status::not_acceptable(format!("{} have no protobuf form", view.info.gr)))?;
    encode_message(message, &view_object(view))
}

fn encode_message(message: &'static Message, object: &Object) -> Result<Vec<u8>, Status> {
    proto::encode(message, object).map_err(Status::internal)
}

/// `PartialObjectMetadata` of an object.
fn partial(view: &View, accepted: Accepted) -> Result<Bytes, Status> {
    let version = accepted.meta_version();
    Ok(match accepted.format {
        Format::Json => partial_json(view, version).into(),
        Format::Yaml => yaml(&Value::Object(partial_object(view, version))),
        Format::Protobuf => {
            proto::wrap(version, "PartialObjectMetadata", &partial_message(view)?).into()
        }
    })
}

pub fn partial_object(view: &View, version: &str) -> Object {
    let mut out = Object::new();
    out.insert("kind".into(), "PartialObjectMetadata".into());
    out.insert("apiVersion".into(), version.into());
    out.insert("metadata".into(), metadata(view));
    out
}

/// The protobuf of an object's metadata, without its envelope.
pub fn partial_message(view: &View) -> Result<Vec<u8>, Status> {
    let object = Object::from_iter([("metadata".to_owned(), metadata(view))]);
    encode_message(&meta::PARTIAL_OBJECT_METADATA, &object)
}

pub fn partial_json(view: &View, version: &str) -> Vec<u8> {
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

fn metadata(view: &View) -> Value {
    view_object(view).at(&["metadata"]).cloned().unwrap_or_else(|| Value::Object(Object::new()))
}

/// An object that is no resource's own: reviews, scales, Status.
pub fn plain(
    object: &Object,
    message: Option<&'static Message>,
    format: Format,
) -> Result<Encoded, Status> {
    let bytes = match (format, message) {
        (Format::Protobuf, Some(message)) => {
            let raw = encode_message(message, object)?;
            proto::wrap(object.api_version(), object.kind(), &raw).into()
        }
        (Format::Yaml, _) => yaml(&Value::Object(object.clone())),
        (Format::Json | Format::Protobuf, _) => {
            let bytes = json::to_vec(object).into();
            return Ok(Encoded { format: Format::Json, bytes });
        }
    };
    Ok(Encoded { format, bytes })
}

/// `metav1.ListMeta` as JSON.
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

/// A value as YAML.
pub fn yaml(value: &Value) -> Bytes {
    fp_object::yaml::to_string(value).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_reads_back() {
        let value = serde_json::json!({
            "a": ["yes", "1", "1e3", "~", "null", "", " x ", "- a", "a: b", "#c", "0x1", "2001-01-01"],
            "lines": "one\ntwo\n\n three\n", "tab": "a\tb", "quote": "it's \"so\"", "bell": "\u{7}",
            "n": [0, -1, 1.5, 1e21, true, false, null], "empty": {"list": [], "map": {}},
            "key: with colon": 1, "y": "n", "long": "word ".repeat(60), "unicode": "\u{1F600}\u{85}\u{2028}",
        });
        let text = yaml(&value);
        let (back, strict) = fp_object::yaml::decode_value(&text).unwrap();
        assert_eq!((back, strict), (value, vec![]), "{}", String::from_utf8_lossy(&text));
    }
}
