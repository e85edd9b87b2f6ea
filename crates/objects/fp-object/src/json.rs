//! Decodes and encodes JSON like Kubernetes (`sigs.k8s.io/json`).
//!
//! The parser uses an explicit stack, so deep nesting cannot overflow the thread's stack. It
//! reports duplicate keys and keeps the last value. Error messages match Go's scanner because
//! clients see them.
//!
//! The parser deliberately rejects invalid UTF-8 and lone surrogates, which Go replaces with
//! U+FFFD.

mod check;
pub(crate) mod encode;
mod items;
mod splice;

use serde_json::Number;

pub(crate) use self::encode::{any_byte, write_go, write_go_string};
pub use self::encode::{encoded_len, to_go_string, to_go_vec, to_string, to_vec};
pub(crate) use self::items::ArrayBuilder;
pub use self::items::VALUE_BYTES;
pub use self::splice::{
    MetaSummary, member_slice, metadata_slice, pick, read_member, scan_meta,
    validate_with_server_fields, with_server_fields, without_type_meta,
};
use crate::{Object, Value};

/// The maximum nesting depth of a body. Go allows 10,000 levels. Our limit is lower because
/// dropping, cloning, comparing, encoding and validating a value all recurse and must fit in
/// [`STACK_BYTES`].
pub const DEPTH_MAX: usize = 2_500;
/// The stack size of threads that process JSON values. The worst measured recursion used 2 KiB per
/// level in a debug build, or 5 MiB in total. Untouched pages cost no memory.
pub const STACK_BYTES: usize = 32 << 20;
/// The maximum number of duplicate keys reported, as in `sigs.k8s.io/json`.
const STRICT_ERRORS_MAX: usize = 100;
/// The maximum number of duplicate keys examined. Building the path of each one takes time
/// proportional to its depth.
const DUPLICATES_MAX: usize = 10 * STRICT_ERRORS_MAX;
/// The maximum memory for a decoded body, estimated using [`OBJECT_BYTES`] and [`VALUE_BYTES`].
pub const BYTES_MAX: usize = 40 << 20;
/// The estimated size of a non-empty object. Its map allocates room for 11 members on the first
/// insert.
pub const OBJECT_BYTES: usize = 640;

/// A JSON decoding error. All variants are client errors (400).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A syntax error with Go's message, such as `invalid character 'x' looking for beginning of
    /// value`.
    #[error("{0}")]
    Syntax(String),
    /// The nesting exceeds [`DEPTH_MAX`].
    #[error("exceeded max depth of {DEPTH_MAX}")]
    TooDeep,
    /// The decoded values would need more than [`BYTES_MAX`].
    #[error("decoded body exceeds the memory limit of {BYTES_MAX} bytes")]
    TooManyValues,
    /// A number is out of range for an `f64`.
    #[error("json: cannot unmarshal number {0} into Go value of type float64")]
    Number(String),
    #[error("json: cannot unmarshal {0} into Go value of type map[string]interface {{}}")]
    NotObject(&'static str),
}

/// A decoded object and the problems to report under `fieldValidation`.
#[derive(Clone, Debug, PartialEq)]
pub struct DecodedObject {
    pub object: Object,
    /// Messages such as `duplicate field "spec.x"`, deduplicated and in order of appearance.
    pub strict_errors: Vec<String>,
}

/// Decodes a body that must be an object.
pub fn decode(body: &[u8]) -> Result<DecodedObject, Error> {
    let (value, strict_errors) = decode_value(body)?;
    match value {
        Value::Object(object) => Ok(DecodedObject { object, strict_errors }),
        other => Err(Error::NotObject(type_name(&other))),
    }
}

/// Decodes a stored object without applying the memory limit.
pub fn decode_stored(body: &[u8]) -> Result<Object, Error> {
    match parse(body, usize::MAX)?.0 {
        Value::Object(object) => Ok(object),
        other => Err(Error::NotObject(type_name(&other))),
    }
}

/// Returns whether `text` can be copied verbatim into a JSON document. It must be valid JSON
/// without whitespace, deep nesting or characters that Go would escape.
pub(crate) fn is_spliceable(text: &[u8]) -> bool {
    const DEPTH_MAX: usize = 128;
    let special = |b: u8| b.is_ascii_whitespace() || matches!(b, b'<' | b'>' | b'&' | 0xe2);
    !any_byte(text, special)
        && Parser::new(text, usize::MAX).and_then(|parser| parser.check(DEPTH_MAX)).is_ok()
}

