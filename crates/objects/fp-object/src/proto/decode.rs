//! Decodes protobuf to JSON.
//!
//! The output is compact JSON text with sorted keys, the format in which built-in objects are
//! served. It is only parsed if the caller needs values.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;

use fp_go::quantity::Quantity;

use super::layout::{Layout, Member};
use super::wire::{Reader, WireValue};
use super::{DEPTH_MAX, Error, FieldType, Label, Message, scalar};
use crate::{Object, Value, json};

/// The maximum size of the JSON produced from a request body. A few bytes on the wire can expand to
/// a message with many fields.
const BODY_TEXT_BYTES_MAX: usize = 16 << 20;
/// The maximum number of wire fields buffered while decoding a request body.
const BODY_FIELDS_MAX: usize = 500_000;

/// Decodes a message into the JSON object that Go would produce, omitting or including zero values
/// according to the struct tags. Skips unknown fields. The caller must add `kind` and `apiVersion`.
///
/// # Errors
/// Fails if the bytes are not a valid message of this type.
pub fn decode(message: &'static Message, bytes: &[u8]) -> Result<Object, Error> {
    let text = JsonWriter::new(usize::MAX, false).write(message, [].iter(), [bytes, &[]])?;
    Ok(json::decode_stored(&text).expect("the text was written as JSON"))
}

/// Like [`decode`], but with the stricter checks for request bodies. Stored objects are decoded as
/// leniently as in Go.
///
/// # Errors
/// Fails if the bytes are not a valid message of this type, contain invalid UTF-8, or need more
/// than [`json::BYTES_MAX`] when decoded.
pub fn decode_body(message: &'static Message, bytes: &[u8]) -> Result<Object, Error> {
    let text =
        JsonWriter::new(BODY_TEXT_BYTES_MAX, true).write(message, [].iter(), [bytes, &[]])?;
    // The text is valid JSON, so decoding can only fail because of its size.
    json::decode(&text).map(|it| it.object).map_err(|_| Error::TooManyValues)
}

/// Decodes a stored object to JSON text, including `apiVersion` and `kind`.
///
/// `overlay` is decoded as if it were appended to `bytes`: its messages are merged into the
/// object's, and its scalars override the object's.
///
/// # Errors
/// Fails if the bytes are not a valid message of this type.
pub fn decode_text(
    message: &'static Message,
    api_version: &str,
    kind: &str,
    bytes: &[u8],
    overlay: &[u8],
) -> Result<Vec<u8>, Error> {
    let type_meta = [("apiVersion", api_version), ("kind", kind)];
    JsonWriter::new(usize::MAX, false).write(message, type_meta.iter(), [bytes, overlay])
}

type TypeMeta<'t> = std::slice::Iter<'t, (&'static str, &'t str)>;

/// Whether a value is the zero value of its Go type.
type IsZero = bool;

struct JsonWriter<'b> {
    out: Vec<u8>,
    /// A stack of the wire fields of all open messages, innermost last. Each is paired with its
    /// member index.
    wire_fields: Vec<(u16, WireValue<'b>)>,
    text_bytes_max: usize,
    /// Whether to reject invalid UTF-8. Go accepts it and encodes it as U+FFFD.
    strict: bool,
}

/// The field that is being written.
#[derive(Clone, Copy)]
struct FieldContext {
    message: &'static Message,
    member: &'static Member,
    depth: usize,
}

impl FieldContext {
    fn wire_type_error(self, raw: WireValue<'_>) -> Error {
        let (message, field) = (self.message.name, self.member.field.json);
        Error::WireType { message, field, wire_type: raw.wire_type() }
    }

    fn bytes(self, raw: WireValue<'_>) -> Result<&[u8], Error> {
        if let WireValue::Bytes(bytes) = raw { Ok(bytes) } else { Err(self.wire_type_error(raw)) }
    }

    fn varint(self, raw: WireValue<'_>) -> Result<u64, Error> {
        if let WireValue::Varint(value) = raw { Ok(value) } else { Err(self.wire_type_error(raw)) }
    }

    /// Returns the last occurrence of field 1 in a wrapper message.
    fn wrapped_value(self, bytes: &[u8]) -> Result<Option<&[u8]>, Error> {
        let mut found = None;
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.next_field()? {
            if tag == 1 {
                found = Some(self.bytes(raw)?);
            }
        }
        Ok(found)
    }
}

impl<'b> JsonWriter<'b> {
    fn new(text_bytes_max: usize, strict: bool) -> Self {
        Self { out: Vec::new(), wire_fields: Vec::new(), text_bytes_max, strict }
    }

