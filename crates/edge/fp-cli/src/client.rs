//! A minimal API client for the plugins. Its error messages match client-go's.
//!
//! Every unsuccessful response becomes an [`Error::Status`], with the server's message if it sent
//! one. The client does not retry or watch. Callers define their own types for the fields they
//! need.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fp_base::ClusterPath;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::config::Config;
use ureq::http::{Request, Response, StatusCode, Uri, header};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Body};

use crate::connect::{Connection, Trust};
use crate::credential::{ClientPem, Credential};
use crate::exec;

/// The maximum size of a response body. Even a long list of workspaces is far smaller.
const BODY_BYTES_MAX: u64 = 256 << 20;
/// The maximum number of addresses to try for a host name.
const ADDRESSES_MAX: usize = 16;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{message}")]
    Status { code: StatusCode, reason: String, message: String },
    #[error("{verb} {url:?}: {reason}")]
    Transport { verb: &'static str, url: String, reason: String },
    #[error("{verb} {url:?}: cannot decode the response: {source}")]
    Decode { verb: &'static str, url: String, source: serde_json::Error },
    #[error("{verb} {url:?}: getting credentials: {source}")]
    Plugin { verb: &'static str, url: String, source: exec::Error },
    #[error("server URL {0:?} is not valid")]
    Server(String),
    #[error("unable to load {what}: {reason}")]
    Credentials { what: &'static str, reason: String },
}

impl Error {
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Status { code, .. } if *code == StatusCode::NOT_FOUND)
    }

    pub fn is_forbidden(&self) -> bool {
        matches!(self, Error::Status { code, .. } if *code == StatusCode::FORBIDDEN)
    }

    pub fn is_too_many_requests(&self) -> bool {
        matches!(self, Error::Status { code, .. } if *code == StatusCode::TOO_MANY_REQUESTS)
    }

    pub fn is_conflict(&self) -> bool {
        matches!(self, Error::Status { reason, .. } if reason == "Conflict")
    }

    pub fn is_already_exists(&self) -> bool {
        matches!(self, Error::Status { reason, .. } if reason == "AlreadyExists")
    }
}

/// The group, version and plural name of a resource.
#[derive(Clone, Copy, Debug)]
pub struct Resource(pub &'static str, pub &'static str, pub &'static str);

/// A client for all workspaces of one server.
#[derive(Clone)]
pub struct Client {
    connection: Connection,
    resolver: HostResolver,
    /// `None` if the exec credential plugin must run before the next request.
    session: RefCell<Option<Rc<Session>>>,
    /// The scheme, host and port for request URLs. If a TLS server name is set, it replaces the
    /// host.
    origin: String,
    host_header: Option<String>,
    /// The scheme, host and port from the kubeconfig, for error messages.
    display_origin: String,
    accept: &'static str,
}

/// The credentials in use. The agent holds the client certificate and the open connections, so a
/// new certificate never reuses a connection that the old one authenticated.
struct Session {
    agent: Agent,
    /// The token from the exec credential plugin.
    token: Option<String>,
    expires_at: Option<SystemTime>,
}

impl Client {
    pub fn new(connection: &Connection) -> Result<Self, Error> {
        let bad_server = || Error::Server(connection.server.clone());
        let uri: Uri = connection.server.parse().map_err(|_| bad_server())?;
        let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(bad_server());
        };
        let port = authority.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
        let (host, host_header) = match &connection.tls_server_name {
            Some(name) => (name.as_str(), Some(authority.as_str().to_owned())),
            None => (authority.host(), None),
        };
        let resolver =
            HostResolver { host: authority.host().trim_matches(['[', ']']).to_owned(), port };
        // Report invalid TLS settings before a plugin asks the user to log in.
        let agent = new_agent(connection, connection.client_certificate.as_ref(), &resolver)?;
        let session = Session { agent, token: None, expires_at: None };
        Ok(Self {
            connection: connection.clone(),
            resolver,
            session: RefCell::new(connection.plugin.is_none().then(|| Rc::new(session))),
            origin: format!("{scheme}://{host}:{port}"),
            host_header,
            accept: "application/json",
            display_origin: format!("{scheme}://{}:{port}", authority.host()),
        })
    }

    /// Returns a client that acts as another user.
    pub fn impersonating(&self, user: &str, groups: &[&str]) -> Self {
        let mut client = self.clone();
        let headers = &mut client.connection.headers;
        headers.retain(|(name, _)| !name.starts_with("Impersonate-"));
        headers.push(("Impersonate-User".into(), user.into()));
        headers.extend(groups.iter().map(|group| ("Impersonate-Group".into(), (*group).into())));
        client
    }

    /// Returns a client whose lists only contain the objects' metadata.
    pub fn metadata_only(&self) -> Self {
        Self {
            accept: "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
            ..self.clone()
        }
    }

    /// Gets any path in a workspace, or posts `body` to it.
    pub fn send_json<T: DeserializeOwned>(
        &self,
        cluster: &ClusterPath,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<T, Error> {
        let verb = if body.is_some() { "Post" } else { "Get" };
        self.request(verb, &cluster_path(cluster, path), body.map(ToString::to_string), None)
    }

    /// Gets an object, or lists the resource if `name` is empty.
    pub fn get<T: DeserializeOwned>(
        &self,
        cluster: &ClusterPath,
        resource: Resource,
        name: &str,
    ) -> Result<T, Error> {
        let path = cluster_path(cluster, &resource_path(resource, None, name));
        self.request("Get", &path, None, Some((resource, name)))
    }

    pub fn create<T: DeserializeOwned>(
        &self,
        cluster: &ClusterPath,
        resource: Resource,
        object: &serde_json::Value,
    ) -> Result<T, Error> {
        let namespace = object["metadata"]["namespace"].as_str();
        let path = cluster_path(cluster, &resource_path(resource, namespace, ""));
        self.request("Post", &path, Some(object.to_string()), Some((resource, "")))
    }

    pub fn update<T: DeserializeOwned>(
        &self,
        cluster: &ClusterPath,
        resource: Resource,
        name: &str,
        object: &serde_json::Value,
    ) -> Result<T, Error> {
        let path = cluster_path(cluster, &resource_path(resource, None, name));
        self.request("Put", &path, Some(object.to_string()), Some((resource, name)))
    }

    pub fn delete(
        &self,
        cluster: &ClusterPath,
        resource: Resource,
        name: &str,
    ) -> Result<(), Error> {
        let path = cluster_path(cluster, &resource_path(resource, None, name));
        self.request::<serde::de::IgnoredAny>("Delete", &path, None, Some((resource, name)))?;
        Ok(())
    }

    /// Returns the number of API groups or versions that a workspace serves at `path`.
    pub fn discover(&self, cluster: &ClusterPath, path: &str) -> Result<usize, Error> {
        #[derive(Deserialize)]
        struct Groups {
            #[serde(default)]
            groups: Vec<serde::de::IgnoredAny>,
            #[serde(default)]
            versions: Vec<serde::de::IgnoredAny>,
        }
        let found: Groups = self.send_json(cluster, path, None)?;
        Ok(found.groups.len() + found.versions.len())
    }

    fn request<T: DeserializeOwned>(
        &self,
        verb: &'static str,
        path: &str,
        body: Option<String>,
        requested: Option<(Resource, &str)>,
    ) -> Result<T, Error> {
        let display_url = || format!("{}{path}", self.display_origin);
        let transport = |error| Error::Transport {
            verb,
            url: display_url(),
            reason: self.transport_reason(&error),
        };
        let session = self.session(|source| Error::Plugin { verb, url: display_url(), source })?;
        let mut response = self
            .send(&session, verb, &format!("{}{path}", self.origin), body)
            .map_err(transport)?;
        let code = response.status();
        if code == StatusCode::UNAUTHORIZED && self.connection.plugin.is_some() {
            // As in client-go, this request fails, and the next one uses new credentials.
            self.session.take();
        }
        let body = response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_vec();
        let body = body.map_err(transport)?;
        if code.is_success() {
            return serde_json::from_slice(&body).map_err(|source| Error::Decode {
                verb,
                url: display_url(),
                source,
            });
        }
        Err(status_error(verb, code, &body, requested))
    }

    /// Returns the current credentials. If they are missing or expired, runs the plugin first.
    fn session(&self, plugin_error: impl Fn(exec::Error) -> Error) -> Result<Rc<Session>, Error> {
        let is_valid =
            |session: &Rc<Session>| session.expires_at.is_none_or(|at| SystemTime::now() < at);
        if let Some(session) = self.session.borrow().clone().filter(is_valid) {
            return Ok(session);
        }
        let plugin = self.connection.plugin.as_ref().expect("only a plugin's credentials expire");
        let Credential { token, certificate, expires_at } = plugin.run().map_err(plugin_error)?;
        let agent = new_agent(&self.connection, certificate.as_ref(), &self.resolver)?;
        let session = Rc::new(Session { agent, token, expires_at });
        self.session.replace(Some(session.clone()));
        Ok(session)
    }

    fn send(
        &self,
        session: &Session,
        verb: &str,
        url: &str,
        body: Option<String>,
    ) -> Result<Response<Body>, ureq::Error> {
        let host = self.host_header.iter().map(|host| ("Host".to_owned(), host.clone()));
        let token =
            session.token.iter().map(|t| ("Authorization".to_owned(), format!("Bearer {t}")));
        let headers = self.connection.headers.iter().cloned().chain(host).chain(token);
        let request = Request::builder().method(verb.to_uppercase().as_str()).uri(url);
        let request = request.header(header::ACCEPT, self.accept);
        let request = headers.fold(request, |r, (k, v)| r.header(k, v));
        match body {
            None => session.agent.run(request.body(())?),
            Some(body) => session
                .agent
                .run(request.header(header::CONTENT_TYPE, "application/json").body(body)?),
        }
    }

    fn transport_reason(&self, error: &ureq::Error) -> String {
        match error {
            ureq::Error::Io(io) if io.kind() == io::ErrorKind::ConnectionRefused => {
                let address = self.display_origin.split_once("://").map_or("", |(_, rest)| rest);
                format!("dial tcp {address}: connect: connection refused")
            }
            ureq::Error::Io(io) => io.to_string(),
            other => other.to_string(),
        }
    }
}

fn new_agent(
    connection: &Connection,
    certificate: Option<&ClientPem>,
    resolver: &HostResolver,
) -> Result<Agent, Error> {
    let mut config = Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(REQUEST_TIMEOUT))
        .user_agent("kubectl-ws/ferroplane");
    if is_loopback(&resolver.host) || connection.tls_server_name.is_some() {
        config = config.proxy(None);
    }
    if connection.server.to_ascii_lowercase().starts_with("https://") {
        config = config.tls_config(tls_config(&connection.trust, certificate)?);
    }
    Ok(Agent::with_parts(config.build(), DefaultConnector::default(), resolver.clone()))
}

fn cluster_path(cluster: &ClusterPath, path: &str) -> String {
    format!("/clusters/{cluster}{path}")
}

fn resource_path(
    Resource(group, version, plural): Resource,
    namespace: Option<&str>,
    name: &str,
) -> String {
    let slash = if name.is_empty() { "" } else { "/" };
    let scope = namespace.map(|n| format!("/namespaces/{n}")).unwrap_or_default();
    format!("/apis/{group}/{version}{scope}/{plural}{slash}{name}")
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Converts an unsuccessful response into an error. This uses the server's
/// Status if there is one. Otherwise it uses client-go's message for the status code (apimachinery
/// `api/errors`, `NewGenericServerResponse`).
fn status_error(
    verb: &str,
    code: StatusCode,
    body: &[u8],
    requested: Option<(Resource, &str)>,
) -> Error {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Status {
        kind: String,
        message: String,
        reason: String,
    }
    let status: Status = serde_json::from_slice(body).unwrap_or_default();
    if status.kind == "Status" && !status.message.is_empty() {
        return Error::Status { code, reason: status.reason, message: status.message };
    }
    let body_text = String::from_utf8_lossy(body);
    let body_text = if body_text.trim().is_empty() { "unknown" } else { body_text.trim() };
    let mut message = match code.as_u16() {
        403 => body_text.to_owned(),
        code => fp_object::status::generic_message(code, body_text),
    };
    if let Some((Resource(group, _, plural), name)) = requested {
        let space = if name.is_empty() { "" } else { " " };
        message.push_str(&format!(" ({} {plural}.{group}{space}{name})", verb.to_lowercase()));
    }
    Error::Status { code, reason: status.reason, message }
}

/// Always resolves the host from the kubeconfig, even if the URL contains the TLS server name.
#[derive(Clone, Debug)]
struct HostResolver {
    host: String,
    port: u16,
}

impl Resolver for HostResolver {
    fn resolve(
        &self,
        _: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut found = self.empty();
        let addresses =
            (self.host.as_str(), self.port).to_socket_addrs().map_err(ureq::Error::Io)?;
        for address in addresses.take(ADDRESSES_MAX) {
            let address: SocketAddr = address;
            found.push(address);
        }
        if found.is_empty() { Err(ureq::Error::HostNotFound) } else { Ok(found) }
    }
}

fn tls_config(trust: &Trust, client: Option<&ClientPem>) -> Result<TlsConfig, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = TlsConfig::builder().unversioned_rustls_crypto_provider(provider.clone());
    let builder = match trust {
        Trust::Insecure => builder.disable_verification(true),
        Trust::Authority(pem) => {
            builder.root_certs(RootCerts::new_with_certs(&parse_ca_certs(pem)?))
        }
        Trust::System => {
            let file = std::env::var("SSL_CERT_FILE").ok().filter(|f| !f.is_empty());
            let mut files = file.as_deref().into_iter().chain(fp_base::SYSTEM_CA_FILES);
            let pem = files.find_map(|f| std::fs::read(f).ok());
            let found = pem.as_deref().map(parse_ca_certs).transpose()?.unwrap_or_default();
            builder.root_certs(RootCerts::new_with_certs(&found))
        }
    };
    Ok(builder.client_cert(client.map(|pem| client_cert(pem, &provider)).transpose()?).build())
}

fn parse_ca_certs(pem: &[u8]) -> Result<Vec<Certificate<'static>>, Error> {
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let fail = |reason: String| Error::Credentials { what: "root certificates", reason };
    let certificates = certificates.map_err(|e| fail(e.to_string()))?;
    if certificates.is_empty() {
        return Err(fail("no certificate in the PEM data".to_owned()));
    }
    Ok(certificates.iter().map(|c| Certificate::from_der(c).to_owned()).collect())
}

