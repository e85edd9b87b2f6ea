//! An HTTP client for URLs that we cannot trust: those of tenants' webhooks and of OIDC issuers.
//!
//! Invariants:
//! - We resolve the host name once per connection and dial exactly the address that we checked.
//! - Redirects are never followed.
//! - Every call has a timeout and a response size limit.
//! - The number of idle connections is bounded.
//!
//! The client does not retry, use proxies or interpret payloads.

mod address;
pub(crate) mod connect;
pub(crate) mod roots;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::Mutex;

pub use address::{Network, ParseNetworkError};
use connect::Connector;

/// A response may be this many times as large as the request, or [`RESPONSE_LIMIT_BYTES_MIN`] if
/// that is more.
const RESPONSE_LIMIT_FACTOR: usize = 4;
const RESPONSE_LIMIT_BYTES_MIN: usize = 1 << 20;
/// The maximum number of cached clients, one per CA bundle. The cache is cleared when it is full.
const CLIENTS_MAX: usize = 256;
/// Clients for larger CA bundles are not cached.
const CACHED_CA_BYTES_MAX: usize = 64 << 10;
/// URLs in errors, and therefore in logs, are truncated to this length.
const ERROR_URL_CHARS_MAX: usize = 200;
/// The maximum number of idle connections per host.
const IDLE_PER_HOST_MAX: usize = 4;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const JSON: HeaderValue = HeaderValue::from_static("application/json");

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the URL {0:?} cannot be called")]
    Url(String),
    #[error("unable to load root certificates: {0}")]
    CaBundle(String),
    #[error("call {url}: {reason}")]
    Call { url: String, reason: String },
    #[error("call {url}: no response within {} s", limit.as_secs())]
    Timeout { url: String, limit: Duration },
    #[error("cannot read the response from {url}: {reason}")]
    ResponseBody { url: String, reason: String },
}

impl Error {
    /// Returns a message that is safe to show to the user who chose the URL. Only the operator may
    /// learn whether a port is open or which certificate it presents.
    pub fn for_user(&self) -> String {
        match self {
            Self::Url(_) | Self::CaBundle(_) => self.to_string(),
            Self::Call { url, .. } | Self::Timeout { url, .. } | Self::ResponseBody { url, .. } => {
                format!("call {url}: failed; the reason is in the server's log")
            }
        }
    }
}

/// A POST request with a JSON body.
pub struct PostRequest<'a> {
    /// `https` only.
    pub url: &'a str,
    /// The trusted CAs in PEM format. If empty, the system roots are used.
    pub ca_bundle: &'a [u8],
    pub body: Bytes,
    pub timeout: Duration,
}

pub struct Response {
    pub code: u16,
    pub body: Bytes,
    /// How long the response may be cached, if it says so.
    pub max_age: Option<Duration>,
}

type HttpClient = Client<Connector, Full<Bytes>>;

/// A client with connection pooling.
pub struct Dialer {
    allowed: Arc<[Network]>,
    /// The cached clients, keyed by CA bundle.
    clients: Mutex<HashMap<Box<[u8]>, HttpClient>>,
}

impl Dialer {
    /// Creates a dialer that may call public addresses and addresses in the `allowed` networks.
    pub fn new(allowed: Vec<Network>) -> Self {
        Self { allowed: allowed.into(), clients: Mutex::default() }
    }

    /// Sends a request. Every status code, including a redirect, is returned as `Ok`.
    pub async fn post(&self, post: PostRequest<'_>) -> Result<Response, Error> {
        let bytes_max = RESPONSE_LIMIT_BYTES_MIN.max(RESPONSE_LIMIT_FACTOR * post.body.len());
        let mut request = Request::new(Full::new(post.body));
        *request.method_mut() = Method::POST;
        request.headers_mut().insert(CONTENT_TYPE, JSON);
        self.send(request, post.url, post.ca_bundle, bytes_max, post.timeout).await
    }

    /// Like [`Dialer::post`], for a GET whose response has at most `bytes_max` bytes.
    pub async fn get(
        &self,
        url: &str,
        ca_bundle: &[u8],
        bytes_max: usize,
        timeout: Duration,
    ) -> Result<Response, Error> {
        self.send(Request::default(), url, ca_bundle, bytes_max, timeout).await
    }

    async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        full_url: &str,
        ca_bundle: &[u8],
        response_bytes_max: usize,
        limit: Duration,
    ) -> Result<Response, Error> {
        let url = || full_url.chars().take(ERROR_URL_CHARS_MAX).collect::<String>();
        let uri: Uri = full_url.parse().map_err(|_| Error::Url(url()))?;
        if uri.scheme_str() != Some("https") || uri.host().is_none() {
            return Err(Error::Url(url()));
        }
        let client = self.client(ca_bundle)?;
        *request.uri_mut() = uri;
        request.headers_mut().insert(ACCEPT, JSON);
        let call = async {
            let response = client.request(request).await;
            let response =
                response.map_err(|e| Error::Call { url: url(), reason: root_cause(&e) })?;
            let (code, max_age) = (response.status().as_u16(), max_age(response.headers()));
            let body = Limited::new(response.into_body(), response_bytes_max).collect().await;
            let body =
                body.map_err(|e| Error::ResponseBody { url: url(), reason: e.to_string() })?;
            Ok(Response { code, body: body.to_bytes(), max_age })
        };
        tokio::time::timeout(limit, call).await.map_err(|_| Error::Timeout { url: url(), limit })?
    }

    fn client(&self, ca_bundle: &[u8]) -> Result<HttpClient, Error> {
        if let Some(client) = self.clients.lock().get(ca_bundle) {
            return Ok(client.clone());
        }
        let tls = roots::client_config(ca_bundle, None).map_err(Error::CaBundle)?;
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(Connector::new(Arc::new(tls), Some(self.allowed.clone())));
        if ca_bundle.len() > CACHED_CA_BYTES_MAX {
            return Ok(client);
        }
        let mut clients = self.clients.lock();
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        clients.insert(ca_bundle.into(), client.clone());
        Ok(client)
    }
}

fn max_age(headers: &HeaderMap) -> Option<Duration> {
    let mut directives = headers.get(CACHE_CONTROL)?.to_str().ok()?.split(',');
    let secs = directives.find_map(|directive| directive.trim().strip_prefix("max-age="))?;
    secs.parse().ok().map(Duration::from_secs)
}

/// Returns the message of the innermost cause, because hyper's own message is just "client error".
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests;
