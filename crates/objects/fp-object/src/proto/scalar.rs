//! Parses and formats scalar JSON values the way `encoding/json` does for Go struct fields.

use ::time::OffsetDateTime;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use fp_go::quantity::Quantity;
use fp_go::time::{self, Layout};

use super::{Error, Field, FieldType, Label, Message};
use crate::{Value, json};

/// The path from an object's root to a value, including the message that declares each field.
#[derive(Clone, Copy)]
pub enum ValuePath<'a> {
    Root,
    Field(&'a ValuePath<'a>, &'static Message, &'static Field),
    Index(&'a ValuePath<'a>, usize),
    Key(&'a ValuePath<'a>, &'a str),
}

impl ValuePath<'_> {
    /// Formats the path for type errors, as the innermost struct name followed by the field names:
    /// `ObjectMeta.metadata.name`.
    fn go_name(&self) -> String {
        let mut current = self;
        let mut owner = "";
        let mut names = Vec::new();
        loop {
            current = match current {
                ValuePath::Root => break,
                ValuePath::Index(parent, _) | ValuePath::Key(parent, _) => parent,
                ValuePath::Field(parent, message, field) => {
                    if owner.is_empty() {
                        owner = message.short_name();
                    }
                    if !field.json.is_empty() {
                        names.push(field.json);
                    }
                    parent
                }
            };
        }
        names.push(owner);
        names.reverse();
        names.join(".")
    }

    /// Formats the path as in the strict errors of `sigs.k8s.io/json`: `spec.versions[0].name`.
    pub fn dotted(&self) -> String {
        match self {
            ValuePath::Root => String::new(),
            ValuePath::Index(parent, index) => format!("{}[{index}]", parent.dotted()),
            ValuePath::Field(parent, _, Field { json: "", .. }) => parent.dotted(),
            ValuePath::Field(parent, _, Field { json: name, .. })
            | ValuePath::Key(parent, name) => {
                let parent = parent.dotted();
                if parent.is_empty() { (*name).to_owned() } else { format!("{parent}.{name}") }
            }
        }
    }

    pub fn type_error(&self, got: &Value, want: impl Into<String>) -> Error {
        Error::Type { got: json::type_name(got).into(), at: self.go_name(), want: want.into() }
    }
}

/// Returns the Go type name used in errors, such as `string`, `[]v1.Subject` or
/// `map[string]string`.
pub fn go_type(kind: FieldType, label: Label) -> String {
    let base = match kind {
        FieldType::Bool => "bool".to_owned(),
        FieldType::Int32 => "int32".to_owned(),
        FieldType::Int64 => "int64".to_owned(),
        FieldType::Double => "float64".to_owned(),
        FieldType::String => "string".to_owned(),
        FieldType::Bytes => "[]uint8".to_owned(),
        FieldType::Strings => "[]string".to_owned(),
        FieldType::Time => "v1.Time".to_owned(),
        FieldType::MicroTime => "v1.MicroTime".to_owned(),
        FieldType::Quantity => "resource.Quantity".to_owned(),
        FieldType::RawExtension => "runtime.RawExtension".to_owned(),
        FieldType::FieldsV1 => "v1.FieldsV1".to_owned(),
        FieldType::Json => "v1.JSON".to_owned(),
        FieldType::Message(m)
        | FieldType::SchemaOrBool(m)
        | FieldType::SchemaOrList(m)
        | FieldType::SchemaOrStrings(m) => {
            let mut parts = m.name.rsplit('.');
            let name = parts.next().unwrap_or_default();
            format!("{}.{name}", parts.next().unwrap_or_default())
        }
    };
    match label {
        Label::Plain | Label::Pointer => base,
        Label::Repeated => format!("[]{base}"),
        Label::Map => format!("map[string]{base}"),
    }
}

pub fn parse_integer(path: &ValuePath<'_>, kind: FieldType, value: &Value) -> Result<i64, Error> {
    let number = match value {
        Value::Number(number) => number.as_i64().or_else(|| integral(number.as_f64()?)),
        _ => None,
    };
    let fits = |n: &i64| kind != FieldType::Int32 || i32::try_from(*n).is_ok();
    number.filter(fits).ok_or_else(|| {
        let mut error = path.type_error(value, go_type(kind, Label::Plain));
        if let (Error::Type { got, .. }, Value::Number(number)) = (&mut error, value) {
            got.push_str(&format!(" {number}"));
        }
        error
    })
}

/// Converts a float to an integer if the conversion is exact.
pub fn integral(number: f64) -> Option<i64> {
    const EXACT: f64 = 9_007_199_254_740_992.0;
    (number.fract() == 0.0 && number.abs() <= EXACT).then_some(number as i64)
}

/// Converts a float to JSON like Go, which writes whole numbers without a fraction.
pub fn float_value(number: f64) -> Value {
    match integral(number) {
        Some(integer) => integer.into(),
        None => number.into(),
    }
}

pub fn parse_bytes(path: &ValuePath<'_>, value: &Value) -> Result<Vec<u8>, Error> {
    let text = value.as_str().ok_or_else(|| path.type_error(value, "[]uint8"))?;
    // encoding/json ignores line breaks in base64.
    let clean = if text.contains(['\n', '\r']) { &text.replace(['\n', '\r'], "") } else { text };
    BASE64.decode(clean).map_err(|_| {
        let is_base64_char = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/' | b'=');
        let offset = clean.bytes().position(|b| !is_base64_char(b)).unwrap_or(clean.len());
        Error::InvalidValue(format!("illegal base64 data at input byte {offset}"))
    })
}

pub fn bytes_value(bytes: &[u8]) -> Value {
    BASE64.encode(bytes).into()
}

pub fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    BASE64.encode_slice(bytes, &mut out[start..]).expect("the buffer was resized above");
}

/// Parses a `Time` or `MicroTime`. Returns `None` for JSON `null`.
pub fn parse_time(
    kind: FieldType,
    path: &ValuePath<'_>,
    value: &Value,
) -> Result<Option<OffsetDateTime>, Error> {
    if value.is_null() {
        return Ok(None);
    }
    let text = value.as_str().ok_or_else(|| path.type_error(value, "string"))?;
    let layout = if kind == FieldType::Time { Layout::Seconds } else { Layout::Micros };
    let time = time::parse_layout(layout, text).map_err(Error::InvalidValue)?;
    Ok(Some(time))
}

/// Converts a Unix timestamp to JSON. Returns `null` if RFC 3339 cannot represent its year.
pub fn time_value(kind: FieldType, seconds: i64, nanos: i32) -> Value {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    let Some(at) = time.filter(|at| (0..=9999).contains(&at.year())) else { return Value::Null };
    if kind == FieldType::Time {
        return time::format(at).into();
    }
    let nanos = u32::try_from(nanos).unwrap_or(0).min(999_999_999);
    time::format_micro(at.replace_nanosecond(nanos).unwrap_or(at)).into()
}

/// Returns the canonical form of a quantity given as a JSON string, number or null.
pub fn canonical_quantity(value: &Value) -> Result<String, Error> {
    if value.is_null() {
        return Ok("0".to_owned());
    }
    let parsed =
        Quantity::from_json(value).map_err(|reason| Error::InvalidValue(reason.to_string()))?;
    Ok(parsed.to_string())
}
