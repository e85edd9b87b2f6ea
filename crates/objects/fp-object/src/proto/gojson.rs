//! Encodes JSON exactly like Go's `encoding/json`: struct fields in declaration order, map keys
//! sorted, and `<`, `>` and `&` escaped. This matters because stored JSON is compared byte by byte.

use super::{Field, FieldType, Message};
use crate::json::encode::{write_go, write_go_string};
use crate::{Object, Value};

/// Encodes an object in the field order of its Go type, skipping unknown members. The object must
/// have been normalized by [`super::conform`].
pub fn to_json(message: &'static Message, object: &Object) -> Vec<u8> {
    let mut out = Vec::with_capacity(1024);
    write_message(message, object, &mut out);
    out
}

fn write_message(message: &'static Message, object: &Object, out: &mut Vec<u8>) {
    out.push(b'{');
    let mut first = true;
    if message.type_meta {
        for key in ["kind", "apiVersion"] {
            if let Some(value) = object.get(key) {
                write_key(key, &mut first, out);
                write_go(value, out);
            }
        }
    }
    write_fields(message, object, &mut first, out);
    out.push(b'}');
}

fn write_fields(message: &'static Message, object: &Object, first: &mut bool, out: &mut Vec<u8>) {
    let mut fields: Vec<&Field> = message.fields.iter().collect();
    fields.sort_by_key(|field| field.position);
    for field in fields {
        if let (FieldType::Message(inline), "") = (field.kind, field.json) {
            write_fields(inline, object, first, out);
        } else if let Some(value) = object.get(field.json) {
            write_key(field.json, first, out);
            write_field(field, value, out);
        }
    }
}

/// Writes a field's value. A list of messages is recognized by its JSON type. A map of messages
/// looks like a single message, so it is recognized by the field's label.
fn write_field(field: &Field, value: &Value, out: &mut Vec<u8>) {
    let (FieldType::Message(message)
    | FieldType::SchemaOrBool(message)
    | FieldType::SchemaOrList(message)
    | FieldType::SchemaOrStrings(message)) = field.kind
    else {
        return write_go(value, out);
    };
    match value {
        Value::Object(map) if field.label == super::Label::Map => {
            out.push(b'{');
            let mut first = true;
            for (key, item) in map {
                write_key(key, &mut first, out);
                write_item(message, item, out);
            }
            out.push(b'}');
        }
        _ => write_item(message, value, out),
    }
}

fn write_item(message: &'static Message, value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Object(object) => write_message(message, object, out),
        Value::Array(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                write_item(message, item, out);
            }
            out.push(b']');
        }
        _ => write_go(value, out),
    }
}

fn write_key(key: &str, first: &mut bool, out: &mut Vec<u8>) {
    if !std::mem::take(first) {
        out.push(b',');
    }
    write_go_string(key, out);
    out.push(b':');
}
