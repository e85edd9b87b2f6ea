//! Percent-encoding, with the rules for each URL component.

use std::fmt::Write;

use crate::{quote, quote_bytes};

/// The URL component being escaped or unescaped.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Path,
    Host,
    Zone,
    User,
    Query,
    Fragment,
}

fn must_escape(byte: u8, mode: Mode) -> bool {
    match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => false,
        _ if matches!(mode, Mode::Host | Mode::Zone) => !b"!$&'()*+,;=:[]<>\"".contains(&byte),
        b'$' | b'&' | b'+' | b',' | b'/' | b':' | b';' | b'=' | b'?' | b'@' => match mode {
            Mode::Path => byte == b'?',
            Mode::User => b"@/?:".contains(&byte),
            Mode::Query => true,
            _ => false,
        },
        b'!' | b'(' | b')' | b'*' => mode != Mode::Fragment,
        _ => true,
    }
}

pub(super) fn escape(bytes: &[u8], mode: Mode) -> String {
    let mut out = String::with_capacity(bytes.len());
    for byte in bytes {
        if must_escape(*byte, mode) {
            write!(out, "%{byte:02X}").expect("writing to a String cannot fail");
        } else {
            out.push(char::from(*byte));
        }
    }
    out
}

pub(super) fn unescape(text: &str, mode: Mode) -> Result<Vec<u8>, String> {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut offset = 0;
    let error = |sequence: &[u8]| Err(format!("invalid URL escape {}", quote_bytes(sequence)));
    while let Some(&byte) = bytes.get(offset) {
        offset += 1;
        match byte {
            b'%' => {
                let Some(value) = bytes.get(offset..offset + 2).and_then(hex_value) else {
                    return error(&bytes[offset - 1..bytes.len().min(offset + 2)]);
                };
                let escaped = &bytes[offset - 1..offset + 2];
                // In a host, only non-ASCII bytes and the `%` before a zone may be escaped.
                let is_invalid = escaped != b"%25"
                    && match mode {
                        Mode::Host => value < 0x80,
                        Mode::Zone => value != b' ' && must_escape(value, Mode::Host),
                        _ => false,
                    };
                if is_invalid {
                    return error(escaped);
                }
                out.push(value);
                offset += 2;
            }
            b'+' if mode == Mode::Query => out.push(b' '),
            _ => {
                let is_host = matches!(mode, Mode::Host | Mode::Zone);
                if is_host && byte < 0x80 && must_escape(byte, mode) {
                    let byte = quote(char::from(byte).encode_utf8(&mut [0; 4]));
                    return Err(format!("invalid character {byte} in host name"));
                }
                out.push(byte);
            }
        }
    }
    Ok(out)
}

fn hex_value(pair: &[u8]) -> Option<u8> {
    let high = char::from(pair[0]).to_digit(16)?;
    let low = char::from(pair[1]).to_digit(16)?;
    Some((high * 16 + low) as u8)
}

/// Returns whether an escaped path or fragment contains only permitted characters.
pub(super) fn is_valid_escaped_path(text: &str, mode: Mode) -> bool {
    text.bytes().all(|b| b"!$&'()*+,;=:@[]%".contains(&b) || !must_escape(b, mode))
}