/// Decodes any JSON value and returns it with its duplicate field errors.
pub fn decode_value(body: &[u8]) -> Result<(Value, Vec<String>), Error> {
    parse(body, BYTES_MAX)
}

fn parse(body: &[u8], bytes_max: usize) -> Result<(Value, Vec<String>), Error> {
    Parser::new(body, bytes_max)?.run()
}

/// Formats the error for `fieldValidation=Strict`: `strict decoding error: a, b`.
pub fn strict_message(errors: &[String]) -> String {
    format!("strict decoding error: {}", errors.join(", "))
}

/// Returns the nesting depth of a value without recursing.
pub fn depth(value: &Value) -> usize {
    let mut deepest = 0;
    let mut stack = vec![(value, 1)];
    while let Some((value, level)) = stack.pop() {
        match value {
            Value::Array(items) => stack.extend(items.iter().map(|v| (v, level + 1))),
            Value::Object(map) => stack.extend(map.values().map(|v| (v, level + 1))),
            _ => continue,
        }
        deepest = deepest.max(level);
    }
    deepest
}

/// Returns the name that Go's error messages use for the value's JSON type.
pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// An object or array that is still being parsed.
enum Frame {
    /// The members so far and the key whose value comes next.
    Object(Object, String),
    Array(ArrayBuilder),
}

struct Parser<'a> {
    text: &'a str,
    bytes: &'a [u8],
    offset: usize,
    stack: Vec<Frame>,
    strict_errors: Vec<String>,
    n_duplicates: usize,
    /// The estimated memory used by the values parsed so far.
    n_bytes: usize,
    bytes_max: usize,
}

impl<'a> Parser<'a> {
    fn new(body: &'a [u8], bytes_max: usize) -> Result<Self, Error> {
        let text = std::str::from_utf8(body)
            .map_err(|e| Error::Syntax(format!("invalid UTF-8 at offset {}", e.valid_up_to())))?;
        Ok(Self {
            text,
            bytes: body,
            offset: 0,
            stack: Vec::new(),
            strict_errors: Vec::new(),
            n_duplicates: 0,
            n_bytes: 0,
            bytes_max,
        })
    }

    fn run(mut self) -> Result<(Value, Vec<String>), Error> {
        loop {
            let Some(mut value) = self.begin_value()? else { continue };
            // Add the finished value to its container, then close every container that ends here.
            loop {
                let Some(frame) = self.stack.last_mut() else {
                    return self.expect_end().map(|()| (value, self.strict_errors));
                };
                match frame {
                    Frame::Array(items) => {
                        let reserved = items.push(value);
                        self.charge(reserved)?;
                    }
                    Frame::Object(map, key) => {
                        let key = std::mem::take(key);
                        let path_key = map.contains_key(&key).then(|| key.clone());
                        map.insert(key, value);
                        if let Some(key) = path_key {
                            self.record_duplicate(&key);
                        }
                    }
                }
                match self.end_value()? {
                    Some(closed) => value = closed,
                    None => break,
                }
            }
        }
    }

    /// Parses a scalar or an empty container. For a non-empty container, pushes a frame and returns
    /// `None`.
    fn begin_value(&mut self) -> Result<Option<Value>, Error> {
        const CONTEXT: &str = "looking for beginning of value";
        // Array items are charged when the array reserves capacity for them.
        if !matches!(self.stack.last(), Some(Frame::Array(_))) {
            self.charge(VALUE_BYTES)?;
        }
        let value = match self.peek()? {
            open @ (b'{' | b'[') => {
                if self.stack.len() >= DEPTH_MAX {
                    return Err(Error::TooDeep);
                }
                self.offset += 1;
                match (open, self.peek()?) {
                    (b'{', b'}') => Value::Object(Object::new()),
                    (b'{', _) => {
                        self.charge(OBJECT_BYTES)?;
                        let key = self.key(Self::string)?;
                        self.stack.push(Frame::Object(Object::new(), key));
                        return Ok(None);
                    }
                    (_, b']') => Value::Array(Vec::new()),
                    (_, _) => {
                        self.stack.push(Frame::Array(ArrayBuilder::default()));
                        return Ok(None);
                    }
                }
            }
            b'"' => return self.string().map(|s| Some(Value::String(s))),
            b'-' | b'0'..=b'9' => return self.number().map(Some),
            b't' => return self.literal("true", Value::Bool(true)).map(Some),
            b'f' => return self.literal("false", Value::Bool(false)).map(Some),
            b'n' => return self.literal("null", Value::Null).map(Some),
            _ => return Err(self.unexpected(CONTEXT)),
        };
        self.offset += 1;
        Ok(Some(value))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.n_bytes += bytes;
        if self.n_bytes <= self.bytes_max { Ok(()) } else { Err(Error::TooManyValues) }
    }

