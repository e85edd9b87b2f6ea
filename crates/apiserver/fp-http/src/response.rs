//! Builds HTTP responses, including errors, warnings, pretty-printing and compression.

use std::io::Write;

use bytes::Bytes;
use fp_builtin::tables::meta;
use fp_object::status::Status;
use fp_object::{Value, proto};
use fp_verbs::limits::memory::MemoryReservation;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderName, RETRY_AFTER,
    USER_AGENT, VARY, WARNING, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::body::Body;
use crate::gzip;
use crate::negotiate::{ErrorFormat, JSON, PROTOBUF, YAML};

/// The maximum combined size of the warnings in a response (apiserver's `truncateAtTotalRunes`).
const WARNING_BYTES_MAX: usize = 4 << 10;

/// The maximum memory reserved for one response. Larger responses are cached documents, whose
/// memory is shared between requests.
const RESERVED_BYTES_MAX: usize = 4 << 20;

/// The header that identifies a request in logs. The client may set it.
pub const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache, private");
pub const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
pub const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");

/// Builds a response from an in-memory body.
pub fn from_bytes(code: u16, content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    from_body(code, content_type, Body::from(body.into()))
}

pub fn from_body(code: u16, content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, NO_CACHE);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Builds a plain text response.
pub fn text(code: u16, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = from_bytes(code, "text/plain; charset=utf-8", body);
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}

pub fn json(value: &impl serde::Serialize) -> Response<Body> {
    from_bytes(200, JSON, fp_object::json::to_vec(value))
}

/// Builds an error response.
pub fn from_status(status: &Status, format: ErrorFormat) -> Response<Body> {
    let mut response = match format {
        ErrorFormat::Text => text(status.code, status.message.clone()),
        ErrorFormat::Yaml => {
            from_bytes(status.code, YAML, fp_object::yaml::to_string(&status.to_json()))
        }
        ErrorFormat::Json | ErrorFormat::Protobuf => {
            let value = status.to_json();
            let encoded = match value.as_object() {
                Some(object) if format == ErrorFormat::Protobuf => {
                    proto::encode(&meta::STATUS, object).ok()
                }
                _ => None,
            };
            match encoded {
                Some(raw) => from_bytes(status.code, PROTOBUF, proto::wrap("v1", "Status", &raw)),
                None => from_bytes(status.code, JSON, status_json(&value)),
            }
        }
    };
    let headers = response.headers_mut();
    let retry_secs = status.details.as_ref().map_or(0, |d| d.retry_after_secs);
    if retry_secs > 0 {
        headers.insert(RETRY_AFTER, HeaderValue::from(retry_secs));
    }
    // An error may echo client input, so browsers must never interpret it as HTML.
    headers.insert(X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}

/// Encodes a Status with its fields in the same order as Go.
pub fn status_json(value: &Value) -> Vec<u8> {
    const ORDER: [&str; 8] =
        ["kind", "apiVersion", "metadata", "status", "message", "reason", "details", "code"];
    let mut out = vec![b'{'];
    for key in ORDER {
        let Some(member) = value.get(key) else { continue };
        if out.len() > 1 {
            out.push(b',');
        }
        let _ = write!(out, "\"{key}\":");
        out.extend(fp_object::json::to_vec(member));
    }
    out.extend(b"}\n");
    out
}

/// Adds `Warning: 299 - "..."` headers.
pub fn add_warnings(headers: &mut HeaderMap, warnings: &[String]) {
    let mut remaining = WARNING_BYTES_MAX;
    for text in warnings {
        let mut value = String::with_capacity(text.len() + 10);
        value.push_str("299 - \"");
        for c in text.chars().take(remaining) {
            match c {
                '"' | '\\' => value.extend(['\\', c]),
                c if c.is_control() => value.push(' '),
                c => value.push(c),
            }
        }
        value.push('"');
        remaining = remaining.saturating_sub(text.len());
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            headers.append(WARNING, value);
        }
        if remaining == 0 {
            return;
        }
    }
}

