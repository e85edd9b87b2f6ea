//! The wire to JSON. Messages are written as compact text with sorted keys, which is how built-in
//! objects are served, and parsed only where values are needed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;

use fp_go::quantity::Quantity;

use super::layout::{Layout, Member};
use super::wire::{Raw, Reader};
use super::{DEPTH_MAX, Error, Kind, Label, Message, scalar};
use crate::{Object, Value, json};

/// The JSON of a request's body may take this much text: a few bytes on the wire may be a message of
/// many fields.
const BODY_TEXT_BYTES_MAX: usize = 16 << 20;
/// The most fields that are kept in memory while a request's body is read.
const BODY_FIELDS_MAX: usize = 500_000;

/// The JSON object of a wire message, as Go prints the type: zero values are left out or printed
/// as its tags say. Unknown fields are skipped. `kind` and `apiVersion` are the caller's to add.
///
/// # Errors
/// The bytes are not a valid message of that type.
pub fn decode(message: &'static Message, bytes: &[u8]) -> Result<Object, Error> {
    let text = Writer::new(usize::MAX, false).write(message, [].iter(), [bytes, &[]])?;
    Ok(json::decode_stored(&text).expect("the text was written as JSON"))
}

/// The same for a request's body. Text that is not UTF-8 is an error, as in JSON, and so are more
/// values than fit into [`json::MAX_BYTES`]. What is already stored keeps Go's reading.
///
/// # Errors
/// The bytes are not a valid message of that type, hold invalid UTF-8, or too many values.
pub fn decode_body(message: &'static Message, bytes: &[u8]) -> Result<Object, Error> {
    let text = Writer::new(BODY_TEXT_BYTES_MAX, true).write(message, [].iter(), [bytes, &[]])?;
    // It is valid JSON, so only its size can be wrong.
    json::decode(&text).map(|it| it.object).map_err(|_| Error::TooManyValues)
}

/// The text of a stored object of a type. `more` is appended to its bytes: messages in it are merged
/// into those of the object, and its values replace them.
///
/// # Errors
/// The bytes are not a valid message of that type.
pub fn decode_text(
    message: &'static Message,
    api_version: &str,
    kind: &str,
    bytes: &[u8],
    more: &[u8],
) -> Result<Vec<u8>, Error> {
    let type_meta = [("apiVersion", api_version), ("kind", kind)];
    Writer::new(usize::MAX, false).write(message, type_meta.iter(), [bytes, more])
}

type TypeMeta<'t> = std::slice::Iter<'t, (&'static str, &'t str)>;

/// Whether a value is the zero value of its Go type.
type IsZero = bool;

struct Writer<'b> {
    out: Vec<u8>,
    /// The fields of the messages that are being written, the innermost message last.
    found: Vec<(u16, Raw<'b>)>,
    text_bytes_max: usize,
    /// Refuse invalid UTF-8. Go keeps it in a string and prints it as U+FFFD.
    strict: bool,
}

/// The field that is being written.
#[derive(Clone, Copy)]
struct At {
    message: &'static Message,
    member: &'static Member,
    depth: usize,
}

impl At {
    fn wrong(self, raw: Raw<'_>) -> Error {
        let (message, field) = (self.message.name, self.member.field.json);
        Error::WireType { message, field, wire_type: raw.wire_type() }
    }

    fn bytes(self, raw: Raw<'_>) -> Result<&[u8], Error> {
        if let Raw::Bytes(bytes) = raw { Ok(bytes) } else { Err(self.wrong(raw)) }
    }

    fn varint(self, raw: Raw<'_>) -> Result<u64, Error> {
        if let Raw::Varint(value) = raw { Ok(value) } else { Err(self.wrong(raw)) }
    }

    /// The last value of field 1 of a message.
    fn first_field(self, bytes: &[u8]) -> Result<Option<&[u8]>, Error> {
        let mut found = None;
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.field()? {
            if tag == 1 {
                found = Some(self.bytes(raw)?);
            }
        }
        Ok(found)
    }
}