fn client_cert(pem: &ClientPem, provider: &CryptoProvider) -> Result<ClientCert, Error> {
    let fail = |reason: String| Error::Credentials { what: "client certificate", reason };
    let certificates = CertificateDer::pem_slice_iter(&pem.chain).collect::<Result<Vec<_>, _>>();
    // The PEM parser's errors quote the input, which may contain the key.
    let invalid = |part: &str| fail(format!("the {part} is not valid PEM"));
    let certificates = certificates.map_err(|_| invalid("certificate"))?;
    let key_der = PrivateKeyDer::from_pem_slice(&pem.key).map_err(|_| invalid("key"))?;
    // Check that the key matches the certificate, because ureq panics if it doesn't.
    CertifiedKey::from_der(certificates.clone(), key_der, provider)
        .map_err(|e| fail(e.to_string()))?;
    let key = PrivateKey::from_pem(&pem.key).map_err(|_| invalid("key"))?;
    let chain: Vec<_> = certificates.iter().map(|c| Certificate::from_der(c).to_owned()).collect();
    if chain.is_empty() {
        return Err(fail("no certificate in the PEM data".to_owned()));
    }
    Ok(ClientCert::new_with_certs(&chain, key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_match_client_go() {
        let workspaces = Resource("tenancy.kcp.io", "v1alpha1", "workspaces");
        let status = r#"{"kind":"Status","status":"Failure","message":"workspaces.tenancy.kcp.io \"a\" already exists","reason":"AlreadyExists","code":409}"#;
        for (code, body, requested, expected) in [
            (409, status, Some((workspaces, "")), "workspaces.tenancy.kcp.io \"a\" already exists"),
            (404, "404 page not found", None, "the server could not find the requested resource"),
            (404, r#"{"kind":"Status","message":"other"}"#, None, "other"),
            (
                404,
                "404 page not found",
                Some((workspaces, "a")),
                "the server could not find the requested resource (get workspaces.tenancy.kcp.io a)",
            ),
            (401, "", None, "the server has asked for the client to provide credentials"),
            (403, "", None, "unknown"),
            (
                502,
                "bad",
                None,
                "an error on the server (\"bad\") has prevented the request from succeeding",
            ),
            (
                302,
                "",
                None,
                "the server responded with the status code 302 but did not return more information",
            ),
        ] {
            let code = StatusCode::from_u16(code).expect("a status code");
            assert_eq!(status_error("Get", code, body.as_bytes(), requested).to_string(), expected);
        }
    }
}
