//! Normalizes JSON as if it had been decoded into its Go type and encoded again.

use super::scalar::{self, ValuePath, go_type};
use super::{DEPTH_MAX, Error, Field, FieldType, Label, Message};
use crate::{Object, Value};

/// The value of a field while its message is being assembled.
pub enum FieldValue {
    Absent,
    Value {
        value: Value,
        zero: bool,
    },
    /// An embedded message whose members have already been written to the output.
    Inline {
        zero: bool,
    },
}

impl FieldValue {
    pub fn new(value: Value, zero: bool) -> Self {
        Self::Value { value, zero }
    }

    /// Returns the JSON zero value of a field type.
    pub fn zero(kind: FieldType) -> Self {
        let value = match kind {
            FieldType::Bool | FieldType::SchemaOrBool(_) => false.into(),
            FieldType::Int32 | FieldType::Int64 | FieldType::Double => 0.into(),
            FieldType::String => "".into(),
            FieldType::Quantity => "0".into(),
            FieldType::Message(message) => {
                let mut object = Object::new();
                insert_fields(message, Vec::new(), &mut object);
                object.into()
            }
            _ => Value::Null,
        };
        Self::Value { value, zero: true }
    }

    pub fn into_value(self) -> Value {
        if let Self::Value { value, .. } = self { value } else { Value::Null }
    }
}

/// Inserts a message's fields into `out`, applying Go's `omitempty` and zero-value rules. Fields
/// missing from `field_values` are treated as absent. Returns `true` if every field is zero.
pub fn insert_fields(
    message: &'static Message,
    field_values: Vec<FieldValue>,
    out: &mut Object,
) -> bool {
    let mut all_zero = true;
    let mut field_values = field_values.into_iter();
    for field in message.fields {
        let field_value = match (field_values.next().unwrap_or(FieldValue::Absent), field) {
            (FieldValue::Absent, Field { omit_empty: true, json, .. }) if !json.is_empty() => {
                continue;
            }
            (FieldValue::Absent, Field { json: "", kind: FieldType::Message(inline), .. }) => {
                insert_fields(inline, Vec::new(), out);
                continue;
            }
            (FieldValue::Absent, Field { label: Label::Plain, .. }) => FieldValue::zero(field.kind),
            (FieldValue::Absent, _) => FieldValue::new(Value::Null, true),
            (field_value, _) => field_value,
        };
        let (value, zero) = match field_value {
            FieldValue::Inline { zero } => {
                all_zero &= zero;
                continue;
            }
            // Pointers, lists and maps are only zero when they are nil.
            FieldValue::Value { value, .. } if field.label != Label::Plain => {
                let zero = value.is_null();
                (value, zero)
            }
            FieldValue::Value { value, zero } => (value, zero),
            FieldValue::Absent => unreachable!("absent fields are replaced above"),
        };
        all_zero &= zero;
        if !(field.omit_empty && (zero || is_empty(field, &value))) {
            out.insert(field.json.into(), value);
        }
    }
    all_zero
}

/// Returns whether the value is an empty list or map, which `omitempty` omits even though it is not
/// nil.
fn is_empty(field: &Field, value: &Value) -> bool {
    match (field.label, value) {
        (Label::Pointer, _) => false,
        (Label::Plain, Value::Array(list)) => field.kind == FieldType::Strings && list.is_empty(),
        (_, Value::Array(list)) => list.is_empty(),
        (Label::Map, Value::Object(map)) => map.is_empty(),
        _ => false,
    }
}

