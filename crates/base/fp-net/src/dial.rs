//! Outbound calls: webhooks that users of the server name.
//!
//! Invariants: the address that is dialled is the one that was checked (a name is looked up once
//! per connection, by us); no redirect is followed; every call has a limit of time, and of bytes in
//! its answer; idle connections are few.
//! Deliberately absent: retries, proxies, what is said.

mod address;
pub(crate) mod connect;
pub(crate) mod roots;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::Mutex;

pub use address::{Network, NotANetwork};
use connect::Connector;

/// The largest answer: this many times the size of the request, but at least this many bytes.
const ANSWER_FACTOR: usize = 4;
const ANSWER_BYTES_LEAST: usize = 1 << 20;
/// Kept clients: one for each set of trusted authorities. Beyond it all are dropped.
const CLIENTS_MAX: usize = 256;
/// A client of a larger set is not kept.
const AUTHORITIES_KEPT_MAX: usize = 64 << 10;
/// How much of a URL is repeated in errors, and so in the log.
const URL_CHARS_SHOWN: usize = 200;
/// Idle connections kept to one host, and for how long.
const IDLE_PER_HOST_MAX: usize = 4;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the URL {0:?} cannot be called")]
    Url(String),
    #[error("unable to load root certificates: {0}")]
    Authorities(String),
    #[error("call {url}: {why}")]
    Call { url: String, why: String },
    #[error("call {url}: no answer within {} s", limit.as_secs())]
    Timeout { url: String, limit: Duration },
    #[error("read the answer of {url}: {why}")]
    Answer { url: String, why: String },
}

impl Error {
    /// What the user who named the URL may know. Whether a port is open, and whose certificate is
    /// there, is for the operator.
    pub fn for_user(&self) -> String {
        match self {
            Self::Url(_) | Self::Authorities(_) => self.to_string(),
            Self::Call { url, .. } | Self::Timeout { url, .. } | Self::Answer { url, .. } => {
                format!("call {url}: failed; the reason is in the server's log")
            }
        }
    }
}

/// A POST of JSON.
pub struct Post<'a> {
    /// `https` only.
    pub url: &'a str,
    /// PEM; empty: the machine's authorities.
    pub ca_bundle: &'a [u8],
    pub body: Bytes,
    pub timeout: Duration,
}

pub struct Answer {
    pub code: u16,
    pub body: Bytes,
}

type Caller = Client<Connector, Full<Bytes>>;

/// Makes calls, and keeps their connections.
pub struct Dialer {
    allowed: Arc<[Network]>,
    /// By the bundle of authorities.
    clients: Mutex<HashMap<Box<[u8]>, Caller>>,
}

impl Dialer {
    /// Calls addresses of the internet and of the networks given.
    pub fn new(allowed: Vec<Network>) -> Self {
        Self { allowed: allowed.into(), clients: Mutex::default() }
    }

    /// Any code is an answer, a redirect too.
    pub async fn post(&self, post: Post<'_>) -> Result<Answer, Error> {
        let url = || post.url.chars().take(URL_CHARS_SHOWN).collect::<String>();
        let uri: Uri = post.url.parse().map_err(|_| Error::Url(url()))?;
        if uri.scheme_str() != Some("https") || uri.host().is_none() {
            return Err(Error::Url(url()));
        }
        let client = self.client(post.ca_bundle)?;
        let answer_bytes_max = ANSWER_BYTES_LEAST.max(ANSWER_FACTOR * post.body.len());
        let mut request = Request::new(Full::new(post.body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        const JSON: HeaderValue = HeaderValue::from_static("application/json");
        request.headers_mut().insert(CONTENT_TYPE, JSON);
        request.headers_mut().insert(ACCEPT, JSON);
        let call = async {
            let response = client.request(request).await;
            let response = response.map_err(|e| Error::Call { url: url(), why: root_cause(&e) })?;
            let code = response.status().as_u16();
            let body = Limited::new(response.into_body(), answer_bytes_max).collect().await;
            let body = body.map_err(|e| Error::Answer { url: url(), why: e.to_string() })?;
            Ok(Answer { code, body: body.to_bytes() })
        };
        let limit = post.timeout;
        tokio::time::timeout(limit, call).await.map_err(|_| Error::Timeout { url: url(), limit })?
    }

    fn client(&self, ca_bundle: &[u8]) -> Result<Caller, Error> {
        if let Some(client) = self.clients.lock().get(ca_bundle) {
            return Ok(client.clone());
        }
        let tls = roots::client_config(ca_bundle, None).map_err(Error::Authorities)?;
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(Connector::new(Arc::new(tls), Some(self.allowed.clone())));
        if ca_bundle.len() > AUTHORITIES_KEPT_MAX {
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

/// The innermost cause. hyper's own text is only "client error".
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
