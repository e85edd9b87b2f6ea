//! Encodes events as JSON by appending to a buffer. Encoding runs twice for every audited request,
//! so the events of a request share the bytes of their common fields.

use fp_auth::{Attributes, User};
use time::OffsetDateTime;

/// Longer strings are truncated, because many of them are controlled by clients.
const STRING_BYTES_MAX: usize = 4 << 10;
/// The maximum length of each field in an object reference.
const NAME_BYTES_MAX: usize = 320;
/// A user's groups and extras are omitted if they exceed this size.
const USER_BYTES_MAX: usize = 16 << 10;

pub struct JsonWriter<'a>(pub &'a mut Vec<u8>);

impl JsonWriter<'_> {
    /// Appends text that needs no escaping.
    pub fn raw(&mut self, text: impl AsRef<[u8]>) -> &mut Self {
        self.0.extend_from_slice(text.as_ref());
        self
    }

    pub fn string(&mut self, text: &str) -> &mut Self {
        if text.len() > STRING_BYTES_MAX {
            let start = &text[..text.floor_char_boundary(STRING_BYTES_MAX)];
            return self.value(&format!("{start}...TRUNCATED"));
        }
        // Without an early exit, the compiler vectorizes this loop.
        let needs_escapes =
            text.bytes().fold(false, |any, b| any | (b < 0x20) | (b == b'"') | (b == b'\\'));
        if needs_escapes { self.value(&text) } else { self.raw("\"").raw(text).raw("\"") }
    }

    pub fn value(&mut self, value: &impl serde::Serialize) -> &mut Self {
        serde_json::to_writer(&mut *self.0, value).expect("writing to a Vec cannot fail");
        self
    }

    /// Appends the key of an object member, preceded by a comma if needed.
    pub fn key(&mut self, key: &'static str) -> &mut Self {
        if self.0.last() != Some(&b'{') {
            self.0.push(b',');
        }
        self.raw("\"").raw(key).raw("\":")
    }

    /// Appends a member, unless its value is empty.
    pub fn member(&mut self, key: &'static str, value: &str) -> &mut Self {
        if value.is_empty() { self } else { self.key(key).string(value) }
    }

    /// Appends a `metav1.MicroTime`.
    pub fn time(&mut self, utc: OffsetDateTime) -> &mut Self {
        let mut text = *b"\"0000-00-00T00:00:00.000000Z\"";
        let mut put = |mut end: usize, mut number: u32| {
            while number > 0 {
                text[end] = b'0' + (number % 10) as u8;
                (end, number) = (end - 1, number / 10);
            }
        };
        let (year, month, day) = utc.to_calendar_date();
        put(4, year.unsigned_abs());
        for (n, part) in
            [month.into(), day, utc.hour(), utc.minute(), utc.second()].into_iter().enumerate()
        {
            put(7 + 3 * n, part.into());
        }
        put(26, utc.microsecond());
        self.raw(text)
    }

    pub fn user(&mut self, user: &User) -> &mut Self {
        self.raw("{").member("username", &user.name).member("uid", &user.uid);
        if user.attribute_bytes() > USER_BYTES_MAX {
            return self.key("groups").raw(r#"["...TRUNCATED"]}"#);
        }
        if !user.groups.is_empty() {
            self.key("groups").value(&user.groups);
        }
        if !user.extra.is_empty() {
            self.key("extra").value(&user.extra);
        }
        self.raw("}")
    }

    pub fn object_ref(&mut self, request: &Attributes<'_>) -> &mut Self {
        self.raw("{");
        for (key, value) in [
            ("resource", request.resource),
            ("namespace", request.namespace),
            ("name", request.name),
            ("apiGroup", request.group),
            ("apiVersion", request.version),
            ("subresource", request.subresource),
        ] {
            self.member(key, &value[..value.floor_char_boundary(NAME_BYTES_MAX)]);
        }
        self.raw("}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_escaped_and_times_padded() {
        let mut out = Vec::new();
        let time = time::macros::datetime!(2026-01-20 03:00:59.000120 UTC);
        JsonWriter(&mut out)
            .raw("{")
            .member("a", "")
            .member("b", "\"\n\\")
            .key("c")
            .time(time)
            .raw("}");
        assert_eq!(
            String::from_utf8(out).unwrap(),
            r#"{"b":"\"\n\\","c":"2026-01-20T03:00:59.000120Z"}"#
        );
    }
}
