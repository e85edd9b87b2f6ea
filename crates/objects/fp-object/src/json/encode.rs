//! Encodes compact JSON with sorted keys and Go's float formatting.

use std::io;

use memchr::{memchr, memchr3};
use serde::Serialize;
use serde_json::Serializer;
use serde_json::ser::Formatter;

/// Encodes a value as compact JSON for the wire.
pub fn to_vec(value: &impl Serialize) -> Vec<u8> {
    write(value, false)
}

/// Encodes a value like `encoding/json`, which escapes `<`, `>`, `&`, U+2028 and U+2029.
///
/// This is the storage format, except that the caller must add the trailing newline that kcp
/// writes.
pub fn to_go_vec(value: &impl Serialize) -> Vec<u8> {
    write(value, true)
}

/// Like [`to_go_vec`], but appends to `out`.
pub(crate) fn write_go(value: &impl Serialize, out: &mut Vec<u8>) {
    write_to(out, value, true);
}

/// Like [`write_go`] for a string, with a fast path if nothing needs escaping.
pub(crate) fn write_go_string(text: &str, out: &mut Vec<u8>) {
    let is_special = |b: u8| b < 0x20 || matches!(b, b'"' | b'\\' | b'<' | b'>' | b'&' | 0xe2);
    if any_byte(text.as_bytes(), is_special) {
        return write_to(out, &text, true);
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

/// Returns whether any byte matches `predicate`. Each chunk is scanned to its end so that the
/// compiler can vectorise the loop.
pub(crate) fn any_byte(text: &[u8], predicate: impl Fn(u8) -> bool) -> bool {
    const CHUNK_BYTES: usize = 32;
    let in_chunk = |part: &[u8]| part.iter().fold(false, |found, byte| found | predicate(*byte));
    text.chunks(CHUNK_BYTES).any(in_chunk)
}

/// Like [`to_vec`], but returns a string.
pub fn to_string(value: &impl Serialize) -> String {
    String::from_utf8(to_vec(value)).expect("JSON is written as UTF-8")
}

/// Like [`to_go_vec`], but returns a string.
pub fn to_go_string(value: &impl Serialize) -> String {
    String::from_utf8(to_go_vec(value)).expect("JSON is written as UTF-8")
}

/// Returns the number of bytes that [`to_vec`] would produce.
pub fn encoded_len(value: &impl Serialize) -> usize {
    struct ByteCounter(usize);
    impl io::Write for ByteCounter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut count = ByteCounter(0);
    write_to(&mut count, value, false);
    count.0
}

fn write(value: &impl Serialize, escape_html: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    write_to(&mut out, value, escape_html);
    out
}

fn write_to(out: impl io::Write, value: &impl Serialize, escape_html: bool) {
    let mut serializer = Serializer::with_formatter(out, GoFormatter { escape_html });
    value.serialize(&mut serializer).expect("the writer is infallible and all keys are strings");
}

struct GoFormatter {
    escape_html: bool,
}

impl Formatter for GoFormatter {
    fn write_f64<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: f64) -> io::Result<()> {
        writer.write_all(fp_go::json_float(value).as_bytes())
    }

    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        writer: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        let bytes = fragment.as_bytes();
        // U+2028 and U+2029 are encoded as e2 80 a8 and e2 80 a9. Fragments can be as large as a
        // Secret's data, so use memchr, which is dozens of times faster than a lookup table.
        let special = || memchr3(b'<', b'>', b'&', bytes).or_else(|| memchr(0xe2, bytes));
        if !self.escape_html || special().is_none() {
            return writer.write_all(fragment.as_bytes());
        }
        let mut from = 0;
        for (at, c) in fragment.char_indices() {
            let escape: &[u8] = match c {
                '<' => b"\\u003c",
                '>' => b"\\u003e",
                '&' => b"\\u0026",
                '\u{2028}' => b"\\u2028",
                '\u{2029}' => b"\\u2029",
                _ => continue,
            };
            writer.write_all(&fragment.as_bytes()[from..at])?;
            writer.write_all(escape)?;
            from = at + c.len_utf8();
        }
        writer.write_all(&fragment.as_bytes()[from..])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn encodes_like_go() {
        let value = json!({"b": "<a>&\u{2028}é€\u{7f}\u{1}\u{8}\n\"", "a": [1.0, 1e21, -5, null]});
        assert_eq!(
            to_go_string(&value),
            r#"{"a":[1,1e+21,-5,null],"b":"\u003ca\u003e\u0026\u2028é€"#.to_owned()
                + "\x7f"
                + r#"\u0001\b\n\""}"#
        );
        assert!(to_string(&value).contains("<a>&\u{2028}"));
    }
}
