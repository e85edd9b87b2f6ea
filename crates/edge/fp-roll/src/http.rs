//! An HTTPS client that connects to a given slot address but verifies the certificate like a
//! regular client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::Value;
use ureq::Agent;
use ureq::Body;
use ureq::config::Config;
use ureq::http::{Response, Uri, header};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};

use crate::limits;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the slot's certificate file contains no PEM certificates")]
    NoCaCerts,
    #[error("{method} {path}: {reason}")]
    Transport { method: &'static str, path: String, reason: String },
    #[error("{method} {path}: {code} {message}")]
    Status { method: &'static str, path: String, code: u16, message: String },
}

impl Error {
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Status { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the same request may succeed a moment later.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::NoCaCerts => false,
            Self::Transport { .. } => true,
            Self::Status { code, .. } => matches!(code, 429 | 500 | 502 | 503 | 504),
        }
    }
}

/// A client for one address. The server's certificate must be valid for the public host name.
pub struct Client {
    agent: Agent,
    origin: String,
}

/// Resolves every host name to the same address.
#[derive(Debug)]
struct FixedResolver(SocketAddr);

impl Resolver for FixedResolver {
    fn resolve(
        &self,
        _: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut addresses = self.empty();
        addresses.push(self.0);
        Ok(addresses)
    }
}

impl Client {
    pub fn new(
        address: SocketAddr,
        public_url: &str,
        ca_certs: &[u8],
        timeout: Duration,
    ) -> Result<Self, Error> {
        let roots = CertificateDer::pem_slice_iter(ca_certs).collect::<Result<Vec<_>, _>>();
        let roots = roots.unwrap_or_default();
        if roots.is_empty() {
            return Err(Error::NoCaCerts);
        }
        let roots: Vec<_> = roots.iter().map(|c| Certificate::from_der(c).to_owned()).collect();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(provider)
            .root_certs(RootCerts::new_with_certs(&roots))
            .build();
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .proxy(None)
            .timeout_global(Some(timeout))
            .user_agent("ferroplane-roll")
            .tls_config(tls)
            .build();
        let agent = Agent::with_parts(config, DefaultConnector::default(), FixedResolver(address));
        Ok(Self { agent, origin: public_url.to_owned() })
    }

    pub fn get(&self, path: &str, token: Option<&str>) -> Result<Value, Error> {
        let mut request = self.agent.get(format!("{}{path}", self.origin));
        request = request.header(header::ACCEPT, "application/json");
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        parse_response("GET", path, request.call())
    }

    pub fn post(&self, path: &str, token: &str, body: &Value) -> Result<Value, Error> {
        let request = self.agent.post(format!("{}{path}", self.origin));
        let request = request
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::AUTHORIZATION, format!("Bearer {token}"));
        parse_response("POST", path, request.send(body.to_string()))
    }

    pub fn delete(&self, path: &str, token: &str, options: &Value) -> Result<Value, Error> {
        let request = self.agent.delete(format!("{}{path}", self.origin));
        let request = request
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::AUTHORIZATION, format!("Bearer {token}"));
        parse_response("DELETE", path, request.force_send_body().send(options.to_string()))
    }
}

/// Returns the JSON body of a successful response, or null if the body is not JSON. Any other
/// response becomes an error.
fn parse_response(
    method: &'static str,
    path: &str,
    result: Result<Response<Body>, ureq::Error>,
) -> Result<Value, Error> {
    let path = || path.to_owned();
    let transport =
        |error: ureq::Error| Error::Transport { method, path: path(), reason: error.to_string() };
    let mut response = result.map_err(transport)?;
    let body = response.body_mut().with_config().limit(limits::RESPONSE_BYTES_MAX).read_to_vec();
    let body = body.map_err(transport)?;
    let value: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = response.status().as_u16();
    if response.status().is_success() {
        return Ok(value);
    }
    let text = String::from_utf8_lossy(&body);
    // For a health endpoint, report the check that failed.
    let line = text.lines().find(|line| line.starts_with("[-]")).or(text.lines().next());
    let message = value["message"].as_str().or(line).unwrap_or_default().to_owned();
    Err(Error::Status { method, path: path(), code, message })
}