impl<'b> Writer<'b> {
    fn new(text_bytes_max: usize, strict: bool) -> Self {
        Self { out: Vec::new(), found: Vec::new(), text_bytes_max, strict }
    }

    fn write(
        mut self,
        message: &'static Message,
        type_meta: TypeMeta<'_>,
        parts: [&'b [u8]; 2],
    ) -> Result<Vec<u8>, Error> {
        // Base64 and the names take more than the wire form.
        self.out.reserve(parts[0].len() / 3 * 4 + 512);
        let layout = Layout::of(message);
        for bytes in parts {
            self.read(layout, bytes)?;
        }
        self.message(layout, type_meta, 0, 0)?;
        Ok(self.out)
    }

    /// Finds the fields of a message.
    fn read(&mut self, layout: &'static Layout, bytes: &'b [u8]) -> Result<(), Error> {
        let fields_max = if self.strict { BODY_FIELDS_MAX } else { usize::MAX };
        layout.read(bytes, fields_max, &mut self.found)
    }

    /// Writes the message whose fields are found from `first` on.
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
        self.found[first..].sort_by_key(|(place, _)| *place);
        let (mut next, end) = (first, self.found.len());
        let mut all_zero = true;
        self.out.push(b'{');
        let open = self.out.len();
        for (place, member) in layout.members.iter().enumerate() {
            let start = next;
            while next < end && usize::from(self.found[next].0) == place {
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
                json::write_go_text(value, &mut self.out);
                type_meta.next();
            }
            let before = self.out.len();
            self.key(field.json, open);
            let value = self.out.len();
            let at = At { message: layout.message, member, depth };
            let mut zero = self.member(at, start..next)?;
            // A pointer to a zero value is not a zero pointer.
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
            json::write_go_text(value, &mut self.out);
        }
        self.found.truncate(first);
        self.out.push(b'}');
        Ok(all_zero)
    }

