//! Builds TLS client configurations that trust either a CA bundle or the system roots.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::tls::CertAndKey;

/// Builds a configuration that trusts the PEM-encoded `ca_bundle`, or the system roots if it is
/// empty.
pub fn client_config(
    ca_bundle: &[u8],
    identity: Option<&CertAndKey>,
) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?;
    let config = if ca_bundle.is_empty() {
        config.with_root_certificates(system_roots())
    } else {
        let (roots, trusted) = parse_bundle(ca_bundle)?;
        let chain_verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let chain_verifier = chain_verifier.build().map_err(|e| e.to_string())?;
        let verifier = Arc::new(BundleVerifier { trusted, chain_verifier });
        config.dangerous().with_custom_certificate_verifier(verifier)
    };
    let mut config = match identity {
        None => config.with_no_client_auth(),
        Some(pair) => {
            let chain: Result<_, _> = CertificateDer::pem_slice_iter(&pair.chain).collect();
            let chain = chain.map_err(|e| format!("client certificate: {e}"))?;
            // The parser's message can quote the key.
            let key = PrivateKeyDer::from_pem_slice(&pair.key)
                .map_err(|_| "client key: no valid private key found")?;
            config.with_client_auth_cert(chain, key).map_err(|e| e.to_string())?
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// A verifier that also accepts a server certificate that appears in the CA bundle itself.
///
/// Go treats this as a chain of length one, and webhooks with self-signed certificates rely on it.
/// webpki alone would reject a server certificate that is also a CA.
#[derive(Debug)]
struct BundleVerifier {
    trusted: Vec<CertificateDer<'static>>,
    chain_verifier: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for BundleVerifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.trusted.iter().any(|trusted| trusted.as_ref() == server.as_ref()) {
            return self.chain_verifier.verify_server_cert(server, intermediates, name, ocsp, now);
        }
        verify_server_name(&ParsedCertificate::try_from(server)?, name)?;
        let (_, parsed) = X509Certificate::from_der(server)
            .map_err(|_| rustls::Error::InvalidCertificate(CertificateError::BadEncoding))?;
        let secs = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let validity = parsed.validity();
        if secs < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if secs > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain_verifier.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain_verifier.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain_verifier.supported_verify_schemes()
    }
}

type ParsedBundle = (RootCertStore, Vec<CertificateDer<'static>>);

/// Parses a PEM bundle into a root store and the raw certificates.
fn parse_bundle(pem: &[u8]) -> Result<ParsedBundle, String> {
    let mut roots = RootCertStore::empty();
    let mut trusted = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|e| e.to_string())?;
        // A certificate that is not a valid CA may still be the server's own certificate.
        let _ = roots.add(certificate.clone());
        trusted.push(certificate);
    }
    if roots.is_empty() {
        return Err("no valid certificate authority data seen".to_owned());
    }
    Ok((roots, trusted))
}

/// Returns the system roots. They are loaded once, so changing them requires a restart. On a
/// system without any, such as the container image, it returns Mozilla's.
fn system_roots() -> Arc<RootCertStore> {
    static SYSTEM: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let read = || {
        let pem = fp_base::SYSTEM_CA_FILES.iter().find_map(|file| std::fs::read(file).ok());
        Arc::new(match pem {
            Some(pem) => parse_bundle(&pem).map_or(RootCertStore::empty(), |(roots, _)| roots),
            None => RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() },
        })
    };
    SYSTEM.get_or_init(read).clone()
}