/// Indents a JSON response if the request has `?pretty=1` or comes from curl, Wget or a browser
/// (`negotiation.isPrettyPrint`).
pub fn prettify(response: &mut Response<Body>, request: &HeaderMap, query: Option<&str>) {
    let Body::Buffered(Some(bytes)) = response.body() else { return };
    if response.headers().get(CONTENT_TYPE).is_none_or(|t| t != JSON) {
        return;
    }
    let requested = query.filter(|q| q.contains("pretty")).and_then(|q| {
        let pairs = fp_base::url::query_pairs(q);
        let (_, value) = pairs.into_iter().find(|(k, v)| k == "pretty" && !v.is_empty())?;
        Some(matches!(value.as_str(), "1" | "t" | "T" | "true" | "TRUE" | "True"))
    });
    let is_interactive_client = || {
        let agent = request.get(USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes);
        [&b"curl"[..], b"Wget", b"Mozilla/5.0"].iter().any(|tool| agent.starts_with(tool))
    };
    if !requested.unwrap_or_else(is_interactive_client) {
        return;
    }
    let mut text =
        LimitedWriter { out: Vec::new(), max: bytes.len() * PRETTY_FACTOR_MAX + (1 << 20) };
    // Skip values that exceed serde_json's depth limit. They would be unreadable anyway.
    if let Ok(value) = serde_json::from_slice::<Value>(bytes)
        && serde_json::to_writer_pretty(&mut text, &value).is_ok()
    {
        let mut text = text.out;
        text.push(b'\n');
        *response.body_mut() = Body::from(Bytes::from(text));
    }
}

/// The maximum factor by which indentation may grow a response. Deeply nested values can exceed it,
/// and are then sent unindented.
const PRETTY_FACTOR_MAX: usize = 4;

/// A writer that fails beyond `max` bytes.
struct LimitedWriter {
    out: Vec<u8>,
    max: usize,
}

impl Write for LimitedWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if self.out.len() + bytes.len() > self.max {
            return Err(std::io::ErrorKind::StorageFull.into());
        }
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Finalizes the response to a read: pretty-prints it if appropriate, reserves its memory, and
/// compresses it if it is large.
pub async fn finish_read(
    mut response: Response<Body>,
    head: &Parts,
    reservation: &MemoryReservation,
) -> Result<Response<Body>, Status> {
    prettify(&mut response, &head.headers, head.uri.query());
    if let Body::Buffered(Some(bytes)) = response.body_mut() {
        reservation.reserve(bytes.len().min(RESERVED_BYTES_MAX)).await?;
    }
    Ok(compress(response.map(|body| body.hold_until_sent(reservation.clone())), &head.headers))
}

/// Compresses a large response on the fly if the client accepts gzip.
pub fn compress(response: Response<Body>, request: &HeaderMap) -> Response<Body> {
    let large = match response.body() {
        Body::Buffered(bytes) => bytes.as_ref().is_some_and(|b| b.len() >= gzip::BYTES_MIN),
        Body::Stream(_) => true,
    };
    if !large || response.headers().contains_key(CONTENT_ENCODING) || !accepts_gzip(request) {
        return response;
    }
    let mut response = response.map(gzip::compress_stream);
    set_gzip_headers(response.headers_mut());
    response
}

pub fn set_gzip_headers(headers: &mut HeaderMap) {
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
}

pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|v| v.to_str().ok())
        .flat_map(|v| v.split(','))
        .any(|clause| {
            let (name, params) = clause.split_once(';').unwrap_or((clause, ""));
            name.trim() == "gzip"
                && !params.replace(' ', "").starts_with("q=0;")
                && !matches!(params.trim(), "q=0" | "q=0.0")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pretty(json: &str) -> Bytes {
        let mut response = from_bytes(200, JSON, json.to_owned());
        prettify(&mut response, &HeaderMap::new(), Some("pretty=true"));
        match response.into_body() {
            Body::Buffered(Some(bytes)) => bytes,
            _ => panic!("expected a buffered body"),
        }
    }

    #[test]
    fn skips_indentation_that_would_bloat_response() {
        assert_eq!(pretty(r#"{"a":[1]}"#), "{\n  \"a\": [\n    1\n  ]\n}\n");
        // 100,000 lines, each of which would be indented by 200 spaces.
        let deep = format!("{}{}0{}", "[".repeat(100), "0,".repeat(100_000), "]".repeat(100));
        assert_eq!(pretty(&deep), deep);
    }
}