    /// Parses what follows a value: either a comma (plus the next key, in an object) or a closing
    /// bracket. Returns the container if it was closed.
    fn end_value(&mut self) -> Result<Option<Value>, Error> {
        let byte = self.peek()?;
        match (self.stack.last(), byte) {
            (Some(Frame::Array(_)), b',') => {
                self.offset += 1;
                Ok(None)
            }
            (Some(Frame::Object(..)), b',') => {
                self.offset += 1;
                self.peek()?;
                let next = self.key(Self::string)?;
                if let Some(Frame::Object(_, key)) = self.stack.last_mut() {
                    *key = next;
                }
                Ok(None)
            }
            (Some(Frame::Array(_)), b']') | (Some(Frame::Object(..)), b'}') => {
                self.offset += 1;
                Ok(self.stack.pop().map(|frame| match frame {
                    Frame::Array(items) => items.into_value(),
                    Frame::Object(map, _) => Value::Object(map),
                }))
            }
            (Some(Frame::Array(_)), _) => Err(self.unexpected("after array element")),
            _ => Err(self.unexpected("after object key:value pair")),
        }
    }

    fn expect_end(&mut self) -> Result<(), Error> {
        self.skip_space();
        if self.offset < self.bytes.len() {
            Err(self.unexpected("after top-level value"))
        } else {
            Ok(())
        }
    }

