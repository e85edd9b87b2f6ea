//! A client for a server that the operator has configured. Unlike [`crate::Dialer`], it may call any
//! address, and it streams the response.
//!
//! It speaks HTTP/1.1. On a shared HTTP/2 connection, one unread response would stall the others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use crate::Error;
use crate::dial::connect::Connector;
use crate::dial::{root_cause, roots};
use crate::tls::CertAndKey;

const IDLE_MAX: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 64 << 10;

pub struct Upstream {
    url: Uri,
    transport: Transport,
}

enum Transport {
    Tls(Client<Connector, Full<Bytes>>),
    Plaintext(Client<HttpConnector, Full<Bytes>>),
}

impl Upstream {
    /// Creates a client. An empty `ca_bundle` selects the system roots.
    pub fn new(url: &str, ca_bundle: &[u8], identity: Option<&CertAndKey>) -> Result<Self, Error> {
        let parsed: Uri = url.parse().map_err(|_| Error::Url(url.into()))?;
        let mut client = Client::builder(TokioExecutor::new());
        client
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_MAX)
            .http1_max_buf_size(BUFFER_BYTES);
        let transport = match parsed.scheme_str() {
            Some("http") => {
                let mut connector = HttpConnector::new();
                connector.set_nodelay(true);
                Transport::Plaintext(client.build(connector))
            }
            Some("https") => {
                let mut tls =
                    roots::client_config(ca_bundle, identity).map_err(Error::Certificate)?;
                tls.alpn_protocols = vec![b"http/1.1".to_vec()];
                Transport::Tls(client.build(Connector::new(Arc::new(tls), None)))
            }
            _ => return Err(Error::Url(url.into())),
        };
        Ok(Self { url: parsed, transport })
    }

    pub fn url(&self) -> &Uri {
        &self.url
    }

    /// Sends a request. Only the path and query of its URI are used.
    pub async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        let host = || {
            let port = self.url.port().map(|port| format!(":{port}")).unwrap_or_default();
            format!("{}{port}", self.url.host().unwrap_or_default())
        };
        let mut parts = self.url.clone().into_parts();
        parts.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(parts)
            .map_err(|e| Error::Call { host: host(), reason: e.to_string() })?;
        let response = match &self.transport {
            Transport::Tls(client) => client.request(request.map(Full::new)),
            Transport::Plaintext(client) => client.request(request.map(Full::new)),
        };
        response.await.map_err(|e| Error::Call { host: host(), reason: root_cause(&e) })
    }
}
