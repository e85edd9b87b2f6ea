//! Validates JSON with the parser's rules, without building values.

use std::ops::Range;

use super::{Error, Parser};

/// The byte ranges of the members of `metadata` and `metadata.annotations`.
#[derive(Default)]
pub(super) struct MetadataOutline {
    pub metadata_start: usize,
    pub metadata: Vec<Member>,
    pub annotations: Vec<Member>,
}

/// A callback that receives the range of a member's key and skips its value.
type SkipMember<'a, P> = dyn FnMut(&mut P, Range<usize>) -> Result<(), Error> + 'a;

#[derive(Clone, Copy, PartialEq)]
enum Container {
    Object,
    Array,
}

impl Parser<'_> {
    pub(super) fn check(mut self, depth_max: usize) -> Result<(), Error> {
        self.skip_value(depth_max)?;
        self.expect_end()
    }

    /// Validates an object and locates its metadata. Returns `None` if `metadata` is missing or
    /// duplicated, or if a key contains escapes and could therefore spell `metadata`.
    pub(super) fn outline(mut self, depth_max: usize) -> Result<Option<MetadataOutline>, Error> {
        let mut out = MetadataOutline::default();
        let (mut n_found, mut has_escapes) = (0, false);
        self.skip_object(&mut |parser, key| {
            let key = &parser.bytes[key];
            has_escapes |= key.contains(&b'\\');
            let is_metadata = key == b"metadata";
            n_found += usize::from(is_metadata);
            if !is_metadata || parser.peek()? != b'{' {
                return parser.skip_value(depth_max - 1);
            }
            out.metadata_start = parser.offset;
            parser.skip_object(&mut |parser, key| {
                let start = parser.skip_to_value()?;
                if parser.bytes[key.clone()] == *b"annotations" && parser.bytes[start] == b'{' {
                    parser.skip_object(&mut |parser, key| {
                        let start = parser.skip_to_value()?;
                        parser.skip_value(depth_max - 3)?;
                        out.annotations.push(Member { key, value: start..parser.offset });
                        Ok(())
                    })?;
                } else {
                    parser.skip_value(depth_max - 2)?;
                }
                out.metadata.push(Member { key, value: start..parser.offset });
                Ok(())
            })
        })?;
        self.expect_end()?;
        Ok((n_found == 1 && !has_escapes && out.metadata_start > 0).then_some(out))
    }

    fn skip_to_value(&mut self) -> Result<usize, Error> {
        self.peek()?;
        Ok(self.offset)
    }

    /// Skips the next object, calling `skip_member` to skip each of its values.
    fn skip_object(&mut self, skip_member: &mut SkipMember<'_, Self>) -> Result<(), Error> {
        self.peek()?;
        self.offset += 1;
        if self.peek()? == b'}' {
            self.offset += 1;
            return Ok(());
        }
        loop {
            let start = self.offset + 1;
            let end = self.key(|parser| parser.check_string().map(|()| parser.offset - 1))?;
            skip_member(self, start..end)?;
            match self.peek()? {
                b',' => self.offset += 1,
                b'}' => {
                    self.offset += 1;
                    return Ok(());
                }
                _ => return Err(self.unexpected("after object key:value pair")),
            }
            self.peek()?;
        }
    }

    /// Validates and skips the next value.
    fn skip_value(&mut self, depth_max: usize) -> Result<(), Error> {
        let mut open = Vec::new();
        loop {
            if let Some(container) = self.check_value(open.len() < depth_max)? {
                open.push(container);
                continue;
            }
            // After a complete value, expect a comma or a closing bracket.
            loop {
                let Some(container) = open.last() else { return Ok(()) };
                let byte = self.peek()?;
                self.offset += 1;
                match (container, byte) {
                    (Container::Array, b',') => break,
                    (Container::Object, b',') => {
                        self.peek()?;
                        self.key(Self::check_string)?;
                        break;
                    }
                    (Container::Array, b']') | (Container::Object, b'}') => drop(open.pop()),
                    _ => {
                        self.offset -= 1;
                        return Err(self.unexpected("after a value"));
                    }
                }
            }
        }
    }

    /// Skips a scalar or an empty container. For a non-empty container, advances to its first value
    /// and returns the container type.
    fn check_value(&mut self, may_open: bool) -> Result<Option<Container>, Error> {
        let (container, end) = match self.peek()? {
            b'{' => (Container::Object, b'}'),
            b'[' => (Container::Array, b']'),
            b'"' => return self.check_string().map(|()| None),
            // Parsing numbers, booleans and null does not allocate.
            _ => return self.begin_value().map(|_| None),
        };
        if !may_open {
            return Err(Error::TooDeep);
        }
        self.offset += 1;
        if self.peek()? == end {
            self.offset += 1;
            return Ok(None);
        }
        if container == Container::Object {
            self.key(Self::check_string)?;
        }
        Ok(Some(container))
    }

    fn check_string(&mut self) -> Result<(), Error> {
        self.offset += 1;
        loop {
            while self.byte()? >= 0x20 && !matches!(self.bytes[self.offset], b'"' | b'\\') {
                self.offset += 1;
            }
            self.offset += 1;
            match self.bytes[self.offset - 1] {
                b'"' => return Ok(()),
                b'\\' => {
                    self.escape()?;
                }
                _ => {
                    self.offset -= 1;
                    return Err(self.unexpected("in string literal"));
                }
            }
        }
    }
}

