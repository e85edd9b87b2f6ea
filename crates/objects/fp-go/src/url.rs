//! Parses and formats URLs like Go's `net/url`, with the same error messages.
//!
//! Unescaped components are stored as bytes, because percent escapes can encode invalid UTF-8.

mod escape;

use super::netip::parse_addr;
use super::quote;
use escape::{Mode, escape, is_valid_escaped_path, unescape};

/// Go's limit on the number of query parameters (`urlmaxqueryparams`).
const QUERY_PARAMS_MAX: usize = 10_000;

/// A parsed URL.
#[derive(Clone, Debug, Default)]
pub struct Url {
    /// The scheme, in lowercase.
    pub scheme: String,
    opaque: String,
    /// The username and optional password.
    user: Option<(Vec<u8>, Option<Vec<u8>>)>,
    /// The unescaped host, including any brackets and port.
    pub host: Vec<u8>,
    path: Vec<u8>,
    /// The original path. Only set if it differs from the default escaping of `path`.
    raw_path: String,
    has_query: bool,
    raw_query: String,
    fragment: Vec<u8>,
    raw_fragment: String,
    /// Whether the `//` after the scheme was omitted.
    omits_host: bool,
}

/// Parses an absolute URI or absolute path like `url.ParseRequestURI`. A `#` does not start a
/// fragment.
pub fn parse_request_uri(text: &str) -> Result<Url, String> {
    parse(text, true).map_err(|reason| format!("parse {}: {reason}", quote(text)))
}

/// Parses an absolute or relative URL like `url.Parse`.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let (before, fragment) = text.split_once('#').unwrap_or((text, ""));
    let error = |input: &str, reason: String| format!("parse {}: {reason}", quote(input));
    let mut url = parse(before, false).map_err(|reason| error(before, reason))?;
    if !fragment.is_empty() {
        url.fragment = unescape(fragment, Mode::Fragment).map_err(|reason| error(text, reason))?;
        url.raw_fragment = fragment.to_owned();
    }
    Ok(url)
}

fn parse(text: &str, via_request: bool) -> Result<Url, String> {
    if text.bytes().any(|b| b < b' ' || b == 0x7f) {
        return Err("net/url: invalid control character in URL".into());
    }
    if text.is_empty() && via_request {
        return Err("empty url".into());
    }
    let mut url = Url::default();
    if text == "*" {
        url.path = b"*".to_vec();
        return Ok(url);
    }
    let (scheme, rest) = split_scheme(text)?;
    url.scheme = scheme.to_ascii_lowercase();
    let (rest, query) = match rest.split_once('?') {
        Some((rest, query)) => {
            url.has_query = true;
            (rest, query)
        }
        None => (rest, ""),
    };
    url.raw_query = query.to_owned();
    if !rest.starts_with('/') {
        if !scheme.is_empty() {
            url.opaque = rest.to_owned();
            return Ok(url);
        }
        if via_request {
            return Err("invalid URI for request".into());
        }
        if rest.split('/').next().is_some_and(|segment| segment.contains(':')) {
            return Err("first path segment in URL cannot contain colon".into());
        }
    }
    let mut path = rest;
    let may_have_host = !scheme.is_empty() || (!via_request && !rest.starts_with("///"));
    match rest.strip_prefix("//").filter(|_| may_have_host) {
        Some(after) => {
            let (authority, rest) = after.split_at(after.find('/').unwrap_or(after.len()));
            parse_authority(&mut url, authority)?;
            path = rest;
        }
        None => url.omits_host = !scheme.is_empty() && rest.starts_with('/'),
    }
    url.path = unescape(path, Mode::Path)?;
    if escape(&url.path, Mode::Path) != path {
        url.raw_path = path.to_owned();
    }
    Ok(url)
}

fn split_scheme(text: &str) -> Result<(&str, &str), String> {
    for (i, b) in text.bytes().enumerate() {
        match b {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if i > 0 => {}
            b':' if i == 0 => return Err("missing protocol scheme".into()),
            b':' => return Ok((&text[..i], &text[i + 1..])),
            _ => break,
        }
    }
    Ok(("", text))
}

fn parse_authority(url: &mut Url, authority: &str) -> Result<(), String> {
    let Some((user, host)) = authority.rsplit_once('@') else {
        url.host = parse_host(&url.scheme, authority)?;
        return Ok(());
    };
    url.host = parse_host(&url.scheme, host)?;
    if !user.chars().all(|c| c.is_ascii_alphanumeric() || "-._:~!$&'()*+,;=%@".contains(c)) {
        return Err("net/url: invalid userinfo".into());
    }
    let (name, password) = match user.split_once(':') {
        Some((name, password)) => (name, Some(password)),
        None => (user, None),
    };
    let name = unescape(name, Mode::User)?;
    url.user = Some((name, password.map(|p| unescape(p, Mode::User)).transpose()?));
    Ok(())
}

