//! Verifies X.509 version 1 client certificates, which Go accepts and rustls does not.
//!
//! `openssl x509 -req` creates them unless it is given extensions. They have no key usage and no
//! alternative names, so only the signature and the dates matter. We do not build chains for them.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, DigitallySignedStruct};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

pub struct V1Certificate<'a>(X509Certificate<'a>);

impl<'a> V1Certificate<'a> {
    /// Returns `None` for any other certificate.
    pub fn parse(der: &'a CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let is_v1 = certificate.version == X509Version::V1 && certificate.extensions().is_empty();
        is_v1.then_some(Self(certificate))
    }

    /// Checks that a TLS 1.3 peer holds the certificate's private key.
    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = self.0.public_key().raw.into();
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
    }

    /// The same for TLS 1.2, for which rustls has no such function.
    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = &self.0.public_key().subject_public_key.data;
        let schemes = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut candidates = schemes.flat_map(|(_, candidates)| candidates.iter());
        if candidates.any(|one| one.verify_signature(key, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    pub fn verify_issuer(&self, roots: &[CertificateDer<'_>]) -> Result<(), String> {
        let is_issuer = |root: &CertificateDer<'_>| {
            X509Certificate::from_der(root).is_ok_and(|(_, root)| {
                root.subject().as_raw() == self.0.issuer().as_raw()
                    && self.0.verify_signature(Some(root.public_key())).is_ok()
            })
        };
        let algorithm = &self.0.signature_algorithm.algorithm;
        if !self.0.validity().is_valid() {
            Err("the certificate has expired or is not valid yet".into())
        } else if [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm) {
            Err("the certificate is signed with SHA-1".into())
        } else if !roots.iter().any(is_issuer) {
            Err("a version 1 certificate must be signed by a certificate in the CA file".into())
        } else {
            Ok(())
        }
    }
}