    /// Parses a key using `string`, then consumes the colon.
    fn key<T>(&mut self, string: fn(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.bytes[self.offset] != b'"' {
            return Err(self.unexpected("looking for beginning of object key string"));
        }
        let key = string(self)?;
        if self.peek()? != b':' {
            return Err(self.unexpected("after object key"));
        }
        self.offset += 1;
        Ok(key)
    }

    fn literal(&mut self, word: &'static str, value: Value) -> Result<Value, Error> {
        for expected in word.bytes() {
            match self.bytes.get(self.offset) {
                None => return Err(end_of_input()),
                Some(byte) if *byte == expected => self.offset += 1,
                Some(_) => {
                    return Err(self.unexpected(&format!(
                        "in literal {word} (expecting {})",
                        fp_go::quote_byte(expected)
                    )));
                }
            }
        }
        Ok(value)
    }

    /// Parses a number, following the states of Go's scanner. Returns an `i64` for integers that
    /// fit and an `f64` otherwise.
    fn number(&mut self) -> Result<Value, Error> {
        let start = self.offset;
        if self.bytes[self.offset] == b'-' {
            self.offset += 1;
        }
        if self.byte()? == b'0' {
            self.offset += 1;
        } else {
            self.digits("in numeric literal")?;
        }
        let mut is_float = false;
        if self.bytes.get(self.offset) == Some(&b'.') {
            is_float = true;
            self.offset += 1;
            self.digits("after decimal point in numeric literal")?;
        }
        if matches!(self.bytes.get(self.offset), Some(b'e' | b'E')) {
            is_float = true;
            self.offset += 1;
            if matches!(self.bytes.get(self.offset), Some(b'+' | b'-')) {
                self.offset += 1;
            }
            self.digits("in exponent of numeric literal")?;
        }
        let text = &self.text[start..self.offset];
        if !is_float && let Ok(int) = text.parse::<i64>() {
            return Ok(int.into());
        }
        let float = text.parse().ok().and_then(Number::from_f64);
        float.map(Value::Number).ok_or_else(|| Error::Number(text.chars().take(64).collect()))
    }

    fn digits(&mut self, context: &str) -> Result<(), Error> {
        if !self.byte()?.is_ascii_digit() {
            return Err(self.unexpected(context));
        }
        while self.bytes.get(self.offset).is_some_and(u8::is_ascii_digit) {
            self.offset += 1;
        }
        Ok(())
    }

    /// Parses a string, consuming both quotes.
    fn string(&mut self) -> Result<String, Error> {
        self.offset += 1;
        let mut out = String::new();
        loop {
            let rest = &self.bytes[self.offset..];
            let len = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            if let Some(control) = rest[..len].iter().position(|b| *b < 0x20) {
                self.offset += control;
                return Err(self.unexpected("in string literal"));
            }
            let chunk = &self.text[self.offset..self.offset + len];
            self.offset += len;
            match self.byte()? {
                b'"' => {
                    self.offset += 1;
                    if out.is_empty() {
                        return Ok(chunk.to_owned());
                    }
                    out.push_str(chunk);
                    return Ok(out);
                }
                _ => {
                    out.push_str(chunk);
                    self.offset += 1;
                    out.push(self.escape()?);
                }
            }
        }
    }

    /// Parses an escape sequence, starting after the backslash.
    fn escape(&mut self) -> Result<char, Error> {
        let c = match self.byte()? {
            b'"' => '"',
            b'\\' => '\\',
            b'/' => '/',
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.unicode_escape(),
            _ => return Err(self.unexpected("in string escape code")),
        };
        self.offset += 1;
        Ok(c)
    }

    fn unicode_escape(&mut self) -> Result<char, Error> {
        let offset = self.offset - 1;
        let lone_surrogate =
            || Error::Syntax(format!("invalid surrogate pair in string escape at offset {offset}"));
        let first = self.hex4()?;
        if !(0xd800..0xe000).contains(&first) {
            return char::from_u32(first).ok_or_else(lone_surrogate);
        }
        if first >= 0xdc00 || self.byte()? != b'\\' {
            return Err(lone_surrogate());
        }
        self.offset += 1;
        if self.byte()? != b'u' {
            return Err(lone_surrogate());
        }
        let second = self.hex4()?;
        if !(0xdc00..0xe000).contains(&second) {
            return Err(lone_surrogate());
        }
        char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00))
            .ok_or_else(lone_surrogate)
    }

    /// Parses the four hex digits of a `\u` escape, starting at the `u`.
    fn hex4(&mut self) -> Result<u32, Error> {
        let mut code = 0;
        for _ in 0..4 {
            self.offset += 1;
            let digit = (self.byte()? as char).to_digit(16);
            code = code * 16
                + digit.ok_or_else(|| self.unexpected("in \\u hexadecimal character escape"))?;
        }
        self.offset += 1;
        Ok(code)
    }

    fn skip_space(&mut self) {
        while matches!(self.bytes.get(self.offset), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.offset += 1;
        }
    }

    /// Skips whitespace and returns the next byte without consuming it.
    fn peek(&mut self) -> Result<u8, Error> {
        self.skip_space();
        self.byte()
    }

    fn byte(&self) -> Result<u8, Error> {
        self.bytes.get(self.offset).copied().ok_or_else(end_of_input)
    }

    fn unexpected(&self, context: &str) -> Error {
        match self.bytes.get(self.offset) {
            Some(byte) => {
                Error::Syntax(format!("invalid character {} {context}", fp_go::quote_byte(*byte)))
            }
            None => end_of_input(),
        }
    }

    /// Records a duplicate `key` in the innermost object.
    fn record_duplicate(&mut self, key: &str) {
        self.n_duplicates += 1;
        if self.n_duplicates > DUPLICATES_MAX || self.strict_errors.len() >= STRICT_ERRORS_MAX {
            return;
        }
        let mut path = String::new();
        for frame in &self.stack[..self.stack.len() - 1] {
            match frame {
                Frame::Object(_, key) if path.is_empty() => path.push_str(key),
                Frame::Object(_, key) => path.extend([".", key]),
                Frame::Array(items) => path.push_str(&format!("[{}]", items.len())),
            }
        }
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(key);
        let message = format!("duplicate field {}", fp_go::quote(&path));
        if !self.strict_errors.contains(&message) {
            self.strict_errors.push(message);
        }
    }
}