    fn key(&mut self, key: &str, open: usize) {
        self.comma(open);
        // No name needs an escape.
        self.out.push(b'"');
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    /// Separates a value from the one before it in the container that opened at `open`.
    fn comma(&mut self, open: usize) {
        if self.out.len() > open {
            self.out.push(b',');
        }
    }

    fn text(&mut self, at: At, bytes: &[u8]) -> Result<(), Error> {
        json::write_go_text(&self.read_text(at, bytes)?, &mut self.out);
        Ok(())
    }

    fn read_text<'a>(&self, at: At, bytes: &'a [u8]) -> Result<Cow<'a, str>, Error> {
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(text.into()),
            Err(_) if self.strict => {
                Err(Error::Utf8 { message: at.message.name, field: at.member.field.json })
            }
            Err(_) => Ok(String::from_utf8_lossy(bytes)),
        }
    }

    /// Writes the value of a member from the fields in `found`.
    fn member(&mut self, at: At, found: Range<usize>) -> Result<IsZero, Error> {
        let kind = at.member.field.kind;
        match at.member.field.label {
            Label::Plain if found.is_empty() => self.zero(at, kind),
            _ if found.is_empty() => self.literal("null", true),
            Label::Plain | Label::Pointer => {
                if let Kind::Message(message) = kind {
                    return self.merged(at, message, found);
                }
                let (_, raw) = self.found[found.end - 1];
                self.value(at, kind, raw)
            }
            Label::Repeated => self.list(at, found),
            Label::Map => self.map(at, found),
        }
    }

    /// Merges the occurrences of a message into one, as protobuf requires.
    fn merged(
        &mut self,
        at: At,
        message: &'static Message,
        found: Range<usize>,
    ) -> Result<IsZero, Error> {
        let (layout, first) = (at.member.layout(message), self.found.len());
        for index in found {
            self.read(layout, at.bytes(self.found[index].1)?)?;
        }
        self.message(layout, [].iter(), first, at.depth + 1)
    }

    fn list(&mut self, at: At, found: Range<usize>) -> Result<IsZero, Error> {
        self.out.push(b'[');
        let open = self.out.len();
        for index in found {
            match (at.member.field.kind, self.found[index].1) {
                // A packed list of numbers, which any protobuf writer may choose.
                (kind @ (Kind::Bool | Kind::Int32 | Kind::Int64), Raw::Bytes(packed)) => {
                    let mut reader = Reader::new(packed);
                    while !reader.is_empty() {
                        self.comma(open);
                        self.value(at, kind, Raw::Varint(reader.varint()?))?;
                    }
                }
                (kind, raw) => {
                    self.comma(open);
                    self.value(at, kind, raw)?;
                }
            }
        }
        self.out.push(b']');
        Ok(false)
    }

    fn map(&mut self, at: At, found: Range<usize>) -> Result<IsZero, Error> {
        let mut entries = BTreeMap::new();
        for index in found {
            let (mut key, mut value) = (Cow::default(), None);
            let mut reader = Reader::new(at.bytes(self.found[index].1)?);
            while let Some((tag, raw)) = reader.field()? {
                match tag {
                    1 => key = self.read_text(at, at.bytes(raw)?)?,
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
            json::write_go_text(&key, &mut self.out);
            self.out.push(b':');
            match (at.member.field.kind, value) {
                (kind, Some(raw)) => self.value(at, kind, raw)?,
                // Go makes an empty slice of a missing value.
                (Kind::Bytes, None) => self.literal("\"\"", true)?,
                (kind, None) => self.zero(at, kind)?,
            };
        }
        self.out.push(b'}');
        Ok(false)
    }

    fn literal(&mut self, json: &str, zero: IsZero) -> Result<IsZero, Error> {
        self.out.extend_from_slice(json.as_bytes());
        Ok(zero)
    }

    /// The zero value of a kind, as JSON prints it.
    fn zero(&mut self, at: At, kind: Kind) -> Result<IsZero, Error> {
        match kind {
            Kind::Bool | Kind::SchemaOrBool(_) => self.literal("false", true),
            Kind::Int32 | Kind::Int64 | Kind::Double => self.literal("0", true),
            Kind::String => self.literal("\"\"", true),
            Kind::Quantity => self.literal("\"0\"", true),
            Kind::Message(message) => {
                let first = self.found.len();
                self.message(at.member.layout(message), [].iter(), first, at.depth + 1)?;
                Ok(true)
            }
            _ => self.literal("null", true),
        }
    }

    fn number(&mut self, number: i64) -> Result<IsZero, Error> {
        write!(self.out, "{number}").expect("a Vec takes all");
        Ok(number == 0)
    }

    fn value(&mut self, at: At, kind: Kind, raw: Raw<'b>) -> Result<IsZero, Error> {
        if self.out.len() > self.text_bytes_max {
            return Err(Error::TooManyValues);
        }
        match kind {
            Kind::Bool if at.varint(raw)? != 0 => self.literal("true", false),
            Kind::Bool => self.literal("false", true),
            Kind::Int32 => self.number((at.varint(raw)? as i32).into()),
            Kind::Int64 => self.number(at.varint(raw)? as i64),
            Kind::Double => {
                let Raw::Fixed64(bits) = raw else { return Err(at.wrong(raw)) };
                let number = f64::from_bits(bits);
                json::write_go(&scalar::float_value(number), &mut self.out);
                Ok(number == 0.0)
            }
            Kind::String => {
                let bytes = at.bytes(raw)?;
                self.text(at, bytes)?;
                Ok(bytes.is_empty())
            }
            Kind::Bytes => {
                let bytes = at.bytes(raw)?;
                self.out.push(b'"');
                scalar::write_base64(bytes, &mut self.out);
                self.out.push(b'"');
                Ok(bytes.is_empty())
            }
            Kind::Message(message) => {
                let (layout, first) = (at.member.layout(message), self.found.len());
                self.read(layout, at.bytes(raw)?)?;
                self.message(layout, [].iter(), first, at.depth + 1)
            }
            Kind::Time | Kind::MicroTime => self.time(at, kind, at.bytes(raw)?),
            Kind::Quantity => {
                let Some(bytes) = at.first_field(at.bytes(raw)?)? else {
                    return self.zero(at, kind);
                };
                let read = Quantity::parse(&self.read_text(at, bytes)?);
                let text = read.map_err(|why| Error::Text(why.to_string()))?.to_string();
                json::write_go_text(&text, &mut self.out);
                Ok(text == "0")
            }
            Kind::Strings => self.strings(at, at.bytes(raw)?),
            Kind::SchemaOrBool(schema) => self.schema_or_bool(at, schema, at.bytes(raw)?),
            Kind::SchemaOrList(schema) => {
                self.schema_or_list(at, schema, at.bytes(raw)?, Kind::Message(schema))
            }
            Kind::SchemaOrStrings(schema) => {
                self.schema_or_list(at, schema, at.bytes(raw)?, Kind::String)
            }
            Kind::RawExtension | Kind::FieldsV1 | Kind::Json => {
                let Some(raw) = at.first_field(at.bytes(raw)?)? else { return self.zero(at, kind) };
                self.raw_json(raw);
                Ok(false)
            }
        }
    }

    /// JSON within a message. A RawExtension may hold another encoding: it is passed on as base64.
    fn raw_json(&mut self, raw: &[u8]) {
        if json::is_spliceable(raw) {
            self.out.extend_from_slice(raw);
            return;
        }
        let value: Value = serde_json::from_slice(raw).unwrap_or_else(|_| scalar::bytes_value(raw));
        json::write_go(&value, &mut self.out);
    }

    fn time(&mut self, at: At, kind: Kind, bytes: &[u8]) -> Result<IsZero, Error> {
        let (mut seconds, mut nanos) = (0i64, 0i32);
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.field()? {
            match tag {
                1 => seconds = at.varint(raw)? as i64,
                2 => nanos = at.varint(raw)? as i32,
                _ => {}
            }
        }
        let value = scalar::time_value(kind, seconds, nanos);
        // An empty message is Go's zero time; {0, 0} is 1970. What is written like a zero is one.
        if bytes.is_empty() || value.is_null() {
            return self.zero(at, kind);
        }
        json::write_go(&value, &mut self.out);
        Ok(false)
    }

    fn strings(&mut self, at: At, bytes: &'b [u8]) -> Result<IsZero, Error> {
        self.out.push(b'[');
        let open = self.out.len();
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.field()? {
            if tag == 1 {
                self.comma(open);
                self.value(at, Kind::String, raw)?;
            }
        }
        self.out.push(b']');
        Ok(false)
    }

    fn schema_or_bool(
        &mut self,
        at: At,
        schema: &'static Message,
        bytes: &'b [u8],
    ) -> Result<IsZero, Error> {
        let (mut allows, mut value) = (false, None);
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.field()? {
            match tag {
                1 => allows = at.varint(raw)? != 0,
                2 => value = Some(raw),
                _ => {}
            }
        }
        match value {
            Some(raw) => self.value(at, Kind::Message(schema), raw)?,
            None => self.literal(if allows { "true" } else { "false" }, false)?,
        };
        Ok(false)
    }

    fn schema_or_list(
        &mut self,
        at: At,
        schema: &'static Message,
        bytes: &'b [u8],
        item: Kind,
    ) -> Result<IsZero, Error> {
        let (mut value, mut has_items) = (None, false);
        let before = self.out.len();
        let mut reader = Reader::new(bytes);
        while let Some((tag, raw)) = reader.field()? {
            match tag {
                1 => value = Some(raw),
                2 => {
                    self.out.push(if has_items { b',' } else { b'[' });
                    has_items = true;
                    self.value(at, item, raw)?;
                }
                _ => {}
            }
        }
        match value {
            _ if has_items => self.out.push(b']'),
            Some(raw) => drop(self.value(at, Kind::Message(schema), raw)?),
            None => self.out.extend_from_slice(b"null"),
        }
        debug_assert!(self.out.len() > before);
        Ok(false)
    }
}

/// `omitempty` leaves an empty list or map out, though it is not nil.
fn is_empty(member: &Member, written: &[u8]) -> bool {
    match member.field.label {
        Label::Pointer => false,
        Label::Plain => member.field.kind == Kind::Strings && written == b"[]",
        Label::Repeated | Label::Map => matches!(written, b"[]" | b"{}"),
    }
}
