//! Reads keys from PEM files, like client-go's `util/keyutil`.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{self as sig, EcdsaKeyPair, KeyPair, RsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey as ParsedKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::{Numbers, PrivateKey, PublicKey, SigningKey};

const RSA_BITS_MIN: usize = 2048;

/// The keys in a file.
#[derive(Default)]
pub struct KeyFile {
    /// The first private key.
    pub signing: Option<SigningKey>,
    /// The public part of every key.
    pub public: Vec<Arc<PublicKey>>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("it contains no private or public key in PEM format (RSA or ECDSA)")]
    NoKey,
    #[error("it contains an incomplete PEM block")]
    Incomplete,
    #[error("its {0} is neither an ECDSA key nor an RSA key of at least {RSA_BITS_MIN} bits")]
    Unsupported(String),
}

impl KeyFile {
    pub fn parse(pem: &[u8]) -> Result<Self, Error> {
        let mut file = Self::default();
        for block in Pem::iter_from_buffer(pem) {
            let Pem { label, contents } = block.map_err(|_| Error::Incomplete)?;
            let public = match label.as_str() {
                "EC PRIVATE KEY" | "RSA PRIVATE KEY" | "PRIVATE KEY" => {
                    SigningKey::from_der(&contents).map(|key| {
                        let public = key.public.clone();
                        file.signing.get_or_insert(key);
                        public
                    })
                }
                "PUBLIC KEY" | "RSA PUBLIC KEY" => PublicKey::from_der(&contents),
                "CERTIFICATE" => x509_parser::parse_x509_certificate(&contents)
                    .ok()
                    .and_then(|(_, certificate)| PublicKey::from_der(certificate.public_key().raw)),
                _ => continue,
            };
            file.public.push(public.ok_or(Error::Unsupported(label))?);
        }
        if file.public.is_empty() { Err(Error::NoKey) } else { Ok(file) }
    }
}

impl PublicKey {
    /// Reads a `SubjectPublicKeyInfo`. As in Kubernetes, its hash is the key's id.
    fn from_der(der: &[u8]) -> Option<Arc<Self>> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        let numbers = match info.parsed().ok()? {
            ParsedKey::RSA(key) if 8 * key.modulus.len() >= RSA_BITS_MIN => {
                Numbers::rsa(key.modulus, key.exponent)
            }
            ParsedKey::EC(point) => Numbers::ec(point.data().to_vec())?,
            _ => return None,
        };
        Some(Arc::new(Self { id: URL_SAFE_NO_PAD.encode(digest(&SHA256, der)), numbers }))
    }
}

impl SigningKey {
    /// Reads a private key in PKCS #1, PKCS #8 or SEC 1 format.
    pub(super) fn from_der(der: &[u8]) -> Option<Self> {
        if let Ok(key) = RsaKeyPair::from_der(der).or_else(|_| RsaKeyPair::from_pkcs8(der)) {
            let public = PublicKey::from_der(key.public_key().as_der().ok()?.as_ref())?;
            return Some(Self { private: PrivateKey::Rsa(key), public });
        }
        let curves = [
            &sig::ECDSA_P256_SHA256_FIXED_SIGNING,
            &sig::ECDSA_P384_SHA384_FIXED_SIGNING,
            &sig::ECDSA_P521_SHA512_FIXED_SIGNING,
        ];
        let key =
            curves.iter().find_map(|curve| EcdsaKeyPair::from_private_key_der(curve, der).ok())?;
        let public = PublicKey::from_der(key.public_key().as_der().ok()?.as_ref())?;
        Some(Self { private: PrivateKey::Ec(key), public })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of RFC 7517, appendix A.1 (EC), as SubjectPublicKeyInfo.
    const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\n\
        MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEMKBCTNIcKUSDii11ySs3526iDZ8A\n\
        iTo7Tu6KPAqv7D7gS2XpJFbZiItSs3m9+9Ue6GnvHw/GW2ZZaVtszggXIw==\n\
        -----END PUBLIC KEY-----\n";

    #[test]
    fn reads_a_public_key() {
        let file = KeyFile::parse(PUBLIC.as_bytes()).unwrap();
        assert!(file.signing.is_none());
        let want = serde_json::json!({
            "alg": "ES256", "crv": "P-256", "kty": "EC", "use": "sig",
            "kid": "UblEzfpUTUwyc6pr81BiWn3VO7tqcXIydPU4sZogd2A",
            "x": "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
            "y": "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM",
        });
        assert_eq!(file.public[0].to_web_key(), want);
    }

    /// A file that is still being written must not make the server drop a key.
    #[test]
    fn rejects_damaged_files() {
        let error = |text: &str| KeyFile::parse(text.as_bytes()).err();
        assert_eq!(error("not a key"), Some(Error::NoKey));
        assert_eq!(error(&format!("{PUBLIC}{}", &PUBLIC[..60])), Some(Error::Incomplete));
        let garbage = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
        assert_eq!(
            error(&format!("{PUBLIC}{garbage}")),
            Some(Error::Unsupported("PRIVATE KEY".into()))
        );
    }
}