fn end_of_input() -> Error {
    Error::Syntax("unexpected end of JSON input".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_to_string(body: &[u8]) -> String {
        match decode_value(body) {
            Ok((value, strict_errors)) if strict_errors.is_empty() => to_string(&value),
            Ok((value, strict_errors)) => {
                format!("{} {}", to_string(&value), strict_message(&strict_errors))
            }
            Err(e) => e.to_string(),
        }
    }

    /// The expected results match `sigs.k8s.io/json`, except for invalid surrogates and invalid
    /// UTF-8.
    #[test]
    fn decodes_like_kubernetes() {
        for (body, want) in [
            (
                r#" {"b":[1,-0,1.0,1e3,2.5],"a":{"x":"y"}} "#,
                r#"{"a":{"x":"y"},"b":[1,0,1,1000,2.5]}"#,
            ),
            ("[]", "[]"),
            ("{}", "{}"),
            ("[[],{},null,true,false]", "[[],{},null,true,false]"),
            (r#""\u00e9\n\ud83d\ude00\/x""#, r#""é\n😀/x""#),
            ("9223372036854775807", "9223372036854775807"),
            ("9223372036854775808", "9223372036854776000"),
            (r#"{"a":1,"a":2}"#, r#"{"a":2} strict decoding error: duplicate field "a""#),
            (
                r#"{"s":{"x":[{"y":1,"y":2,"y":3},{"y":1,"y":1}],"x":0}}"#,
                r#"{"s":{"x":0}} strict decoding error: duplicate field "s.x[0].y", duplicate field "s.x[1].y", duplicate field "s.x""#,
            ),
            ("", "unexpected end of JSON input"),
            ("{", "unexpected end of JSON input"),
            (r#"{"a"#, "unexpected end of JSON input"),
            ("tru", "unexpected end of JSON input"),
            ("x", "invalid character 'x' looking for beginning of value"),
            ("{x", "invalid character 'x' looking for beginning of object key string"),
            (r#"{"a" 1}"#, "invalid character '1' after object key"),
            (r#"{"a":1 "b"}"#, "invalid character '\"' after object key:value pair"),
            (r#"{"a":1,}"#, "invalid character '}' looking for beginning of object key string"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("{} x", "invalid character 'x' after top-level value"),
            ("01", "invalid character '1' after top-level value"),
            ("-x", "invalid character 'x' in numeric literal"),
            ("1.x", "invalid character 'x' after decimal point in numeric literal"),
            ("1e+x", "invalid character 'x' in exponent of numeric literal"),
            ("NaN", "invalid character 'N' looking for beginning of value"),
            ("trux", "invalid character 'x' in literal true (expecting 'e')"),
            ("\"\n\"", r"invalid character '\n' in string literal"),
            (r#""\x""#, "invalid character 'x' in string escape code"),
            (r#""\u00x0""#, r"invalid character 'x' in \u hexadecimal character escape"),
            ("1e400", "json: cannot unmarshal number 1e400 into Go value of type float64"),
            // Go stores U+FFFD for these.
            (r#""\ud800""#, "invalid surrogate pair in string escape at offset 1"),
            (r#"{"\udc00":1}"#, "invalid surrogate pair in string escape at offset 2"),
            (r#""\ud800\u0041""#, "invalid surrogate pair in string escape at offset 1"),
        ] {
            assert_eq!(decode_to_string(body.as_bytes()), want, "{body}");
        }
        assert_eq!(decode_to_string(b"\"a\xff\""), "invalid UTF-8 at offset 2");
        assert!(
            decode_to_string("9".repeat(100_000).as_bytes())
                .starts_with("json: cannot unmarshal number 999")
        );
        assert_eq!(
            decode(b"[1]").unwrap_err().to_string(),
            "json: cannot unmarshal array into Go value of type map[string]interface {}"
        );
    }

    #[test]
    fn memory_is_bounded() {
        let many = |value: &str, n| format!("[{}]", vec![value; n].join(","));
        assert!(decode_value(many("{}", 1_000_000).as_bytes()).is_ok());
        assert!(decode_value(many(r#"{"a":1}"#, 55_000).as_bytes()).is_ok());
        let too_many = many(r#"{"a":1}"#, 60_000);
        assert_eq!(decode_value(too_many.as_bytes()), Err(Error::TooManyValues));
        // The limit does not apply to stored objects.
        assert!(decode_stored(format!(r#"{{"a":{too_many}}}"#).as_bytes()).is_ok());
    }

    #[test]
    fn depth_is_bounded() {
        let nested = |n: usize| "[".repeat(n) + &"]".repeat(n);
        // Recursive operations on a value of maximum depth must fit in `STACK_BYTES`.
        let recurse = move || {
            let (deepest, _) =
                decode_value(nested(DEPTH_MAX).as_bytes()).expect("the maximum depth is accepted");
            assert_eq!(to_string(&deepest.clone()), nested(DEPTH_MAX));
            assert_eq!(depth(&deepest), DEPTH_MAX);
        };
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(recurse);
        thread.expect("start a thread").join().expect("the thread does not panic");
        assert_eq!(decode_value(nested(DEPTH_MAX + 1).as_bytes()), Err(Error::TooDeep));
        assert_eq!(decode_value("{\"a\":".repeat(1_000_000).as_bytes()), Err(Error::TooDeep));
    }
}
