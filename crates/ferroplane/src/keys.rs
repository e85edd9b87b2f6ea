//! Key files: the serving certificate and key, and the service account key.

mod serving;

use std::path::{Path, PathBuf};

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::issuer::{self, ServiceAccountKey};
use crate::root_dir::{self, read_if_exists, write_atomically};

pub use serving::load_or_create_serving_cert;

const PEM_LINE_LEN: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{path} exists but {other} is missing; restore it or remove both")]
    MissingKeyFile { path: PathBuf, other: PathBuf },
    #[error("{path} contains no private or public key in PEM format (RSA or ECDSA)")]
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

/// Loads and validates the service account keys in `paths`. If there are none, uses `sa.key` in the
/// root directory, generating an ECDSA P-256 key if necessary. Tokens are not implemented yet.
pub fn service_account_keys(
    root: Option<&Path>,
    paths: &[PathBuf],
) -> Result<Vec<ServiceAccountKey>, Error> {
    if paths.is_empty()
        && let Some(root) = root
    {
        let path = root.join("sa.key");
        let read =
            read_if_exists(&path).map_err(|source| Error::Read { path: path.clone(), source })?;
        let content = match read {
            Some(content) => content,
            None => {
                let generated = generate_key()?.into_bytes();
                write_atomically(&path, &generated, 0o600)?;
                generated
            }
        };
        return parse_key_file(&path, &content);
    }
    let mut keys = Vec::new();
    for path in paths {
        let content =
            std::fs::read(path).map_err(|source| Error::Read { path: path.clone(), source })?;
        keys.extend(parse_key_file(path, &content)?);
    }
    Ok(keys)
}

fn parse_key_file(path: &Path, content: &[u8]) -> Result<Vec<ServiceAccountKey>, Error> {
    let keys = issuer::parse_keys(content);
    if keys.is_empty() { Err(Error::NoKey { path: path.to_owned() }) } else { Ok(keys) }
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
    fn service_account_keys_are_checked() {
        let dir = tempfile::tempdir().unwrap();
        service_account_keys(Some(dir.path()), &[]).unwrap();
        let generated = std::fs::read(dir.path().join("sa.key")).unwrap();
        assert!(generated.starts_with(b"-----BEGIN EC PRIVATE KEY-----\nM"));
        service_account_keys(Some(dir.path()), &[]).unwrap();
        assert_eq!(std::fs::read(dir.path().join("sa.key")).unwrap(), generated);
        std::fs::write(dir.path().join("sa.key"), "not a key").unwrap();
        assert!(matches!(service_account_keys(Some(dir.path()), &[]), Err(Error::NoKey { .. })));
    }
}
