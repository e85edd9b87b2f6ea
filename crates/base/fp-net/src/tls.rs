//! Server-side TLS configuration: SNI certificates, versions, cipher suites and client
//! certificates.
//!
//! As in kube-apiserver, a client certificate is requested but never required, and the handshake
//! only proves that the peer holds the private key. The certificate is verified against the client
//! CA afterwards, so a client with an untrusted certificate can still authenticate with a token.

mod v1;

use std::any::Any;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use self::v1::V1Certificate;
use crate::Error;

/// A PEM-encoded certificate chain and its private key.
#[derive(Clone)]
pub struct CertAndKey {
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
}

/// The values of the `--tls-*` flags and `--client-ca-file`.
#[derive(Clone)]
pub struct TlsOptions {
    /// The certificate for server names that match no entry in `sni`.
    pub default: CertAndKey,
    /// The certificates from `--tls-sni-cert-key`, each with its server names or `*.` patterns. If
    /// an entry lists no names, the names in the certificate are used.
    pub sni: Vec<(Vec<String>, CertAndKey)>,
    /// The client CA bundle in PEM format. Without this or `proxy_ca`, client certificates are not
    /// requested.
    pub client_ca: Option<Vec<u8>>,
    /// The CA bundle for the certificates of authenticating proxies.
    pub proxy_ca: Option<Vec<u8>>,
    /// `VersionTLS12` (default when empty) or `VersionTLS13`.
    pub min_version: String,
    /// The enabled cipher suites, by their Go names. Empty enables all. As in Go, TLS 1.3 suites
    /// are always enabled.
    pub cipher_suites: Vec<String>,
    /// IANA group numbers in order of preference. Empty selects the defaults, which prefer
    /// post-quantum groups.
    pub curves: Vec<u16>,
    /// Offers HTTP/2 (`--disable-http2-serving` turns it off).
    pub http2: bool,
}

/// A TLS configuration that can be swapped at runtime with [`Tls::replace`].
pub struct Tls {
    current: ArcSwap<Config>,
}

pub(crate) struct Config {
    pub server: Arc<ServerConfig>,
    /// The client CA and the proxy CA.
    authorities: [Option<Authority>; 2],
}

struct Authority {
    roots: Vec<CertificateDer<'static>>,
    verifier: Arc<dyn ClientCertVerifier>,
}

/// The other side of a connection.
#[derive(Debug)]
pub struct Peer {
    pub addr: SocketAddr,
    pub cert: ClientCert,
    /// Lets the handler cache data derived from `cert` for the lifetime of the connection.
    pub cert_cache: OnceLock<Box<dyn Any + Send + Sync>>,
    /// The user that this connection counts against for eviction. Set by the handler.
    pub owner: crate::eviction::ConnectionOwner,
}

impl Peer {
    pub fn new(addr: SocketAddr, cert: ClientCert) -> Self {
        Self { addr, cert, cert_cache: OnceLock::new(), owner: Arc::default() }
    }
}

/// The client certificate of a connection, checked once.
#[derive(Debug)]
pub enum ClientCert {
    None,
    Verified(VerifiedCert),
    /// The certificate is untrusted, expired or not valid for client authentication. Holds the
    /// reason.
    Rejected(String),
}

/// A certificate that at least one of the two CAs has issued.
#[derive(Debug)]
pub struct VerifiedCert {
    pub der: CertificateDer<'static>,
    pub by_client_ca: bool,
    pub by_proxy_ca: bool,
    /// In Unix time. It is checked on every request, because a connection can outlive it.
    not_after_secs: i64,
}

impl ClientCert {
    /// Returns the certificate if it is currently valid, `None` if the client sent none, or the
    /// reason for rejecting it.
    pub fn trusted(&self) -> Result<Option<&VerifiedCert>, &str> {
        match self {
            Self::None => Ok(None),
            Self::Rejected(reason) => Err(reason),
            Self::Verified(cert) => {
                let now_secs = UnixTime::now().as_secs();
                let valid = u64::try_from(cert.not_after_secs).is_ok_and(|end| now_secs <= end);
                if valid { Ok(Some(cert)) } else { Err("the certificate has expired") }
            }
        }
    }
}

impl Tls {
    pub fn new(options: &TlsOptions) -> Result<Self, Error> {
        Ok(Self { current: ArcSwap::from_pointee(Config::build(options)?) })
    }