/// The byte ranges of a member's key (without quotes) and value.
pub(super) struct Member {
    pub key: Range<usize>,
    pub value: Range<usize>,
}

#[cfg(test)]
mod tests {
    use crate::json::{DEPTH_MAX, decode_stored, validate_with_server_fields};

    #[test]
    fn agrees_with_the_parser() {
        for body in [
            r#"{}"#,
            r#"{"a":[1,-2.5e3,{"b":[]},[[{}]],null,true],"c":"é\n\ud83d\ude00"}"#,
            r#" {"a" : 1 , "b" : [ 1 , 2 ] } "#,
            r#"{"metadata":{"annotations":{"a":"b","c":"d"},"name":"n"},"spec":{}}"#,
            r#"{"metadata":{"annotations":{"a":"b",},"name":"n"}}"#,
            r#"{"metadata":{"annotations":{"a":"b"},"name":n}}"#,
            r#"{"metadata":{"annotations":{"a":"b"}"name":"n"}}"#,
            r#"{"a":1,}"#,
            r#"{"a":[1,]}"#,
            r#"{"a":[1}"#,
            r#"{"a":{"b":1]}"#,
            r#"{"a"}"#,
            r#"{"a":}"#,
            r#"{a:1}"#,
            r#"{"a":1"#,
            r#"{"a":"#,
            r#"{"a"#,
            r#"{"a":1}}"#,
            r#"{"a":1e400}"#,
            r#"{"a":01}"#,
            r#"{"a":tru}"#,
            r#"{"a":"\ud800"}"#,
            r#"{"a":"\x"}"#,
            "{\"a\":\"\n\"}",
            "[]",
            "1",
            "",
        ] {
            let checked =
                validate_with_server_fields(body.as_bytes(), "1", ("kcp.io/cluster", "c"));
            let decoded = decode_stored(body.as_bytes());
            assert_eq!(checked.is_ok(), decoded.is_ok(), "{body}: {checked:?} {decoded:?}");
        }
        let deep = |n| format!("{{\"a\":{}{}}}", "[".repeat(n), "]".repeat(n));
        for n in [DEPTH_MAX - 1, DEPTH_MAX] {
            let body = deep(n);
            let decoded = decode_stored(body.as_bytes());
            let checked =
                validate_with_server_fields(body.as_bytes(), "1", ("kcp.io/cluster", "c"));
            assert_eq!(checked.is_ok(), decoded.is_ok(), "{n} levels");
        }
        assert!(
            validate_with_server_fields(b"{\"a\":\"\xff\"}", "1", ("kcp.io/cluster", "c")).is_err()
        );
    }
}
