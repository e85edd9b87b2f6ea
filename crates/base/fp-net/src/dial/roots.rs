//! Whom a call trusts: the authorities of a bundle, or the machine's.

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

use crate::tls::PemPair;

/// The TLS of calls that trust `ca_bundle` (PEM), or the machine's authorities when it is empty.
pub fn client_config(ca_bundle: &[u8], identity: Option<&PemPair>) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?;
    let config = if ca_bundle.is_empty() {
        config.with_root_certificates(system())
    } else {
        let (roots, named) = store(ca_bundle)?;
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let chains = chains.build().map_err(|e| e.to_string())?;
        let verifier = Arc::new(Named { named, chains });
        config.dangerous().with_custom_certificate_verifier(verifier)
    };
    let mut config = match identity {
        None => config.with_no_client_auth(),
        Some(pair) => {
            let chain: Result<_, _> = CertificateDer::pem_slice_iter(&pair.chain).collect();
            let chain = chain.map_err(|e| format!("client certificate: {e}"))?;
            let key =
                PrivateKeyDer::from_pem_slice(&pair.key).map_err(|e| format!("client key: {e}"))?;
            config.with_client_auth_cert(chain, key).map_err(|e| e.to_string())?
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// Certificates that a user has named: one of them may be the server's own. Go takes that for a
/// chain of one, and webhooks that sign their certificate themselves rely on it; webpki would
/// refuse a server that is an authority too.
#[derive(Debug)]
struct Named {
    named: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for Named {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.named.iter().any(|named| named.as_ref() == server.as_ref()) {
            return self.chains.verify_server_cert(server, intermediates, name, ocsp, now);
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
        self.chains.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

type Authorities = (RootCertStore, Vec<CertificateDer<'static>>);

/// The certificates of a bundle, as authorities and as they are.
fn store(pem: &[u8]) -> Result<Authorities, String> {
    let mut roots = RootCertStore::empty();
    let mut named = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|e| e.to_string())?;
        // What cannot be an authority may still be the server itself.
        let _ = roots.add(certificate.clone());
        named.push(certificate);
    }
    if roots.is_empty() {
        return Err("no valid certificate authority data seen".to_owned());
    }
    Ok((roots, named))
}

/// Read once: a machine that changes its authorities restarts its servers.
fn system() -> Arc<RootCertStore> {
    static SYSTEM: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let read = || {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Arc::new(roots)
    };
    SYSTEM.get_or_init(read).clone()
}
