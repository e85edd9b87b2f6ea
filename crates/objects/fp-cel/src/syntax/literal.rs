//! Decodes string and bytes literals (`parser/unescape.go`).

/// Strips the quotes and resolves escape sequences. `token` must not include the `b` prefix of a
/// bytes literal.
pub fn unquote(token: &str, is_bytes: bool) -> Result<Vec<u8>, &'static str> {
    let token = token.replace("\r\n", "\n").replace('\r', "\n");
    let raw = token.starts_with(['r', 'R']);
    let quoted = &token[usize::from(raw)..];
    let width = if quoted.starts_with("\"\"\"") || quoted.starts_with("'''") { 3 } else { 1 };
    // The token is too short to be triple-quoted.
    let width = if quoted.len() < 2 * width { 1 } else { width };
    let inner = &quoted[width..quoted.len() - width];
    if raw || !inner.contains('\\') {
        return Ok(inner.as_bytes().to_vec());
    }
    let mut out = Vec::with_capacity(inner.len());
    let mut rest = inner;
    while let Some(at) = rest.find('\\') {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        rest = unescape(&rest[at + 1..], is_bytes, &mut out)?;
    }
    out.extend_from_slice(rest.as_bytes());
    Ok(out)
}

/// Decodes the escape sequence after a backslash and returns the remaining input.
fn unescape<'t>(rest: &'t str, is_bytes: bool, out: &mut Vec<u8>) -> Result<&'t str, &'static str> {
    const INVALID_ESCAPE: &str = "unable to unescape string";
    let c = rest.chars().next().ok_or("unable to unescape string, found '\\' as last character")?;
    let rest = &rest[c.len_utf8()..];
    let plain = match c {
        'a' => 7,
        'b' => 8,
        'f' => 12,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 11,
        '\\' | '\'' | '"' | '`' | '?' => c as u8,
        _ => 0,
    };
    if plain != 0 {
        out.push(plain);
        return Ok(rest);
    }
    let (digits, radix, skip) = match c {
        'x' | 'X' => (rest.get(..2), 16, 2),
        'u' | 'U' if is_bytes => return Err(INVALID_ESCAPE),
        'u' => (rest.get(..4), 16, 4),
        'U' => (rest.get(..8), 16, 8),
        '0'..='3' => (rest.get(..2), 8, 2),
        _ => return Err(INVALID_ESCAPE),
    };
    let lead = if radix == 8 { c.to_digit(8).unwrap_or_default() << 6 } else { 0 };
    let code =
        digits.and_then(|d| u32::from_str_radix(d, radix).ok()).ok_or(INVALID_ESCAPE)? + lead;
    if is_bytes {
        out.push(u8::try_from(code).map_err(|_| INVALID_ESCAPE)?);
    } else {
        let c = char::from_u32(code).ok_or("invalid unicode code point")?;
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Ok(&rest[skip..])
}