    /// Applies `options` to new connections. On error, the previous configuration stays in effect.
    pub fn replace(&self, options: &TlsOptions) -> Result<(), Error> {
        self.current.store(Arc::new(Config::build(options)?));
        Ok(())
    }

    pub(crate) fn current(&self) -> Arc<Config> {
        self.current.load_full()
    }
}

impl Config {
    fn build(options: &TlsOptions) -> Result<Self, Error> {
        let provider = Arc::new(provider(options)?);
        let versions: &[&rustls::SupportedProtocolVersion] = match options.min_version.as_str() {
            "" | "VersionTLS12" => &[&rustls::version::TLS13, &rustls::version::TLS12],
            "VersionTLS13" => &[&rustls::version::TLS13],
            other => return Err(Error::Version(other.to_owned())),
        };
        let resolver = SniResolver::build(options, &provider)?;
        let authority = |bundle: &Option<Vec<u8>>| {
            bundle.as_ref().map(|bundle| Authority::parse(bundle, &provider)).transpose()
        };
        let authorities = [authority(&options.client_ca)?, authority(&options.proxy_ca)?];
        let hints = authorities.iter().flatten().flat_map(|ca| ca.verifier.root_hint_subjects());
        let hints: Vec<_> = hints.cloned().collect();
        let algorithms = provider.signature_verification_algorithms;
        let handshake_verifier =
            (!hints.is_empty()).then(|| Arc::new(KeyPossessionVerifier { hints, algorithms }));
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .map_err(|e| Error::Certificate(e.to_string()))?;
        let builder = match handshake_verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let mut server = builder.with_cert_resolver(Arc::new(resolver));
        if options.http2 {
            server.alpn_protocols.push(b"h2".to_vec());
        }
        server.alpn_protocols.push(b"http/1.1".to_vec());
        Ok(Self { server: Arc::new(server), authorities })
    }

