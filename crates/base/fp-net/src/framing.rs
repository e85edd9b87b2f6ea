//! Rejects HTTP/1 requests with ambiguous framing, to prevent request smuggling.
//!
//! hyper is lenient wherever RFC 9112 allows it. It silently drops `Content-Length` if
//! `Transfer-Encoding` is present, and it accepts multiple `Host` headers. If a proxy in front of
//! us interprets such a message differently, a client could smuggle a request past it. All incoming
//! bytes therefore pass through a [`FramingValidator`], which overwrites one byte of an ambiguous
//! message with an invalid one. hyper then responds with 400 and closes the connection.
//!
//! Connection upgrades are not supported. If they are added, an upgrade must remove the validator.

/// The header names, values and chunk sizes that affect framing are never longer than this.
const TOKEN_BYTES_MAX: usize = 64;
/// A byte that is illegal in headers, so that hyper rejects the request.
const POISON_BYTE: u8 = 0;

/// An incremental parser for the requests on one connection.
pub(crate) struct FramingValidator {
    state: ParserState,
    head: FramingHeaders,
    /// The header name, header value or chunk size that is being read. Long tokens are truncated.
    token: Vec<u8>,
}

/// The part of the message that the next byte belongs to.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ParserState {
    /// Before a request. Empty lines are skipped, as in hyper.
    Start,
    RequestLine,
    /// The first byte of a header line, or the end of the head.
    LineStart,
    Name,
    Value(HeaderKind),
    /// Inside a body or chunk, with this many bytes remaining.
    Body(u64),
    ChunkSize,
    /// The rest of the chunk size line.
    ChunkExtension,
    /// The line break after a chunk's data.
    ChunkEnd,
    /// A trailer line. `empty` is true until its first byte.
    Trailer {
        empty: bool,
    },
    /// A message was poisoned. hyper will close the connection, so further input is ignored.
    Rejected,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum HeaderKind {
    ContentLength,
    TransferEncoding,
    Host,
    Other,
}

/// The relevant headers seen so far in the current request.
#[derive(Default)]
struct FramingHeaders {
    length: Option<u64>,
    chunked: bool,
    n_hosts: usize,
}

/// The error for a message that parsers could interpret in different ways.
struct Ambiguous;

impl FramingValidator {
    pub(crate) fn new() -> Self {
        Self { state: ParserState::Start, head: FramingHeaders::default(), token: Vec::new() }
    }

    /// Parses received bytes and poisons the first byte that makes a message ambiguous.
    pub(crate) fn inspect(&mut self, bytes: &mut [u8]) {
        let mut offset = 0;
        while offset < bytes.len() {
            match self.state {
                ParserState::Rejected => return,
                ParserState::Body(left) => {
                    let available = (bytes.len() - offset) as u64;
                    offset += left.min(available) as usize;
                    self.state = match left - left.min(available) {
                        0 if self.head.chunked => ParserState::ChunkEnd,
                        0 => self.next_request(),
                        more => ParserState::Body(more),
                    };
                }
                _ => match self.advance(bytes[offset]) {
                    Ok(next) => {
                        self.state = next;
                        offset += 1;
                    }
                    Err(Ambiguous) => {
                        bytes[offset] = POISON_BYTE;
                        self.state = ParserState::Rejected;
                    }
                },
            }
        }
    }

    /// Returns whether the input so far ends inside a request line or its headers.
    pub(crate) fn mid_head(&self) -> bool {
        matches!(
            self.state,
            ParserState::RequestLine
                | ParserState::LineStart
                | ParserState::Name
                | ParserState::Value(_)
        )
    }

    fn next_request(&mut self) -> ParserState {
        self.head = FramingHeaders::default();
        ParserState::Start
    }

