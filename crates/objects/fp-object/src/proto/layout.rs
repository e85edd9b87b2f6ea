//! Maps the fields of a message, including those of embedded messages, to their positions in sorted
//! JSON.

use std::collections::HashMap;
use std::sync::{OnceLock, RwLock};

use super::wire::{Reader, WireValue};
use super::{Error, Field, FieldType, Message};

pub struct Layout {
    pub message: &'static Message,
    /// Sorted by name.
    pub members: Box<[Member]>,
    positions: Box<[FieldPosition]>,
}

pub struct Member {
    pub field: &'static Field,
    /// The cached layout of the field's message type.
    inner: OnceLock<&'static Layout>,
}

/// The position of a wire field in the JSON output.
enum FieldPosition {
    /// An index into [`Layout::members`].
    Member(u16),
    Embedded(&'static Message, Box<[FieldPosition]>),
}

impl Member {
    /// Returns the layout of `message`, which must be this field's message type.
    pub fn layout(&self, message: &'static Message) -> &'static Layout {
        self.inner.get_or_init(|| Layout::of(message))
    }
}

impl Layout {
    /// Returns the layout of a message, computing and caching it on first use.
    pub fn of(message: &'static Message) -> &'static Self {
        static LAYOUTS: RwLock<Option<HashMap<usize, &'static Layout>>> = RwLock::new(None);
        const POISON: &str = "nothing panics while the lock is held";
        let address = std::ptr::from_ref(message).addr();
        if let Some(cached) = LAYOUTS.read().expect(POISON).as_ref().and_then(|l| l.get(&address)) {
            return cached;
        }
        let mut layouts = LAYOUTS.write().expect(POISON);
        let layouts = layouts.get_or_insert_default();
        layouts.entry(address).or_insert_with(|| Box::leak(Box::new(Self::new(message))))
    }

    fn new(message: &'static Message) -> Self {
        let mut fields = Vec::new();
        flatten(message, &mut fields);
        fields.sort_by_key(|field| field.json);
        debug_assert!(
            fields.is_sorted_by(|a, b| a.json < b.json),
            "{}: duplicate JSON field name",
            message.name
        );
        let positions = positions(message, &fields);
        let members = fields.into_iter().map(|field| Member { field, inner: OnceLock::new() });
        Self { message, members: members.collect(), positions }
    }

    /// Appends the fields of an encoded message to `wire_fields`, each with its member index. Fails
    /// if `wire_fields` would grow beyond `fields_max`.
    pub fn read<'b>(
        &self,
        bytes: &'b [u8],
        fields_max: usize,
        wire_fields: &mut Vec<(u16, WireValue<'b>)>,
    ) -> Result<(), Error> {
        read(self.message, &self.positions, bytes, fields_max, wire_fields)
    }
}

/// Returns the message that `field` embeds, if any. In JSON, its members are inlined into the
/// parent.
fn embedded(field: &Field) -> Option<&'static Message> {
    match field {
        Field { json: "", kind: FieldType::Message(inner), .. } => Some(inner),
        _ => None,
    }
}

fn flatten(message: &'static Message, fields: &mut Vec<&'static Field>) {
    for field in message.fields {
        match embedded(field) {
            Some(inner) => flatten(inner, fields),
            None => fields.push(field),
        }
    }
}

fn positions(message: &'static Message, sorted: &[&'static Field]) -> Box<[FieldPosition]> {
    let position = |field: &Field| match embedded(field) {
        Some(inner) => FieldPosition::Embedded(inner, positions(inner, sorted)),
        None => {
            FieldPosition::Member(sorted.partition_point(|other| other.json < field.json) as u16)
        }
    };
    message.fields.iter().map(position).collect()
}

fn read<'b>(
    message: &'static Message,
    positions: &[FieldPosition],
    bytes: &'b [u8],
    fields_max: usize,
    wire_fields: &mut Vec<(u16, WireValue<'b>)>,
) -> Result<(), Error> {
    let mut reader = Reader::new(bytes);
    while let Some((tag, raw)) = reader.next_field()? {
        let Ok(index) = message.fields.binary_search_by_key(&tag, |f| f.tag) else { continue };
        match (&positions[index], raw) {
            (FieldPosition::Member(_), _) if wire_fields.len() >= fields_max => {
                return Err(Error::TooManyValues);
            }
            (FieldPosition::Member(position), _) => wire_fields.push((*position, raw)),
            (FieldPosition::Embedded(inner, positions), WireValue::Bytes(bytes)) => {
                read(inner, positions, bytes, fields_max, wire_fields)?;
            }
            (FieldPosition::Embedded(inner, _), _) => {
                let (message, wire_type) = (message.name, raw.wire_type());
                return Err(Error::WireType { message, field: inner.short_name(), wire_type });
            }
        }
    }
    Ok(())
}