fn parse_host(scheme: &str, host: &str) -> Result<Vec<u8>, String> {
    let check_port = |port: &str| {
        if is_optional_port(port) {
            return Ok(());
        }
        Err(format!("invalid port {} after host", quote(port)))
    };
    match host.rfind('[') {
        Some(0) => {
            let Some((inside, port)) = host[1..].rsplit_once(']') else {
                return Err("missing ']' in host".into());
            };
            check_port(port)?;
            return parse_bracketed(inside, port);
        }
        Some(_) => return Err("invalid IP-literal".into()),
        None => {}
    }
    // Database URLs may list several `host:port` pairs, but HTTP URLs may not.
    let is_http = matches!(scheme, "http" | "https");
    if let Some(colon) = if is_http { host.find(':') } else { host.rfind(':') } {
        check_port(&host[colon..])?;
    }
    unescape(host, Mode::Host)
}

/// Parses a bracketed host. `inside` must be an IPv6 address with an optional escaped zone.
fn parse_bracketed(inside: &str, port: &str) -> Result<Vec<u8>, String> {
    let (address, zone) = inside.split_at(inside.find("%25").unwrap_or(inside.len()));
    let mut literal = unescape(address, Mode::Host)?;
    literal.extend(unescape(zone, Mode::Zone)?);
    let text = String::from_utf8_lossy(&literal);
    match parse_addr(&text) {
        Err(reason) => return Err(format!("invalid host: {reason}")),
        Ok((addr, _)) if addr.is_ipv4() => return Err("invalid IP-literal".into()),
        Ok(_) => {}
    }
    Ok([b"[", &*literal, b"]", port.as_bytes()].concat())
}

fn is_optional_port(port: &str) -> bool {
    port.is_empty() || port.strip_prefix(':').is_some_and(|p| p.bytes().all(|b| b.is_ascii_digit()))
}

impl Url {
    /// Returns the host name (without brackets) and the port.
    pub fn host_and_port(&self) -> (&[u8], &[u8]) {
        let (mut host, mut port) = (&self.host[..], &b""[..]);
        if let Some(colon) = host.iter().rposition(|b| *b == b':')
            && host[colon + 1..].iter().all(u8::is_ascii_digit)
        {
            (host, port) = (&host[..colon], &host[colon + 1..]);
        }
        if let [b'[', inside @ .., b']'] = host {
            host = inside;
        }
        (host, port)
    }

    pub fn escaped_path(&self) -> String {
        if !self.raw_path.is_empty() && is_valid_escaped_path(&self.raw_path, Mode::Path) {
            return self.raw_path.clone();
        }
        if self.path == b"*" { "*".into() } else { escape(&self.path, Mode::Path) }
    }

    fn escaped_fragment(&self) -> String {
        if is_valid_escaped_path(&self.raw_fragment, Mode::Fragment) {
            return self.raw_fragment.clone();
        }
        escape(&self.fragment, Mode::Fragment)
    }

    /// Returns the query parameters in order, skipping malformed ones.
    pub fn query(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        if self.raw_query.bytes().filter(|b| *b == b'&').count() >= QUERY_PARAMS_MAX {
            return Vec::new();
        }
        let parts = self.raw_query.split('&').filter(|p| !p.is_empty() && !p.contains(';'));
        parts
            .filter_map(|part| {
                let (key, value) = part.split_once('=').unwrap_or((part, ""));
                Some((unescape(key, Mode::Query).ok()?, unescape(value, Mode::Query).ok()?))
            })
            .collect()
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if !self.scheme.is_empty() {
            write!(f, "{}:", self.scheme)?;
        }
        if !self.opaque.is_empty() {
            f.write_str(&self.opaque)?;
        } else {
            let has_host = !self.host.is_empty() || self.user.is_some();
            let may_have_host = !self.scheme.is_empty() && !self.omits_host;
            if has_host || (may_have_host && !self.path.is_empty()) {
                f.write_str("//")?;
            }
            if let Some((name, password)) = &self.user {
                f.write_str(&escape(name, Mode::User))?;
                if let Some(password) = password {
                    write!(f, ":{}", escape(password, Mode::User))?;
                }
                f.write_str("@")?;
            }
            f.write_str(&escape(&self.host, Mode::Host))?;
            let path = self.escaped_path();
            if !path.is_empty() && !path.starts_with('/') && !self.host.is_empty() {
                f.write_str("/")?;
            }
            if self.scheme.is_empty()
                && !has_host
                && path.split('/').next().is_some_and(|s| s.contains(':'))
            {
                f.write_str("./")?;
            }
            f.write_str(&path)?;
        }
        if self.has_query {
            write!(f, "?{}", self.raw_query)?;
        }
        if !self.fragment.is_empty() {
            write!(f, "#{}", self.escaped_fragment())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