    fn advance(&mut self, byte: u8) -> Result<ParserState, Ambiguous> {
        Ok(match (self.state, byte) {
            (ParserState::Start, b'\r' | b'\n') => ParserState::Start,
            (ParserState::RequestLine, b'\n') => ParserState::LineStart,
            (ParserState::Start | ParserState::RequestLine, _) => ParserState::RequestLine,
            (ParserState::LineStart, b'\r') => ParserState::LineStart,
            (ParserState::LineStart, b'\n') => self.finish_head(),
            // A folded line, or a header without a name.
            (ParserState::LineStart, b' ' | b'\t' | b':') => return Err(Ambiguous),
            (ParserState::LineStart, _) => {
                self.token.clear();
                self.token.push(byte);
                ParserState::Name
            }
            (ParserState::Name, b':') => {
                let name = self.finish_name()?;
                self.token.clear();
                ParserState::Value(name)
            }
            // Whitespace before the colon enables smuggling. hyper would reject a line without a
            // colon anyway.
            (ParserState::Name, b'\n' | b' ' | b'\t') => return Err(Ambiguous),
            (ParserState::Name, _) => {
                self.push_token_byte(byte);
                ParserState::Name
            }
            (ParserState::Value(name), b'\n') => {
                self.finish_value(name)?;
                ParserState::LineStart
            }
            (ParserState::Value(name), _) => {
                self.push_token_byte(byte);
                ParserState::Value(name)
            }
            (ParserState::ChunkSize | ParserState::ChunkExtension, b'\n') => {
                self.finish_chunk_size()?
            }
            (ParserState::ChunkSize, b';' | b' ' | b'\t' | b'\r') => ParserState::ChunkExtension,
            (ParserState::ChunkSize, _) => {
                self.push_token_byte(byte);
                ParserState::ChunkSize
            }
            (ParserState::ChunkExtension, _) => ParserState::ChunkExtension,
            (ParserState::ChunkEnd, b'\n') => {
                self.token.clear();
                ParserState::ChunkSize
            }
            (ParserState::ChunkEnd, _) => ParserState::ChunkEnd,
            (ParserState::Trailer { empty: true }, b'\n') => self.next_request(),
            (ParserState::Trailer { empty: false }, b'\n') => ParserState::Trailer { empty: true },
            (ParserState::Trailer { empty: true }, b'\r') => ParserState::Trailer { empty: true },
            (ParserState::Trailer { .. }, _) => ParserState::Trailer { empty: false },
            (ParserState::Body(_) | ParserState::Rejected, _) => self.state,
        })
    }

    fn push_token_byte(&mut self, byte: u8) {
        if self.token.len() <= TOKEN_BYTES_MAX {
            self.token.push(byte);
        }
    }

    fn finish_name(&mut self) -> Result<HeaderKind, Ambiguous> {
        let is = |name: &[u8]| self.token.eq_ignore_ascii_case(name);
        if is(b"content-length") {
            return Ok(HeaderKind::ContentLength);
        }
        if is(b"transfer-encoding") {
            return Ok(HeaderKind::TransferEncoding);
        }
        if is(b"host") {
            self.head.n_hosts += 1;
            return if self.head.n_hosts > 1 { Err(Ambiguous) } else { Ok(HeaderKind::Host) };
        }
        Ok(HeaderKind::Other)
    }

    fn finish_value(&mut self, name: HeaderKind) -> Result<(), Ambiguous> {
        let value = self.token.trim_ascii();
        match name {
            HeaderKind::ContentLength => {
                let digits = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
                let length = std::str::from_utf8(value).ok().and_then(|v| v.parse().ok());
                let first = self.head.length.is_none() && !self.head.chunked;
                self.head.length = length.filter(|_| digits && first);
                if self.head.length.is_none() {
                    return Err(Ambiguous);
                }
            }
            HeaderKind::TransferEncoding => {
                let first = self.head.length.is_none() && !self.head.chunked;
                if !first || !value.eq_ignore_ascii_case(b"chunked") {
                    return Err(Ambiguous);
                }
                self.head.chunked = true;
            }
            HeaderKind::Host | HeaderKind::Other => {}
        }
        Ok(())
    }

    fn finish_head(&mut self) -> ParserState {
        self.token.clear();
        match (self.head.chunked, self.head.length) {
            (true, _) => ParserState::ChunkSize,
            (false, Some(length)) if length > 0 => ParserState::Body(length),
            (false, _) => self.next_request(),
        }
    }

