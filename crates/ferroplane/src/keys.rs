//! Key files: the serving certificate and key, and the service account key.

mod serving;

use std::path::{Path, PathBuf};

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::root_dir::{self, write_atomically};

pub use serving::load_or_create_serving_cert;

const PEM_LINE_LEN: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{path} exists but {other} is missing; restore it or remove both")]
    MissingKeyFile { path: PathBuf, other: PathBuf },
    #[error("{path} contains no private key in PEM format")]
    NoKey { path: PathBuf },
    #[error("cannot create a certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("cannot generate a key: the random source failed")]
    Generate(#[source] aws_lc_rs::error::Unspecified),
    #[error(transparent)]
    Write(#[from] root_dir::Error),
}

/// A serving certificate and key in PEM format. `certificate` ends with the CA that signed it.
pub struct ServingCert {
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

/// Reads a certificate and its key from files.
pub fn read_cert_and_key(certificate: &Path, key: &Path) -> Result<ServingCert, Error> {
    let read = |path: &Path| {
        std::fs::read(path).map_err(|source| Error::Read { path: path.to_owned(), source })
    };
    Ok(ServingCert { certificate: read(certificate)?, key: read(key)? })
}

/// Returns the path of `sa.key` in the root directory, and generates the key if it is missing.
pub fn ensure_service_account_key(root: &Path) -> Result<PathBuf, Error> {
    let path = root.join("sa.key");
    if !path.try_exists().map_err(|source| Error::Read { path: path.clone(), source })? {
        write_atomically(&path, generate_key()?.as_bytes(), 0o600)?;
    }
    Ok(path)
}

/// Generates an ECDSA key in RFC 5915 format. Go kcp would not start with a PKCS #8 file, because
/// Kubernetes' `keyutil` only extracts the public key from one if it is RSA.
fn generate_key() -> Result<String, Error> {
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).map_err(Error::Generate)?;
    let der: EcPrivateKeyRfc5915Der = pair.private_key().as_der().map_err(Error::Generate)?;
    let text = STANDARD.encode(der.as_ref());
    let mut pem = "-----BEGIN EC PRIVATE KEY-----\n".to_owned();
    for line in text.as_bytes().chunks(PEM_LINE_LEN) {
        pem.push_str(std::str::from_utf8(line).expect("base64 is ASCII"));
        pem.push('\n');
    }
    pem.push_str("-----END EC PRIVATE KEY-----\n");
    Ok(pem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_account_key_is_generated_once() {
        let dir = tempfile::tempdir().unwrap();
        ensure_service_account_key(dir.path()).unwrap();
        let generated = std::fs::read(dir.path().join("sa.key")).unwrap();
        assert!(generated.starts_with(b"-----BEGIN EC PRIVATE KEY-----\nM"));
        ensure_service_account_key(dir.path()).unwrap();
        assert_eq!(std::fs::read(dir.path().join("sa.key")).unwrap(), generated);
    }
}