/// Normalizes `object` as a round trip through the Go type of `message` would.
///
/// Values are converted to canonical form, and zero values are omitted or added according to the
/// struct tags. Unknown members are dropped, and their paths are appended to `unknown` in the
/// strict decoder's format (`spec.a[0].b`).
///
/// # Errors
/// Fails with the `encoding/json` message if a member does not match the type of its Go field.
pub fn conform(
    message: &'static Message,
    object: &Object,
    unknown: &mut Vec<String>,
) -> Result<Object, Error> {
    let mut out = Object::new();
    let mut pass = Normalizer { unknown, depth: 0 };
    pass.message(message, object, &ValuePath::Root, &mut out)?;
    pass.record_unknown(message, object, &ValuePath::Root);
    Ok(out)
}

/// Looks up a member. Small objects are searched linearly, because most lookups miss and most keys
/// can be ruled out by their length alone.
fn member<'a>(object: &'a Object, key: &str) -> Option<&'a Value> {
    const LINEAR_SEARCH_MAX: usize = 8;
    match object.len() {
        0..=LINEAR_SEARCH_MAX => {
            object.iter().find_map(|(name, value)| (name == key).then_some(value))
        }
        _ => object.get(key),
    }
}

struct Normalizer<'a> {
    unknown: &'a mut Vec<String>,
    depth: usize,
}

