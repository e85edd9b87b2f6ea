//! Encodes a v2 document in the gnostic protobuf format that kubectl requests
//! (`gnostic-models/openapiv2/OpenAPIv2.proto`).
//!
//! Members starting with `x-` are encoded as vendor extensions with YAML values.

use fp_object::proto::wire::{put_bytes, put_int, put_nested, put_tag};
use fp_object::{Object, Value, yaml};

/// The protobuf encoding of a member.
enum Encoding {
    String,
    Bool,
    Int,
    Float,
    StringList,
    /// Any value, as YAML.
    Any,
    AnyList,
    Message(&'static Message),
    MessageList(&'static Message),
    /// `true`, `false` or a schema.
    SchemaOrBool,
    /// A list of strings in a wrapper message.
    WrappedStrings,
    /// A schema, as a single-item list in a wrapper message.
    WrappedSchema,
    /// A map. Each entry is written under this tag as a `{name = 1, value = 2}` message.
    Map(u32, &'static Message),
    Parameters,
    Security,
    SecurityDefinitions,
}

struct Message {
    /// The name, tag and encoding of each field, in tag order.
    fields: &'static [(&'static str, u32, Encoding)],
    /// The tag of vendor extensions.
    extensions: u32,
}

static DOCUMENT: Message = Message {
    fields: &[
        ("swagger", 1, Encoding::String),
        ("info", 2, Encoding::Message(&INFO)),
        ("paths", 8, Encoding::Map(2, &PATH_ITEM)),
        ("definitions", 9, Encoding::Map(1, &SCHEMA)),
        ("parameters", 10, Encoding::Map(1, &PARAMETER)),
        ("security", 12, Encoding::Security),
        ("securityDefinitions", 13, Encoding::SecurityDefinitions),
    ],
    extensions: 16,
};

static INFO: Message = Message {
    fields: &[
        ("title", 1, Encoding::String),
        ("version", 2, Encoding::String),
        ("description", 3, Encoding::String),
    ],
    extensions: 7,
};

static PATH_ITEM: Message = Message {
    fields: &[
        ("get", 2, Encoding::Message(&OPERATION)),
        ("put", 3, Encoding::Message(&OPERATION)),
        ("post", 4, Encoding::Message(&OPERATION)),
        ("delete", 5, Encoding::Message(&OPERATION)),
        ("options", 6, Encoding::Message(&OPERATION)),
        ("head", 7, Encoding::Message(&OPERATION)),
        ("patch", 8, Encoding::Message(&OPERATION)),
        ("parameters", 9, Encoding::Parameters),
    ],
    extensions: 10,
};

static OPERATION: Message = Message {
    fields: &[
        ("tags", 1, Encoding::StringList),
        ("summary", 2, Encoding::String),
        ("description", 3, Encoding::String),
        ("operationId", 5, Encoding::String),
        ("produces", 6, Encoding::StringList),
        ("consumes", 7, Encoding::StringList),
        ("parameters", 8, Encoding::Parameters),
        ("responses", 9, Encoding::Map(1, &RESPONSE_VALUE)),
        ("schemes", 10, Encoding::StringList),
    ],
    extensions: 13,
};

/// The response variant of the `oneof` between a response and a reference.
static RESPONSE_VALUE: Message =
    Message { fields: &[("", 1, Encoding::Message(&RESPONSE))], extensions: 0 };

static RESPONSE: Message = Message {
    fields: &[("description", 1, Encoding::String), ("schema", 2, Encoding::Message(&SCHEMA_ITEM))],
    extensions: 5,
};

/// The schema variant of the `oneof` between a schema and a file.
static SCHEMA_ITEM: Message =
    Message { fields: &[("", 1, Encoding::Message(&SCHEMA))], extensions: 0 };

/// A body or non-body parameter, depending on its `in` member.
static PARAMETER: Message = Message { fields: &[("", 0, Encoding::Parameters)], extensions: 0 };

static REFERENCE: Message = Message { fields: &[("$ref", 1, Encoding::String)], extensions: 0 };

static BODY_PARAMETER: Message = Message {
    fields: &[
        ("description", 1, Encoding::String),
        ("name", 2, Encoding::String),
        ("in", 3, Encoding::String),
        ("required", 4, Encoding::Bool),
        ("schema", 5, Encoding::Message(&SCHEMA)),
    ],
    extensions: 6,
};

static QUERY_PARAMETER: Message = Message {
    fields: &[
        ("required", 1, Encoding::Bool),
        ("in", 2, Encoding::String),
        ("description", 3, Encoding::String),
        ("name", 4, Encoding::String),
        ("type", 6, Encoding::String),
        ("format", 7, Encoding::String),
        ("uniqueItems", 20, Encoding::Bool),
    ],
    extensions: 23,
};

static PATH_PARAMETER: Message = Message {
    fields: &[
        ("required", 1, Encoding::Bool),
        ("in", 2, Encoding::String),
        ("description", 3, Encoding::String),
        ("name", 4, Encoding::String),
        ("type", 5, Encoding::String),
        ("format", 6, Encoding::String),
        ("uniqueItems", 19, Encoding::Bool),
    ],
    extensions: 22,
};

static API_KEY: Message = Message {
    fields: &[
        ("type", 1, Encoding::String),
        ("name", 2, Encoding::String),
        ("in", 3, Encoding::String),
        ("description", 4, Encoding::String),
    ],
    extensions: 5,
};

static EXTERNAL_DOCS: Message = Message {
    fields: &[("description", 1, Encoding::String), ("url", 2, Encoding::String)],
    extensions: 3,
};

static SCHEMA: Message = Message {
    fields: &[
        ("$ref", 1, Encoding::String),
        ("format", 2, Encoding::String),
        ("title", 3, Encoding::String),
        ("description", 4, Encoding::String),
        ("default", 5, Encoding::Any),
        ("multipleOf", 6, Encoding::Float),
        ("maximum", 7, Encoding::Float),
        ("exclusiveMaximum", 8, Encoding::Bool),
        ("minimum", 9, Encoding::Float),
        ("exclusiveMinimum", 10, Encoding::Bool),
        ("maxLength", 11, Encoding::Int),
        ("minLength", 12, Encoding::Int),
        ("pattern", 13, Encoding::String),
        ("maxItems", 14, Encoding::Int),
        ("minItems", 15, Encoding::Int),
        ("uniqueItems", 16, Encoding::Bool),
        ("maxProperties", 17, Encoding::Int),
        ("minProperties", 18, Encoding::Int),
        ("required", 19, Encoding::StringList),
        ("enum", 20, Encoding::AnyList),
        ("additionalProperties", 21, Encoding::SchemaOrBool),
        ("type", 22, Encoding::WrappedStrings),
        ("items", 23, Encoding::WrappedSchema),
        ("allOf", 24, Encoding::MessageList(&SCHEMA)),
        ("properties", 25, Encoding::Map(1, &SCHEMA)),
        ("externalDocs", 29, Encoding::Message(&EXTERNAL_DOCS)),
        ("example", 30, Encoding::Any),
    ],
    extensions: 31,
};

/// Encodes a document, omitting members of the wrong type. Recursion is bounded because schemas
/// nest at most [`crate::structural::DEPTH_MAX`] levels deep.
pub fn encode(document: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    write_message(&DOCUMENT, document, &mut out);
    out
}

fn write_message(message: &Message, value: &Value, out: &mut Vec<u8>) {
    for (name, tag, encoding) in message.fields {
        // An empty name marks a `oneof` wrapper, which contains the value itself.
        let member = if name.is_empty() { Some(value) } else { value.get(*name) };
        if let Some(member) = member {
            write_field(*tag, encoding, member, out);
        }
    }
    if message.extensions > 0 {
        let members = value.as_object().into_iter().flatten();
        for (name, value) in members.filter(|(name, _)| name.starts_with("x-")) {
            nested(out, message.extensions, |out| {
                put_bytes(out, 1, name.as_bytes());
                nested(out, 2, |out| write_any(value, out));
            });
        }
    }
}

fn write_field(tag: u32, encoding: &Encoding, value: &Value, out: &mut Vec<u8>) {
    match encoding {
        Encoding::String => write_strings(tag, std::slice::from_ref(value), out),
        Encoding::StringList => write_strings(tag, list(value), out),
        Encoding::Bool if value == true => put_int(out, tag, 1),
        Encoding::Bool => {}
        Encoding::Int => {
            // The JSON may represent an integer as a float.
            let int = value.as_i64().or_else(|| value.as_f64().map(|f| f as i64));
            if let Some(int) = int.filter(|int| *int != 0) {
                put_int(out, tag, int);
            }
        }
        Encoding::Float => write_float(tag, value, out),
        Encoding::Any => nested(out, tag, |out| write_any(value, out)),
        Encoding::AnyList => {
            list(value).iter().for_each(|v| nested(out, tag, |out| write_any(v, out)))
        }
        Encoding::Message(kind) => nested(out, tag, |out| write_message(kind, value, out)),
        Encoding::MessageList(kind) => {
            list(value).iter().for_each(|v| nested(out, tag, |out| write_message(kind, v, out)));
        }
        Encoding::SchemaOrBool => nested(out, tag, |out| match value {
            Value::Bool(flag) => put_int(out, 2, i64::from(*flag)),
            schema => nested(out, 1, |out| write_message(&SCHEMA, schema, out)),
        }),
        Encoding::WrappedStrings => nested(out, tag, |out| match value {
            Value::Array(list) => write_strings(1, list, out),
            one => write_strings(1, std::slice::from_ref(one), out),
        }),
        Encoding::WrappedSchema => {
            nested(out, tag, |out| nested(out, 1, |out| write_message(&SCHEMA, value, out)));
        }
        Encoding::Map(inner, kind) => {
            nested(out, tag, |out| write_map(*inner, kind, value.as_object(), out));
        }
        Encoding::Parameters => match value {
            Value::Array(list) => {
                list.iter().for_each(|p| nested(out, tag, |out| write_parameters_item(p, out)));
            }
            one => write_parameter(one, out),
        },
        Encoding::Security => {
            for requirement in list(value) {
                nested(out, tag, |out| write_security_requirement(requirement, out));
            }
        }
        Encoding::SecurityDefinitions => nested(out, tag, |out| {
            for (name, definition) in value.as_object().into_iter().flatten() {
                nested(out, 1, |out| {
                    put_bytes(out, 1, name.as_bytes());
                    nested(out, 2, |out| {
                        nested(out, 2, |out| write_message(&API_KEY, definition, out))
                    });
                });
            }
        }),
    }
}

/// Writes an entry of a parameter list: either a parameter or a reference to a shared one.
fn write_parameters_item(value: &Value, out: &mut Vec<u8>) {
    if value.get("$ref").is_some() {
        nested(out, 2, |out| write_message(&REFERENCE, value, out));
    } else {
        nested(out, 1, |out| write_parameter(value, out));
    }
}

fn write_parameter(value: &Value, out: &mut Vec<u8>) {
    match value.get("in").and_then(Value::as_str) {
        Some("body") => nested(out, 1, |out| write_message(&BODY_PARAMETER, value, out)),
        Some("path") => {
            nested(out, 2, |out| nested(out, 4, |o| write_message(&PATH_PARAMETER, value, o)))
        }
        _ => nested(out, 2, |out| nested(out, 3, |o| write_message(&QUERY_PARAMETER, value, o))),
    }
}

fn write_security_requirement(value: &Value, out: &mut Vec<u8>) {
    for (name, scopes) in value.as_object().into_iter().flatten() {
        nested(out, 1, |out| {
            put_bytes(out, 1, name.as_bytes());
            nested(out, 2, |out| write_strings(1, list(scopes), out));
        });
    }
}

fn write_map(tag: u32, kind: &Message, members: Option<&Object>, out: &mut Vec<u8>) {
    for (name, value) in members.into_iter().flatten() {
        nested(out, tag, |out| {
            put_bytes(out, 1, name.as_bytes());
            nested(out, 2, |out| write_message(kind, value, out));
        });
    }
}

fn write_strings(tag: u32, list: &[Value], out: &mut Vec<u8>) {
    for text in list.iter().filter_map(Value::as_str) {
        put_bytes(out, tag, text.as_bytes());
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn write_float(tag: u32, value: &Value, out: &mut Vec<u8>) {
    const FIXED64: u8 = 1;
    if let Some(float) = value.as_f64().filter(|float| *float != 0.0) {
        put_tag(out, tag, FIXED64);
        out.extend(float.to_le_bytes());
    }
}

/// Writes an `Any` message, which holds the value as YAML.
fn write_any(value: &Value, out: &mut Vec<u8>) {
    put_bytes(out, 2, yaml::to_string(value).as_bytes());
}

fn nested(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let Ok(()) = put_nested(out, tag, |out| {
        write(out);
        Ok::<(), std::convert::Infallible>(())
    });
}
