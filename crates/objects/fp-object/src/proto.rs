//! Converts between JSON and Kubernetes protobuf using message descriptors, following gogo's
//! zero-value rules.
//!
//! A [`Message`] describes the protobuf and JSON encodings of one Go type. Four functions use it:
//!
//! - [`encode`] and [`decode`] convert between JSON and the wire format.
//! - [`conform`] normalizes JSON as a round trip through the Go type would.
//! - [`to_json`] writes JSON in Go's field order.
//!
//! Invariants: descriptors list fields in tag order, which is also the wire order. Malformed input
//! returns an [`Error`] and never panics. Recursion stops at [`DEPTH_MAX`].

mod conform;
mod decode;
mod encode;
mod envelope;
mod gojson;
mod layout;
pub mod meta;
mod scalar;
#[cfg(test)]
mod tests;
pub mod wire;

pub use conform::conform;
pub use decode::{decode, decode_body, decode_text};
pub use encode::encode;
pub use envelope::{
    FRAME_BYTES_MAX, FrameAndRest, PREFIX, Unknown, envelope, frame, unframe, unwrap,
    unwrap_watch_event, watch_event, wrap,
};
pub use gojson::to_json;

use crate::json::BYTES_MAX;

/// The maximum nesting depth of messages. Kubernetes' own types stay under 20 levels, but JSON
/// schemas are recursive.
pub const DEPTH_MAX: usize = 200;

/// The type of a field's value, which determines its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    Bool,
    Int32,
    Int64,
    Double,
    /// A Go string, or a named string type.
    String,
    /// Base64 in JSON.
    Bytes,
    Message(&'static Message),
    /// A named Go string slice (`ExtraValue`, `Verbs`): `{repeated string = 1}` on the wire and a
    /// list in JSON.
    Strings,
    /// `metav1.Time`: RFC 3339 in JSON, `{seconds, nanos}` on the wire, nanoseconds always zero.
    Time,
    /// `metav1.MicroTime`: like `Time`, but with microsecond precision.
    MicroTime,
    /// `resource.Quantity`: `{string}`.
    Quantity,
    /// `runtime.RawExtension`: `{raw}`, any JSON.
    RawExtension,
    /// `metav1.FieldsV1`: `{Raw}`, any JSON.
    FieldsV1,
    /// `apiextensions.JSON`: `{raw}`, any JSON.
    Json,
    /// `JSONSchemaPropsOrBool`: `{allows = 1, schema = 2}`.
    SchemaOrBool(&'static Message),
    /// `JSONSchemaPropsOrArray`: `{schema = 1, repeated schema = 2}`.
    SchemaOrList(&'static Message),
    /// `JSONSchemaPropsOrStringArray`: `{schema = 1, repeated string = 2}`.
    SchemaOrStrings(&'static Message),
}

/// The cardinality of a field, which determines when it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    /// A Go value: always written, even when zero, unless it is a nil slice.
    Plain,
    /// A Go pointer: written when present.
    Pointer,
    Repeated,
    /// `map<string, V>`, written in key order.
    Map,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    pub tag: u32,
    /// The field's index in the Go struct, which determines its order in Go's JSON output.
    pub position: u16,
    /// The JSON name; empty for an embedded (inline) message.
    pub json: &'static str,
    pub kind: FieldType,
    pub label: Label,
    /// Whether JSON omits the field when it has its zero value.
    pub omit_empty: bool,
    /// The list's merge key for strategic merge patches, or empty.
    pub merge_key: &'static str,
    /// The strategy for strategic merge patches: `merge`, `replace`, `retainKeys`, or empty.
    pub patch_strategy: &'static str,
}

impl Field {
    const fn new(
        tag: u32,
        position: u16,
        json: &'static str,
        kind: FieldType,
        label: Label,
    ) -> Self {
        Self {
            tag,
            position,
            json,
            kind,
            label,
            omit_empty: false,
            merge_key: "",
            patch_strategy: "",
        }
    }

    pub const fn plain(tag: u32, position: u16, json: &'static str, kind: FieldType) -> Self {
        Self::new(tag, position, json, kind, Label::Plain)
    }

    pub const fn pointer(tag: u32, position: u16, json: &'static str, kind: FieldType) -> Self {
        Self::new(tag, position, json, kind, Label::Pointer)
    }

    pub const fn list(tag: u32, position: u16, json: &'static str, kind: FieldType) -> Self {
        Self::new(tag, position, json, kind, Label::Repeated)
    }

    pub const fn map(tag: u32, position: u16, json: &'static str, kind: FieldType) -> Self {
        Self::new(tag, position, json, kind, Label::Map)
    }

    pub const fn omit(mut self) -> Self {
        self.omit_empty = true;
        self
    }

    pub const fn patch(mut self, strategy: &'static str, merge_key: &'static str) -> Self {
        self.patch_strategy = strategy;
        self.merge_key = merge_key;
        self
    }
}

/// A message descriptor, with fields in tag order. Descriptors can be recursive, so equality only
/// compares names.
pub struct Message {
    /// The OpenAPI name of the Go type: `io.k8s.api.core.v1.ConfigMap`.
    pub name: &'static str,
    /// Whether the JSON has `kind` and `apiVersion`. In protobuf, these are part of the envelope.
    pub type_meta: bool,
    pub fields: &'static [Field],
}

impl Message {
    /// Returns the Go type name without its package, such as `ConfigMap`.
    pub fn short_name(&self) -> &'static str {
        self.name.rsplit('.').next().unwrap_or(self.name)
    }

    /// Finds a field by its JSON name, also searching embedded messages.
    pub fn field(&self, json: &str) -> Option<&'static Field> {
        self.fields.iter().find_map(|field| match field {
            Field { json: "", kind: FieldType::Message(inline), .. } => inline.field(json),
            _ => (field.json == json).then_some(field),
        })
    }
}

impl std::fmt::Debug for Message {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Message({})", self.name)
    }
}

impl PartialEq for Message {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Message {}

/// An error from encoding or decoding a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("unexpected EOF")]
    Truncated,
    #[error("proto: integer overflow")]
    Overflow,
    #[error("proto: wrong wireType = {wire_type} for field {field} of {message}")]
    WireType { message: &'static str, field: &'static str, wire_type: u8 },
    #[error("proto: field {field} of {message} contains invalid UTF-8")]
    Utf8 { message: &'static str, field: &'static str },
    #[error("proto: illegal tag {0}")]
    Tag(u64),
    #[error("exceeded the nesting limit of {DEPTH_MAX} messages")]
    Depth,
    /// The decoded values would need more than [`BYTES_MAX`].
    #[error("decoded body exceeds the memory limit of {BYTES_MAX} bytes")]
    TooManyValues,
    /// The envelope prefix is missing. The message matches Go's `runtime/serializer/protobuf`.
    #[error(
        "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"
    )]
    Prefix,
    #[error("content encoding {0:?} is not supported in a protobuf envelope")]
    Encoding(String),
    #[error("frame of {0} bytes is over the limit of {FRAME_BYTES_MAX}")]
    Frame(usize),
    /// A value has the wrong JSON type. The message matches `encoding/json` because clients display
    /// it.
    #[error("json: cannot unmarshal {got} into Go struct field {at} of type {want}")]
    Type { got: String, at: String, want: String },
    /// A timestamp, base64 string or quantity is malformed. The message matches Go's, which omits
    /// the field name.
    #[error("{0}")]
    InvalidValue(String),
}