impl Normalizer<'_> {
    fn message(
        &mut self,
        message: &'static Message,
        object: &Object,
        path: &ValuePath<'_>,
        out: &mut Object,
    ) -> Result<bool, Error> {
        if self.depth > DEPTH_MAX {
            return Err(Error::Depth);
        }
        self.depth += 1;
        if message.type_meta {
            for key in ["kind", "apiVersion"] {
                match object.get(key) {
                    None | Some(Value::Null) => {}
                    Some(Value::String(text)) if text.is_empty() => {}
                    Some(text @ Value::String(_)) => drop(out.insert(key.into(), text.clone())),
                    Some(other) => return Err(path.type_error(other, "string")),
                }
            }
        }
        let mut field_values = Vec::with_capacity(message.fields.len());
        for field in message.fields {
            let path = ValuePath::Field(path, message, field);
            if let (FieldType::Message(inline), "") = (field.kind, field.json) {
                let zero = self.message(inline, object, &path, out)?;
                field_values.push(FieldValue::Inline { zero });
                continue;
            }
            field_values.push(match member(object, field.json) {
                None | Some(Value::Null) => FieldValue::Absent,
                Some(value) => self.field(field, value, &path)?,
            });
        }
        self.depth -= 1;
        Ok(insert_fields(message, field_values, out))
    }

    fn record_unknown(&mut self, message: &'static Message, object: &Object, path: &ValuePath<'_>) {
        for key in object.keys() {
            let is_type = message.type_meta && (key == "kind" || key == "apiVersion");
            if !is_type && message.field(key).is_none() {
                self.unknown.push(ValuePath::Key(path, key).dotted());
            }
        }
    }

    fn field(
        &mut self,
        field: &'static Field,
        value: &Value,
        path: &ValuePath<'_>,
    ) -> Result<FieldValue, Error> {
        let type_error = || path.type_error(value, go_type(field.kind, field.label));
        match field.label {
            Label::Plain | Label::Pointer => self.value(field.kind, value, path),
            Label::Repeated => {
                let mut list = Vec::new();
                for (index, item) in value.as_array().ok_or_else(type_error)?.iter().enumerate() {
                    list.push(self.item(field.kind, item, &ValuePath::Index(path, index))?);
                }
                Ok(FieldValue::new(list.into(), false))
            }
            Label::Map => {
                let mut map = Object::new();
                for (key, item) in value.as_object().ok_or_else(type_error)? {
                    map.insert(
                        key.clone(),
                        self.item(field.kind, item, &ValuePath::Key(path, key))?,
                    );
                }
                Ok(FieldValue::new(map.into(), false))
            }
        }
    }

    fn item(
        &mut self,
        kind: FieldType,
        value: &Value,
        path: &ValuePath<'_>,
    ) -> Result<Value, Error> {
        if value.is_null() {
            return Ok(FieldValue::zero(kind).into_value());
        }
        Ok(self.value(kind, value, path)?.into_value())
    }

    fn value(
        &mut self,
        kind: FieldType,
        value: &Value,
        path: &ValuePath<'_>,
    ) -> Result<FieldValue, Error> {
        let type_error = || path.type_error(value, go_type(kind, Label::Plain));
        Ok(match kind {
            FieldType::Bool => {
                let flag = value.as_bool().ok_or_else(type_error)?;
                FieldValue::new(flag.into(), !flag)
            }
            FieldType::Int32 | FieldType::Int64 => {
                let number = scalar::parse_integer(path, kind, value)?;
                FieldValue::new(number.into(), number == 0)
            }
            FieldType::Double => {
                let number = value.as_f64().ok_or_else(type_error)?;
                FieldValue::new(scalar::float_value(number), number == 0.0)
            }
            FieldType::String => {
                let text = value.as_str().ok_or_else(type_error)?;
                FieldValue::new(text.into(), text.is_empty())
            }
            FieldType::Bytes => {
                let bytes = scalar::parse_bytes(path, value)?;
                FieldValue::new(scalar::bytes_value(&bytes), bytes.is_empty())
            }
            FieldType::Strings => {
                let list = value.as_array().ok_or_else(type_error)?;
                if let Some(other) = list.iter().find(|item| !item.is_string()) {
                    return Err(path.type_error(other, "string"));
                }
                FieldValue::new(value.clone(), false)
            }
            FieldType::Message(message) => {
                let object = value.as_object().ok_or_else(type_error)?;
                let mut out = Object::new();
                let zero = self.message(message, object, path, &mut out)?;
                self.record_unknown(message, object, path);
                FieldValue::new(out.into(), zero)
            }
            FieldType::Time | FieldType::MicroTime => {
                match scalar::parse_time(kind, path, value)? {
                    Some(time) => {
                        let nanos = time.nanosecond() as i32;
                        FieldValue::new(
                            scalar::time_value(kind, time.unix_timestamp(), nanos),
                            false,
                        )
                    }
                    None => FieldValue::zero(kind),
                }
            }
            FieldType::Quantity => {
                let text = scalar::canonical_quantity(value)?;
                let zero = text == "0";
                FieldValue::new(text.into(), zero)
            }
            FieldType::RawExtension | FieldType::FieldsV1 | FieldType::Json => {
                FieldValue::new(value.clone(), false)
            }
            FieldType::SchemaOrBool(schema)
            | FieldType::SchemaOrList(schema)
            | FieldType::SchemaOrStrings(schema) => self.union(kind, schema, value, path)?,
        })
    }

    /// Normalizes one of the JSON schema union types. A value that matches neither alternative is
    /// treated as empty, unless Go rejects it.
    fn union(
        &mut self,
        kind: FieldType,
        schema: &'static Message,
        value: &Value,
        path: &ValuePath<'_>,
    ) -> Result<FieldValue, Error> {
        match (kind, value) {
            (_, Value::Object(_)) => self.value(FieldType::Message(schema), value, path),
            (FieldType::SchemaOrBool(_), Value::Bool(_)) => {
                Ok(FieldValue::new(value.clone(), false))
            }
            (FieldType::SchemaOrBool(_), _) => {
                Err(Error::InvalidValue("boolean or JSON schema expected".into()))
            }
            (FieldType::SchemaOrList(_), Value::Array(items)) => {
                let mut list = Vec::with_capacity(items.len());
                for (index, item) in items.iter().enumerate() {
                    list.push(self.item(
                        FieldType::Message(schema),
                        item,
                        &ValuePath::Index(path, index),
                    )?);
                }
                Ok(FieldValue::new(list.into(), false))
            }
            (FieldType::SchemaOrStrings(_), Value::Array(_)) => {
                self.value(FieldType::Strings, value, path)
            }
            _ => Ok(FieldValue::zero(FieldType::Json)),
        }
    }
}
