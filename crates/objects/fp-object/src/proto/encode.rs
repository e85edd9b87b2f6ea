//! Encodes JSON as protobuf.

use super::scalar::{self, ValuePath, go_type};
use super::{DEPTH_MAX, Error, Field, FieldType, Label, Message, wire};
use crate::{Object, Value};

/// Encodes `object` like gogo, with fields in tag order and map entries in key order. Writes
/// non-pointer fields even if they are zero, and skips unknown members.
///
/// # Errors
/// Fails if a member does not match the type of its Go field.
pub fn encode(message: &'static Message, object: &Object) -> Result<Vec<u8>, Error> {
    let mut out = Vec::with_capacity(512);
    Encoder { out: &mut out, depth: 0 }.message(message, Some(object), &ValuePath::Root)?;
    Ok(out)
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
}

impl Encoder<'_> {
    fn message(
        &mut self,
        message: &'static Message,
        object: Option<&Object>,
        path: &ValuePath<'_>,
    ) -> Result<(), Error> {
        if self.depth > DEPTH_MAX {
            return Err(Error::Depth);
        }
        for field in message.fields {
            let path = ValuePath::Field(path, message, field);
            if let (FieldType::Message(inline), "") = (field.kind, field.json) {
                self.nested(field.tag, |inner| inner.message(inline, object, &path))?;
                continue;
            }
            let value = object.and_then(|o| o.get(field.json)).filter(|v| !v.is_null());
            self.field(field, value, &path)?;
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &'static Field,
        value: Option<&Value>,
        path: &ValuePath<'_>,
    ) -> Result<(), Error> {
        let type_error = |value: &Value| path.type_error(value, go_type(field.kind, field.label));
        match (field.label, value) {
            // A nil slice is the only non-pointer value that Go omits.
            (Label::Plain, None) if matches!(field.kind, FieldType::Bytes | FieldType::Strings) => {
                Ok(())
            }
            (Label::Plain, value) => self.value(field.tag, field.kind, value, path),
            (_, None) => Ok(()),
            (Label::Pointer, value) => self.value(field.tag, field.kind, value, path),
            (Label::Repeated, Some(value)) => {
                for (index, item) in
                    value.as_array().ok_or_else(|| type_error(value))?.iter().enumerate()
                {
                    let item = Some(item).filter(|item| !item.is_null());
                    self.value(field.tag, field.kind, item, &ValuePath::Index(path, index))?;
                }
                Ok(())
            }
            (Label::Map, Some(value)) => {
                for (key, item) in value.as_object().ok_or_else(|| type_error(value))? {
                    let item = Some(item).filter(|item| !item.is_null());
                    self.nested(field.tag, |entry| {
                        wire::put_bytes(entry.out, 1, key.as_bytes());
                        if item.is_none()
                            && matches!(field.kind, FieldType::Bytes | FieldType::Strings)
                        {
                            return Ok(());
                        }
                        entry.value(2, field.kind, item, &ValuePath::Key(path, key))
                    })?;
                }
                Ok(())
            }
        }
    }

    /// Writes one value, or the type's zero value for `None`.
    fn value(
        &mut self,
        tag: u32,
        kind: FieldType,
        value: Option<&Value>,
        path: &ValuePath<'_>,
    ) -> Result<(), Error> {
        let type_error = |value: &Value| path.type_error(value, go_type(kind, Label::Plain));
        match kind {
            FieldType::Bool => {
                let flag = value.map_or(Ok(false), |v| v.as_bool().ok_or_else(|| type_error(v)))?;
                wire::put_int(self.out, tag, i64::from(flag));
            }
            FieldType::Int32 | FieldType::Int64 => {
                let number = value.map_or(Ok(0), |v| scalar::parse_integer(path, kind, v))?;
                wire::put_int(self.out, tag, number);
            }
            FieldType::Double => {
                let number = value.map_or(Ok(0.0), |v| v.as_f64().ok_or_else(|| type_error(v)))?;
                wire::put_tag(self.out, tag, wire::FIXED64);
                self.out.extend_from_slice(&number.to_le_bytes());
            }
            FieldType::String => {
                let text = value.map_or(Ok(""), |v| v.as_str().ok_or_else(|| type_error(v)))?;
                wire::put_bytes(self.out, tag, text.as_bytes());
            }
            FieldType::Bytes => {
                let bytes = value.map_or(Ok(Vec::new()), |v| scalar::parse_bytes(path, v))?;
                wire::put_bytes(self.out, tag, &bytes);
            }
            FieldType::Message(message) => {
                let object =
                    value.map(|v| v.as_object().ok_or_else(|| type_error(v))).transpose()?;
                self.nested(tag, |inner| inner.message(message, object, path))?;
            }
            _ => self.nested(tag, |inner| match value {
                Some(value) => inner.custom_message(kind, value, path),
                None if kind == FieldType::Quantity => {
                    inner.custom_message(kind, &Value::Null, path)
                }
                None if matches!(kind, FieldType::SchemaOrBool(_)) => {
                    inner.custom_message(kind, &false.into(), path)
                }
                None => Ok(()),
            })?,
        }
        Ok(())
    }

    /// Writes the body of a message that has a custom JSON representation.
    fn custom_message(
        &mut self,
        kind: FieldType,
        value: &Value,
        path: &ValuePath<'_>,
    ) -> Result<(), Error> {
        let type_error = || path.type_error(value, go_type(kind, Label::Plain));
        match kind {
            FieldType::Strings => {
                for item in value.as_array().ok_or_else(type_error)? {
                    self.value(1, FieldType::String, Some(item), path)?;
                }
            }
            FieldType::Time | FieldType::MicroTime => {
                let Some(time) = scalar::parse_time(kind, path, value)? else { return Ok(()) };
                let nanos = if kind == FieldType::Time { 0 } else { time.microsecond() * 1000 };
                wire::put_int(self.out, 1, time.unix_timestamp());
                wire::put_int(self.out, 2, i64::from(nanos));
            }
            FieldType::Quantity => {
                wire::put_bytes(self.out, 1, scalar::canonical_quantity(value)?.as_bytes())
            }
            FieldType::SchemaOrBool(schema) => {
                let allows = value.as_bool().unwrap_or(value.is_object());
                wire::put_int(self.out, 1, i64::from(allows));
                match value {
                    Value::Bool(_) => {}
                    _ => self.value(2, FieldType::Message(schema), Some(value), path)?,
                }
            }
            FieldType::SchemaOrList(schema) => match value {
                Value::Array(items) => {
                    for (index, item) in items.iter().enumerate() {
                        self.value(
                            2,
                            FieldType::Message(schema),
                            Some(item),
                            &ValuePath::Index(path, index),
                        )?;
                    }
                }
                _ => self.value(1, FieldType::Message(schema), Some(value), path)?,
            },
            FieldType::SchemaOrStrings(schema) => match value {
                Value::Array(items) => {
                    for (index, item) in items.iter().enumerate() {
                        self.value(
                            2,
                            FieldType::String,
                            Some(item),
                            &ValuePath::Index(path, index),
                        )?;
                    }
                }
                _ => self.value(1, FieldType::Message(schema), Some(value), path)?,
            },
            // The remaining types wrap raw JSON.
            _ => wire::put_bytes(self.out, 1, value.to_string().as_bytes()),
        }
        Ok(())
    }

    fn nested(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Encoder<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let depth = self.depth + 1;
        wire::put_nested(self.out, tag, |out| write(&mut Encoder { out, depth }))
    }
}
