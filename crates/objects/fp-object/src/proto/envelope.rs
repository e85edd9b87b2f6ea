//! The `k8s\0` envelope (`runtime.Unknown`) and watch frames.

use super::Error;
use super::wire::{self, Reader, WireValue};

/// The magic prefix of every Kubernetes protobuf body and stored value.
pub const PREFIX: &[u8; 4] = b"k8s\0";

/// The maximum frame size that [`unframe`] accepts.
pub const FRAME_BYTES_MAX: usize = 16 << 20;

/// A decoded envelope (`runtime.Unknown`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown<'a> {
    pub api_version: &'a str,
    pub kind: &'a str,
    /// The encoded message.
    pub raw: &'a [u8],
    /// Empty, or `application/json` if the envelope contains a custom resource.
    pub content_type: &'a str,
}

/// Wraps an encoded message in an envelope.
pub fn wrap(api_version: &str, kind: &str, raw: &[u8]) -> Vec<u8> {
    let (mut out, end) = envelope(api_version, kind, raw.len());
    out.reserve_exact(raw.len() + end.len());
    out.extend_from_slice(raw);
    out.extend_from_slice(end);
    out
}

/// Returns the envelope bytes that go before and after a message of `length` bytes.
pub fn envelope(api_version: &str, kind: &str, length: usize) -> (Vec<u8>, &'static [u8]) {
    /// `contentEncoding` and `contentType`, both empty.
    const END: &[u8] = &[3 << 3 | wire::BYTES, 0, 4 << 3 | wire::BYTES, 0];
    let mut out = PREFIX.to_vec();
    let mut type_meta = Vec::with_capacity(api_version.len() + kind.len() + 8);
    wire::put_bytes(&mut type_meta, 1, api_version.as_bytes());
    wire::put_bytes(&mut type_meta, 2, kind.as_bytes());
    wire::put_bytes(&mut out, 1, &type_meta);
    wire::put_tag(&mut out, 2, wire::BYTES);
    wire::put_varint(&mut out, length as u64);
    (out, END)
}

/// Decodes an envelope.
///
/// # Errors
/// Fails if the envelope is malformed or its content is compressed.
pub fn unwrap(bytes: &[u8]) -> Result<Unknown<'_>, Error> {
    let body = bytes.strip_prefix(PREFIX.as_slice()).ok_or(Error::Prefix)?;
    let mut out = Unknown { api_version: "", kind: "", raw: b"", content_type: "" };
    let mut reader = Reader::new(body);
    while let Some((tag, raw)) = reader.next_field()? {
        match (tag, raw) {
            (1, WireValue::Bytes(type_meta)) => {
                let mut reader = Reader::new(type_meta);
                while let Some((tag, raw)) = reader.next_field()? {
                    match (tag, raw) {
                        (1, WireValue::Bytes(text)) => out.api_version = utf8(text)?,
                        (2, WireValue::Bytes(text)) => out.kind = utf8(text)?,
                        _ => {}
                    }
                }
            }
            (2, WireValue::Bytes(raw)) => out.raw = raw,
            (3, WireValue::Bytes([])) => {}
            (3, WireValue::Bytes(text)) => return Err(Error::Encoding(utf8(text)?.to_owned())),
            (4, WireValue::Bytes(text)) => out.content_type = utf8(text)?,
            (1..=4, raw) => {
                let (message, field) = ("k8s.io.apimachinery.pkg.runtime.Unknown", "");
                return Err(Error::WireType { message, field, wire_type: raw.wire_type() });
            }
            _ => {}
        }
    }
    Ok(out)
}

fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(bytes).map_err(|_| Error::Prefix)
}

/// Encodes a framed `metav1.WatchEvent`. `object` must already be wrapped in its envelope.
pub fn watch_event(kind: &str, object: &[u8]) -> Vec<u8> {
    let mut event = Vec::with_capacity(kind.len() + object.len() + 24);
    wire::put_bytes(&mut event, 1, kind.as_bytes());
    let mut raw = Vec::with_capacity(object.len() + 8);
    wire::put_bytes(&mut raw, 1, object);
    wire::put_bytes(&mut event, 2, &raw);
    frame(&event)
}

/// Decodes the content of a watch frame into the event type and the object.
///
/// # Errors
/// Fails if the bytes are not a `WatchEvent`.
pub fn unwrap_watch_event(event: &[u8]) -> Result<(&str, &[u8]), Error> {
    let (mut kind, mut object): (&str, &[u8]) = ("", b"");
    let mut reader = Reader::new(event);
    while let Some((tag, raw)) = reader.next_field()? {
        match (tag, raw) {
            (1, WireValue::Bytes(text)) => kind = utf8(text)?,
            (2, WireValue::Bytes(extension)) => {
                let mut reader = Reader::new(extension);
                while let Some((tag, raw)) = reader.next_field()? {
                    if let (1, WireValue::Bytes(bytes)) = (tag, raw) {
                        object = bytes;
                    }
                }
            }
            _ => {}
        }
    }
    Ok((kind, object))
}

/// Prefixes `content` with its length as a big-endian `u32`.
pub fn frame(content: &[u8]) -> Vec<u8> {
    let len =
        u32::try_from(content.len()).expect("an event is smaller than the store's value limit");
    [&len.to_be_bytes(), content].concat()
}

/// A frame's content and the remaining input.
pub type FrameAndRest<'a> = (&'a [u8], &'a [u8]);

/// Splits off the first frame. Returns `None` if it is incomplete.
///
/// # Errors
/// Fails if the frame's length exceeds [`FRAME_BYTES_MAX`].
pub fn unframe(bytes: &[u8]) -> Result<Option<FrameAndRest<'_>>, Error> {
    let Some((head, rest)) = bytes.split_first_chunk::<4>() else { return Ok(None) };
    let len = u32::from_be_bytes(*head) as usize;
    if len > FRAME_BYTES_MAX {
        return Err(Error::Frame(len));
    }
    Ok(rest.split_at_checked(len))
}
