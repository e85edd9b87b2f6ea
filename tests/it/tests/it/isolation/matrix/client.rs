//! An HTTP/1.1 client that keeps one connection open for each client certificate.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use it::Response;
use it::authority::ClientCertificate;
use it::h2::Headers;
use it::raw::RawConnection;

use super::super::JSON;
use super::world::World;

/// The maximum number of attempts while the server answers with 429.
const ATTEMPTS_MAX: usize = 30;

#[derive(Clone, Default)]
pub struct Credentials {
    pub certificate: Option<Arc<ClientCertificate>>,
    pub headers: Headers,
}

/// A request whose texts may contain placeholders for cluster names.
pub struct Request {
    pub method: &'static str,
    pub url: String,
    pub headers: Headers,
    pub body: String,
}

pub struct Client<'a> {
    world: &'a World,
    /// The key is the address of the certificate. The entry keeps that address in use.
    connections: HashMap<Option<usize>, (Option<Arc<ClientCertificate>>, RawConnection)>,
}

impl Credentials {
    pub fn bearer(token: &str) -> Self {
        let headers = vec![("authorization".into(), format!("Bearer {token}"))];
        Self { certificate: None, headers }
    }
}

impl Request {
    pub fn get(url: String) -> Self {
        Self { method: "GET", url, headers: Vec::new(), body: String::new() }
    }

    pub fn post(url: &str, body: impl ToString) -> Self {
        let headers = vec![("content-type".into(), JSON.into())];
        Self { method: "POST", url: url.into(), headers, body: body.to_string() }
    }

    pub fn self_review() -> Self {
        Self::post(
            "/clusters/<Own>/apis/authentication.k8s.io/v1/selfsubjectreviews",
            r#"{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}"#,
        )
    }
}

impl<'a> Client<'a> {
    pub fn new(world: &'a World) -> Self {
        Self { world, connections: HashMap::new() }
    }

    pub fn send(&mut self, credentials: &Credentials, request: &Request) -> Response {
        let Request { method, url, headers, body } = request;
        let lines = header_lines(&credentials.headers) + &header_lines(headers);
        let body = self.world.expand(body);
        let length = body.len();
        let text = self.world.expand(&format!(
            "{method} {url} HTTP/1.1\r\nhost: a\r\n{lines}content-length: {length}\r\n\r\n{body}"
        ));
        for _ in 0..ATTEMPTS_MAX {
            match self.send_text(credentials, &text) {
                Some(response) if response.code != 429 => return response,
                _ => std::thread::sleep(Duration::from_millis(200)),
            }
        }
        panic!("the server keeps rejecting {method} {url}");
    }

    /// Sends a request verbatim. Returns `None` if the server closes the connection instead.
    pub fn send_text(&mut self, credentials: &Credentials, text: &str) -> Option<Response> {
        let certificate = &credentials.certificate;
        let key = certificate.as_ref().map(|certificate| Arc::as_ptr(certificate).addr());
        let (_, connection) = self.connections.entry(key).or_insert_with(|| {
            (certificate.clone(), self.world.server.connect_as("http/1.1", certificate.as_deref()))
        });
        connection.write(text.as_bytes());
        let response = connection.try_read_response();
        if response.as_ref().is_none_or(|response| response.header("connection") == Some("close")) {
            self.connections.remove(&key);
        }
        response
    }
}

pub fn header_lines(headers: &[(String, String)]) -> String {
    headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect()
}