    /// Checks the chain that a peer presented.
    pub fn verify_client(&self, presented: Option<&[CertificateDer<'static>]>) -> ClientCert {
        let Some([leaf, intermediates @ ..]) = presented else { return ClientCert::None };
        let results =
            self.authorities.each_ref().map(|ca| Some(ca.as_ref()?.verify(leaf, intermediates)));
        let [by_client_ca, by_proxy_ca] = results.each_ref().map(|r| matches!(r, Some(Ok(_))));
        if !by_client_ca && !by_proxy_ca {
            let reason = results.into_iter().flatten().find_map(Result::err);
            return reason.map_or(ClientCert::None, ClientCert::Rejected);
        }
        match X509Certificate::from_der(leaf) {
            Err(reason) => ClientCert::Rejected(reason.to_string()),
            Ok((_, parsed)) => ClientCert::Verified(VerifiedCert {
                der: leaf.clone(),
                by_client_ca,
                by_proxy_ca,
                not_after_secs: parsed.validity().not_after.timestamp(),
            }),
        }
    }
}

fn provider(options: &TlsOptions) -> Result<CryptoProvider, Error> {
    let mut provider = aws_lc_rs::default_provider();
    if !options.cipher_suites.is_empty() {
        let known = provider.cipher_suites.clone();
        let name_of = |s: &rustls::SupportedCipherSuite| match s.suite().as_str() {
            Some(name) => name.replacen("TLS13_", "TLS_", 1),
            None => String::new(),
        };
        for name in &options.cipher_suites {
            // Go accepts the ChaCha20 names with or without the `_SHA256` suffix.
            if !known.iter().any(|s| same_suite(&name_of(s), name)) {
                return Err(Error::CipherSuite(name.clone()));
            }
        }
        provider.cipher_suites.retain(|s| {
            s.tls13().is_some() || options.cipher_suites.iter().any(|n| same_suite(&name_of(s), n))
        });
    }
    if !options.curves.is_empty() {
        let mut chosen = Vec::new();
        for id in &options.curves {
            let known = aws_lc_rs::ALL_KX_GROUPS.iter().find(|g| u16::from(g.name()) == *id);
            chosen.push(*known.ok_or(Error::Curve(*id))?);
        }
        provider.kx_groups = chosen;
    }
    Ok(provider)
}

fn same_suite(supported: &str, requested: &str) -> bool {
    supported == requested
        || (requested.ends_with("CHACHA20_POLY1305")
            && supported.strip_suffix("_SHA256") == Some(requested))
}

impl Authority {
    fn parse(bundle: &[u8], provider: &Arc<CryptoProvider>) -> Result<Self, Error> {
        let roots = parse_certificates("client CA bundle", bundle)?;
        let mut store = RootCertStore::empty();
        for root in &roots {
            store.add(root.clone()).map_err(|e| Error::Certificate(format!("client CA: {e}")))?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(store.into(), provider.clone())
            .build()
            .map_err(|e| Error::Certificate(format!("client CA: {e}")))?;
        Ok(Self { roots, verifier })
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), String> {
        if let Some(leaf) = V1Certificate::parse(leaf) {
            return leaf.verify_issuer(&self.roots);
        }
        let verified = self.verifier.verify_client_cert(leaf, intermediates, UnixTime::now());
        verified.map(drop).map_err(|error| error.to_string())
    }
}

fn parse_certificates(
    what: &'static str,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, Error> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match all {
        Ok(list) if list.is_empty() => {
            Err(Error::Pem { what, reason: "no certificate found".into() })
        }
        Ok(list) => Ok(list),
        Err(reason) => Err(Error::Pem { what, reason: reason.to_string() }),
    }
}

/// Accepts any certificate whose private key the peer holds. [`Config::verify_client`] verifies the
/// chain later.
#[derive(Debug)]
struct KeyPossessionVerifier {
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientCertVerifier for KeyPossessionVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        _leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match V1Certificate::parse(cert) {
            Some(cert) => cert.verify_tls12_signature(message, signed, &self.algorithms),
            None => rustls::crypto::verify_tls12_signature(message, cert, signed, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match V1Certificate::parse(cert) {
            Some(cert) => cert.verify_tls13_signature(message, signed, &self.algorithms),
            None => rustls::crypto::verify_tls13_signature(message, cert, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Selects the server certificate by SNI.
#[derive(Debug)]
struct SniResolver {
    default: Arc<CertifiedKey>,
    /// Lowercase names in configuration order. The first match wins, and `*` matches exactly one
    /// label.
    by_name: Vec<(String, Arc<CertifiedKey>)>,
}

impl SniResolver {
    fn build(options: &TlsOptions, provider: &Arc<CryptoProvider>) -> Result<Self, Error> {
        let mut by_name = Vec::new();
        for (names, cert_and_key) in &options.sni {
            let key = Arc::new(load_certified_key(cert_and_key, provider)?);
            let names = if names.is_empty() { certificate_names(&key) } else { names.clone() };
            by_name.extend(names.iter().map(|n| (n.to_ascii_lowercase(), key.clone())));
        }
        Ok(Self { default: Arc::new(load_certified_key(&options.default, provider)?), by_name })
    }

    fn find(&self, name: Option<&str>) -> &Arc<CertifiedKey> {
        let Some(name) = name else { return &self.default };
        let parent = name.split_once('.').map(|(_, parent)| parent);
        self.by_name
            .iter()
            .find(|(pattern, _)| match pattern.strip_prefix("*.") {
                Some(rest) => parent == Some(rest),
                None => pattern == name,
            })
            .map_or(&self.default, |(_, key)| key)
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.find(hello.server_name()).clone())
    }
}

fn load_certified_key(
    cert_and_key: &CertAndKey,
    provider: &Arc<CryptoProvider>,
) -> Result<CertifiedKey, Error> {
    let chain = parse_certificates("TLS certificate", &cert_and_key.chain)?;
    // The parser's message can quote the key.
    let key = PrivateKeyDer::from_pem_slice(&cert_and_key.key).map_err(|_| Error::Pem {
        what: "TLS private key",
        reason: "no valid private key found".into(),
    })?;
    CertifiedKey::from_der(chain, key, provider).map_err(|e| Error::Certificate(e.to_string()))
}

/// Returns a certificate's DNS names, or its common name if it has none. kube-apiserver does the
/// same for `--tls-sni-cert-key` without patterns.
fn certificate_names(key: &CertifiedKey) -> Vec<String> {
    use x509_parser::extensions::GeneralName;
    let Some(leaf) = key.cert.first() else { return Vec::new() };
    let Ok((_, parsed)) = X509Certificate::from_der(leaf) else { return Vec::new() };
    let mut names = Vec::new();
    if let Ok(Some(alternative)) = parsed.subject_alternative_name() {
        for name in &alternative.value.general_names {
            if let GeneralName::DNSName(dns) = name {
                names.push((*dns).to_owned());
            }
        }
    }
    if names.is_empty() {
        let common = parsed.subject().iter_common_name().filter_map(|n| n.as_str().ok());
        names.extend(common.map(str::to_owned));
    }
    names
}