    fn write(
        mut self,
        message: &'static Message,
        type_meta: TypeMeta<'_>,
        parts: [&'b [u8]; 2],
    ) -> Result<Vec<u8>, Error> {
        // Base64 and field names make the JSON larger than the wire format.
        self.out.reserve(parts[0].len() / 3 * 4 + 512);
        let layout = Layout::of(message);
        for bytes in parts {
            self.read_fields(layout, bytes)?;
        }
        self.message(layout, type_meta, 0, 0)?;
        Ok(self.out)
    }

    /// Pushes the fields of a message onto `wire_fields`.
    fn read_fields(&mut self, layout: &'static Layout, bytes: &'b [u8]) -> Result<(), Error> {
        let fields_max = if self.strict { BODY_FIELDS_MAX } else { usize::MAX };
        layout.read(bytes, fields_max, &mut self.wire_fields)
    }

    /// Writes the message whose fields are `wire_fields[first..]`.
    fn message(
        &mut self,
        layout: &'static Layout,
        mut type_meta: TypeMeta<'_>,
        first: usize,
        depth: usize,
    ) -> Result<IsZero, Error> {
        if depth > DEPTH_MAX {
            return Err(Error::Depth);
        }
        self.wire_fields[first..].sort_by_key(|(member_index, _)| *member_index);
        let (mut next, end) = (first, self.wire_fields.len());
        let mut all_zero = true;
        self.out.push(b'{');
        let open = self.out.len();
        for (member_index, member) in layout.members.iter().enumerate() {
            let start = next;
            while next < end && usize::from(self.wire_fields[next].0) == member_index {
                next += 1;
            }
            let field = member.field;
            if start == next && field.omit_empty {
                continue;
            }
            while let Some((key, value)) =
                type_meta.as_slice().first().filter(|(k, _)| *k < field.json)
            {
                self.key(key, open);
                json::write_go_string(value, &mut self.out);
                type_meta.next();
            }
            let before = self.out.len();
            self.key(field.json, open);
            let value = self.out.len();
            let context = FieldContext { message: layout.message, member, depth };
            let mut zero = self.member(context, start..next)?;
            // Pointers, lists and maps are only zero when they are nil.
            if field.label != Label::Plain {
                zero = &self.out[value..] == b"null";
            }
            all_zero &= zero;
            if field.omit_empty && (zero || is_empty(member, &self.out[value..])) {
                self.out.truncate(before);
            }
        }
        for (key, value) in type_meta {
            self.key(key, open);
            json::write_go_string(value, &mut self.out);
        }
        self.wire_fields.truncate(first);
        self.out.push(b'}');
        Ok(all_zero)
    }

    fn key(&mut self, key: &str, open: usize) {
        self.comma(open);
        // Field names never need escaping.
        self.out.push(b'"');
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    /// Writes a comma unless the container whose contents start at `open` is still empty.
    fn comma(&mut self, open: usize) {
        if self.out.len() > open {
            self.out.push(b',');
        }
    }

    fn text(&mut self, context: FieldContext, bytes: &[u8]) -> Result<(), Error> {
        json::write_go_string(&self.read_text(context, bytes)?, &mut self.out);
        Ok(())
    }

    fn read_text<'a>(&self, context: FieldContext, bytes: &'a [u8]) -> Result<Cow<'a, str>, Error> {
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(text.into()),
            Err(_) if self.strict => {
                Err(Error::Utf8 { message: context.message.name, field: context.member.field.json })
            }
            Err(_) => Ok(String::from_utf8_lossy(bytes)),
        }
    }

    /// Writes the value of a member. `occurrences` is its range in `wire_fields`.
    fn member(
        &mut self,
        context: FieldContext,
        occurrences: Range<usize>,
    ) -> Result<IsZero, Error> {
        let kind = context.member.field.kind;
        match context.member.field.label {
            Label::Plain if occurrences.is_empty() => self.zero(context, kind),
            _ if occurrences.is_empty() => self.literal("null", true),
            Label::Plain | Label::Pointer => {
                if let FieldType::Message(message) = kind {
                    return self.merged_message(context, message, occurrences);
                }
                let (_, raw) = self.wire_fields[occurrences.end - 1];
                self.value(context, kind, raw)
            }
            Label::Repeated => self.list(context, occurrences),
            Label::Map => self.map(context, occurrences),
        }
    }

    /// Merges the occurrences of a message into one, as protobuf requires.
    fn merged_message(
        &mut self,
        context: FieldContext,
        message: &'static Message,
        occurrences: Range<usize>,
    ) -> Result<IsZero, Error> {
        let (layout, first) = (context.member.layout(message), self.wire_fields.len());
        for index in occurrences {
            self.read_fields(layout, context.bytes(self.wire_fields[index].1)?)?;
        }
        self.message(layout, [].iter(), first, context.depth + 1)
    }

    fn list(&mut self, context: FieldContext, occurrences: Range<usize>) -> Result<IsZero, Error> {
        self.out.push(b'[');
        let open = self.out.len();
        for index in occurrences {
            match (context.member.field.kind, self.wire_fields[index].1) {
                // Any protobuf encoder may use the packed encoding for a list of numbers.
                (
                    kind @ (FieldType::Bool | FieldType::Int32 | FieldType::Int64),
                    WireValue::Bytes(packed),
                ) => {
                    let mut reader = Reader::new(packed);
                    while !reader.is_empty() {
                        self.comma(open);
                        self.value(context, kind, WireValue::Varint(reader.varint()?))?;
                    }
                }
                (kind, raw) => {
                    self.comma(open);
                    self.value(context, kind, raw)?;
                }
            }
        }
        self.out.push(b']');
        Ok(false)
    }

    fn map(&mut self, context: FieldContext, occurrences: Range<usize>) -> Result<IsZero, Error> {
        let mut entries = BTreeMap::new();
        for index in occurrences {
            let (mut key, mut value) = (Cow::default(), None);
            let mut reader = Reader::new(context.bytes(self.wire_fields[index].1)?);
            while let Some((tag, raw)) = reader.next_field()? {
                match tag {
                    1 => key = self.read_text(context, context.bytes(raw)?)?,
                    2 => value = Some(raw),
                    _ => {}
                }
            }
            entries.insert(key, value);
        }
        self.out.push(b'{');
        let open = self.out.len();
        for (key, value) in entries {
            self.comma(open);
            json::write_go_string(&key, &mut self.out);
            self.out.push(b':');
            match (context.member.field.kind, value) {
                (kind, Some(raw)) => self.value(context, kind, raw)?,
                // Go decodes a missing value as an empty slice.
                (FieldType::Bytes, None) => self.literal("\"\"", true)?,
                (kind, None) => self.zero(context, kind)?,
            };
        }
        self.out.push(b'}');
        Ok(false)
    }

    fn literal(&mut self, json: &str, zero: IsZero) -> Result<IsZero, Error> {
        self.out.extend_from_slice(json.as_bytes());
        Ok(zero)
    }

    /// Writes the JSON zero value of a field type.
    fn zero(&mut self, context: FieldContext, kind: FieldType) -> Result<IsZero, Error> {
        match kind {
            FieldType::Bool | FieldType::SchemaOrBool(_) => self.literal("false", true),
            FieldType::Int32 | FieldType::Int64 | FieldType::Double => self.literal("0", true),
            FieldType::String => self.literal("\"\"", true),
            FieldType::Quantity => self.literal("\"0\"", true),
            FieldType::Message(message) => {
                let first = self.wire_fields.len();
                self.message(context.member.layout(message), [].iter(), first, context.depth + 1)?;
                Ok(true)
            }
            _ => self.literal("null", true),
        }
    }

    fn number(&mut self, number: i64) -> Result<IsZero, Error> {
        write!(self.out, "{number}").expect("writing to a Vec cannot fail");
        Ok(number == 0)
    }

    fn value(
        &mut self,
        context: FieldContext,
        kind: FieldType,
        raw: WireValue<'b>,
    ) -> Result<IsZero, Error> {
        if self.out.len() > self.text_bytes_max {
            return Err(Error::TooManyValues);
        }
        match kind {
            FieldType::Bool if context.varint(raw)? != 0 => self.literal("true", false),
            FieldType::Bool => self.literal("false", true),
            FieldType::Int32 => self.number((context.varint(raw)? as i32).into()),
            FieldType::Int64 => self.number(context.varint(raw)? as i64),
            FieldType::Double => {
                let WireValue::Fixed64(bits) = raw else {
                    return Err(context.wire_type_error(raw));
                };
                let number = f64::from_bits(bits);
                json::write_go(&scalar::float_value(number), &mut self.out);
                Ok(number == 0.0)
            }
            FieldType::String => {
                let bytes = context.bytes(raw)?;
                self.text(context, bytes)?;
                Ok(bytes.is_empty())
            }
            FieldType::Bytes => {
                let bytes = context.bytes(raw)?;
                self.out.push(b'"');
                scalar::write_base64(bytes, &mut self.out);
                self.out.push(b'"');
                Ok(bytes.is_empty())
            }
            FieldType::Message(message) => {
                let (layout, first) = (context.member.layout(message), self.wire_fields.len());
                self.read_fields(layout, context.bytes(raw)?)?;
                self.message(layout, [].iter(), first, context.depth + 1)
            }
            FieldType::Time | FieldType::MicroTime => self.time(context, kind, context.bytes(raw)?),
            FieldType::Quantity => {
                let Some(bytes) = context.wrapped_value(context.bytes(raw)?)? else {
                    return self.zero(context, kind);
                };
                let read = Quantity::parse(&self.read_text(context, bytes)?);
                let text =
                    read.map_err(|reason| Error::InvalidValue(reason.to_string()))?.to_string();
                json::write_go_string(&text, &mut self.out);
                Ok(text == "0")
            }
            FieldType::Strings => self.strings(context, context.bytes(raw)?),
            FieldType::SchemaOrBool(schema) => {
                self.schema_or_bool(context, schema, context.bytes(raw)?)
            }
            FieldType::SchemaOrList(schema) => self.schema_or_list(
                context,
                schema,
                context.bytes(raw)?,
                FieldType::Message(schema),
            ),
            FieldType::SchemaOrStrings(schema) => {
                self.schema_or_list(context, schema, context.bytes(raw)?, FieldType::String)
            }
            FieldType::RawExtension | FieldType::FieldsV1 | FieldType::Json => {
                let Some(raw) = context.wrapped_value(context.bytes(raw)?)? else {
                    return self.zero(context, kind);
                };
                self.raw_json(raw);
                Ok(false)
            }
        }
    }

    /// Writes embedded JSON. A RawExtension may use a different encoding, in which case it is
    /// written as base64.
    fn raw_json(&mut self, raw: &[u8]) {
        if json::is_spliceable(raw) {
            self.out.extend_from_slice(raw);
            return;
        }
        let value: Value = serde_json::from_slice(raw).unwrap_or_else(|_| scalar::bytes_value(raw));
        json::write_go(&value, &mut self.out);
    }

    fn time(
        &mut self,
        context: FieldContext,
        kind: FieldType,
        bytes: &[u8],
    ) -> Result<IsZero, Error> {
        let (mut seconds, mut nanos) = (0i64, 0i32);
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.next_field()? {
            match tag {
                1 => seconds = context.varint(raw)? as i64,
                2 => nanos = context.varint(raw)? as i32,
                _ => {}
            }
        }
        let value = scalar::time_value(kind, seconds, nanos);
        // An empty message is Go's zero time, whereas {0, 0} is 1970. An out-of-range time is
        // written as null, so it also counts as zero.
        if bytes.is_empty() || value.is_null() {
            return self.zero(context, kind);
        }
        json::write_go(&value, &mut self.out);
        Ok(false)
    }

    fn strings(&mut self, context: FieldContext, bytes: &'b [u8]) -> Result<IsZero, Error> {
        self.out.push(b'[');
        let open = self.out.len();
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.next_field()? {
            if tag == 1 {
                self.comma(open);
                self.value(context, FieldType::String, raw)?;
            }
        }
        self.out.push(b']');
        Ok(false)
    }

    fn schema_or_bool(
        &mut self,
        context: FieldContext,
        schema: &'static Message,
        bytes: &'b [u8],
    ) -> Result<IsZero, Error> {
        let (mut allows, mut value) = (false, None);
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.next_field()? {
            match tag {
                1 => allows = context.varint(raw)? != 0,
                2 => value = Some(raw),
                _ => {}
            }
        }
        match value {
            Some(raw) => self.value(context, FieldType::Message(schema), raw)?,
            None => self.literal(if allows { "true" } else { "false" }, false)?,
        };
        Ok(false)
    }

    fn schema_or_list(
        &mut self,
        context: FieldContext,
        schema: &'static Message,
        bytes: &'b [u8],
        item: FieldType,
    ) -> Result<IsZero, Error> {
        let (mut value, mut has_items) = (None, false);
        let before = self.out.len();
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.next_field()? {
            match tag {
                1 => value = Some(raw),
                2 => {
                    self.out.push(if has_items { b',' } else { b'[' });
                    has_items = true;
                    self.value(context, item, raw)?;
                }
                _ => {}
            }
        }
        match value {
            _ if has_items => self.out.push(b']'),
            Some(raw) => drop(self.value(context, FieldType::Message(schema), raw)?),
            None => self.out.extend_from_slice(b"null"),
        }
        debug_assert!(self.out.len() > before);
        Ok(false)
    }
}

/// Returns whether the value is an empty list or map, which `omitempty` omits even though it is not
/// nil.
fn is_empty(member: &Member, written: &[u8]) -> bool {
    match member.field.label {
        Label::Pointer => false,
        Label::Plain => member.field.kind == FieldType::Strings && written == b"[]",
        Label::Repeated | Label::Map => matches!(written, b"[]" | b"{}"),
    }
}