    /// Parses a complete chunk size line. If it is poisoned, hyper fails the body with an error.
    fn finish_chunk_size(&mut self) -> Result<ParserState, Ambiguous> {
        let text = std::str::from_utf8(&self.token).map_err(|_| Ambiguous)?;
        let hex = !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit());
        let size = u64::from_str_radix(text, 16).ok().filter(|_| hex).ok_or(Ambiguous)?;
        Ok(if size == 0 { ParserState::Trailer { empty: true } } else { ParserState::Body(size) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `text` to a validator, `step` bytes at a time, and returns the output with the
    /// poisoned byte shown as `#`.
    fn validate(text: &str, step: usize) -> String {
        let mut validator = FramingValidator::new();
        let mut bytes = text.as_bytes().to_vec();
        bytes.chunks_mut(step).for_each(|piece| validator.inspect(piece));
        String::from_utf8(bytes).unwrap().replace('\0', "#")
    }

    /// Checks the output for several read sizes. In `want`, `#` marks the poisoned byte.
    fn check(text: &str, want: &str) {
        for step in [1, 2, 3, 7, 4096] {
            assert_eq!(validate(text, step), want, "read size {step}");
        }
    }

    fn assert_unchanged(text: &str) {
        check(text, text);
    }

    #[test]
    fn passes_unambiguous_messages() {
        assert_unchanged("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_unchanged("\r\n\r\nGET / HTTP/1.1\nHost: a\n\n");
        // Text in a body that looks like headers is ignored.
        let body = "Host: a\r\nHost: b\r\nContent-Length: 1\r\n\r\n";
        let sized = format!("POST / HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        assert_unchanged(&format!("{sized}{sized}GET / HTTP/1.1\r\nhost: a\r\n\r\n"));
        let chunked = format!(
            "POST / HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n\r\n{:x};ext=1\r\n{body}\r\n2\r\nab\r\n0\r\nHost: t\r\nHost: u\r\n\r\n",
            body.len()
        );
        assert_unchanged(&format!("{chunked}{sized}{chunked}"));
        assert_unchanged(
            "PUT / HTTP/1.1\r\nContent-Length: 0\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
        );
    }

    #[test]
    fn poisons_ambiguous_messages() {
        check(
            "POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n",
            "POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r#\r\n",
        );
        check(
            "POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\ncontent-length: 4\r\n\r\n",
            "POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\ncontent-length: 4\r#\r\n",
        );
        check(
            "GET / HTTP/1.1\r\nHost: a\r\nhOST: b\r\n",
            "GET / HTTP/1.1\r\nHost: a\r\nhOST# b\r\n",
        );
        check("GET / HTTP/1.1\nHost: a\n Host: b\n", "GET / HTTP/1.1\nHost: a\n#Host: b\n");
        check("GET / HTTP/1.1\r\nHost : a\r\n", "GET / HTTP/1.1\r\nHost#: a\r\n");
        for value in ["+4", "4, 4", "-1", "0x4", "", "18446744073709551616", "4 4"] {
            check(
                &format!("POST / HTTP/1.1\r\nContent-Length: {value}\r\n"),
                &format!("POST / HTTP/1.1\r\nContent-Length: {value}\r#"),
            );
        }
        for value in ["gzip, chunked", "identity", "chunked, chunked", "xchunked", "\tchunk\u{b}ed"]
        {
            check(
                &format!("POST / HTTP/1.1\r\nTransfer-Encoding: {value}\r\n"),
                &format!("POST / HTTP/1.1\r\nTransfer-Encoding: {value}\r#"),
            );
        }
        let twice = "POST / HTTP/1.1\r\nContent-Length: 4\r\nContent-Length: 4\r\n";
        check(twice, &format!("{}#", &twice[..twice.len() - 1]));
        // Later requests on a connection are validated too.
        let first = "POST / HTTP/1.1\r\nContent-Length: 2\r\nHost: a\r\n\r\nab";
        check(
            &format!("{first}GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n"),
            &format!("{first}GET / HTTP/1.1\r\nHost: a\r\nHost# b\r\n"),
        );
        for size in ["", "x", "+1", "1x", "11111111111111111"] {
            check(
                &format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{size}\r\n"),
                &format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{size}\r#"),
            );
        }
    }
}
