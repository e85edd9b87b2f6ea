//! Reads and sets a few `ObjectMeta` fields directly in encoded protobuf, without a descriptor. The
//! field numbers come from Kubernetes' `generated.proto`.

use super::Error;
use super::wire::{Reader, WireValue, put_bytes};
use crate::json::MetaSummary;

/// The field that holds an object's metadata.
const METADATA: u32 = 1;
const RESOURCE_VERSION: u32 = 6;
const DELETION_TIMESTAMP: u32 = 9;
const LABELS: u32 = 11;
const ANNOTATIONS: u32 = 12;

/// Returns bytes that set `resourceVersion` and one annotation when appended to an encoded object.
pub fn server_fields(resource_version: &str, (key, value): (&str, &str)) -> Vec<u8> {
    let [mut annotation, mut metadata, mut object] = [const { Vec::new() }; 3];
    put_bytes(&mut annotation, 1, key.as_bytes());
    put_bytes(&mut annotation, 2, value.as_bytes());
    put_bytes(&mut metadata, RESOURCE_VERSION, resource_version.as_bytes());
    put_bytes(&mut metadata, ANNOTATIONS, &annotation);
    put_bytes(&mut object, METADATA, &metadata);
    object
}

/// Reads an object's labels and whether it is being deleted.
///
/// # Errors
/// Fails if the bytes are not a valid object.
pub fn scan(object: &[u8]) -> Result<MetaSummary, Error> {
    let mut out = MetaSummary::default();
    let mut labels = Vec::new();
    let mut fields = Reader::new(object);
    while let Some((tag, raw)) = fields.next_field()? {
        let (METADATA, WireValue::Bytes(metadata)) = (tag, raw) else { continue };
        let mut fields = Reader::new(metadata);
        while let Some((tag, raw)) = fields.next_field()? {
            match (tag, raw) {
                (DELETION_TIMESTAMP, WireValue::Bytes(time)) => out.deleting = !time.is_empty(),
                (LABELS, WireValue::Bytes(label)) => labels.push(read_label(label)?),
                _ => {}
            }
        }
    }
    // If a key is repeated, the last value wins.
    labels.reverse();
    labels.sort_by(|(a, _), (b, _)| a.cmp(b));
    labels.dedup_by(|(a, _), (b, _)| a == b);
    out.labels = labels.into();
    Ok(out)
}

fn read_label(entry: &[u8]) -> Result<(Box<str>, Box<str>), Error> {
    let (mut key, mut value) = (Box::default(), Box::default());
    let mut fields = Reader::new(entry);
    while let Some((tag, raw)) = fields.next_field()? {
        let WireValue::Bytes(text) = raw else { continue };
        match tag {
            1 => key = String::from_utf8_lossy(text).into(),
            2 => value = String::from_utf8_lossy(text).into(),
            _ => {}
        }
    }
    Ok((key, value))
}
