//! Service account issuer discovery. Publishes the public service account keys as OpenID documents
//! for relying parties (`kubernetes/pkg/serviceaccount/openidmetadata.go`).

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fp_object::Value;
use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

/// kcp's default issuer (`pkg/server/options/options.go`).
pub const ISSUER: &str = "https://kcp.default.svc";

/// A public key in DER `SubjectPublicKeyInfo` form that can be represented as a JSON Web Key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceAccountKey(Vec<u8>);

/// Extracts the public keys from a PEM file, skipping blocks that contain none.
pub fn parse_keys(pem: &[u8]) -> Vec<ServiceAccountKey> {
    Pem::iter_from_buffer(pem)
        .filter_map(Result::ok)
        .filter_map(|block| parse_key(&block))
        .collect()
}

fn parse_key(block: &Pem) -> Option<ServiceAccountKey> {
    let der = block.contents.as_slice();
    let public = match block.label.as_str() {
        "EC PRIVATE KEY" | "RSA PRIVATE KEY" | "PRIVATE KEY" => {
            let private = PrivateKeyDer::try_from(der).ok()?;
            KeyPair::try_from(&private).ok()?.subject_public_key_info()
        }
        "PUBLIC KEY" | "RSA PUBLIC KEY" => der.to_vec(),
        "CERTIFICATE" => {
            let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
            certificate.public_key().raw.to_vec()
        }
        _ => return None,
    };
    let key = ServiceAccountKey(public);
    key.web_key().is_some().then_some(key)
}

impl ServiceAccountKey {
    /// Encodes the key like `golang.org/go-jose`. `kid` is the hash that Kubernetes uses as the key
    /// ID.
    fn web_key(&self) -> Option<Value> {
        let (_, info) = SubjectPublicKeyInfo::from_der(&self.0).ok()?;
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let kid = text(digest(&SHA256, &self.0).as_ref());
        match info.parsed().ok()? {
            PublicKey::RSA(rsa) => Some(json!({
                "use": "sig", "kty": "RSA", "kid": kid, "alg": "RS256",
                "n": text(unsigned(rsa.modulus)), "e": text(unsigned(rsa.exponent)),
            })),
            PublicKey::EC(point) => {
                // An uncompressed point: 4, then both coordinates at full length.
                let (4, coordinates) = point.data().split_first()? else { return None };
                let (curve, alg) = match coordinates.len() {
                    64 => ("P-256", "ES256"),
                    96 => ("P-384", "ES384"),
                    132 => ("P-521", "ES512"),
                    _ => return None,
                };
                let (x, y) = coordinates.split_at(coordinates.len() / 2);
                Some(json!({
                    "use": "sig", "kty": "EC", "kid": kid, "crv": curve, "alg": alg,
                    "x": text(x), "y": text(y),
                }))
            }
            _ => None,
        }
    }
}

/// Strips the leading zero bytes that keep a DER integer positive.
fn unsigned(integer: &[u8]) -> &[u8] {
    let zeros = integer.iter().take_while(|b| **b == 0).count();
    &integer[zeros..]
}

/// Builds the discovery documents. Returns `None` if there are no keys.
pub fn documents(keys: &[ServiceAccountKey], external_address: &str) -> Option<fp_http::OpenId> {
    let mut web_keys: Vec<Value> = Vec::new();
    for key in keys.iter().filter_map(ServiceAccountKey::web_key) {
        if !web_keys.contains(&key) {
            web_keys.push(key);
        }
    }
    let mut algorithms: Vec<Value> = web_keys.iter().map(|k| k["alg"].clone()).collect();
    algorithms.sort_by_key(Value::to_string);
    algorithms.dedup();
    (!web_keys.is_empty()).then(|| fp_http::OpenId {
        configuration: json!({
            "issuer": ISSUER,
            "jwks_uri": format!("https://{external_address}/openid/v1/jwks"),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": algorithms,
        }),
        keys: json!({"keys": web_keys}),
    })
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
    fn publishes_public_key() {
        let documents = documents(&parse_keys(PUBLIC.as_bytes()), "kcp.example.com:6443").unwrap();
        expect_test::expect![[r#"
            {
              "id_token_signing_alg_values_supported": [
                "ES256"
              ],
              "issuer": "https://kcp.default.svc",
              "jwks_uri": "https://kcp.example.com:6443/openid/v1/jwks",
              "response_types_supported": [
                "id_token"
              ],
              "subject_types_supported": [
                "public"
              ]
            }
            {
              "keys": [
                {
                  "alg": "ES256",
                  "crv": "P-256",
                  "kid": "UblEzfpUTUwyc6pr81BiWn3VO7tqcXIydPU4sZogd2A",
                  "kty": "EC",
                  "use": "sig",
                  "x": "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
                  "y": "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"
                }
              ]
            }"#]]
        .assert_eq(&format!("{:#}\n{:#}", documents.configuration, documents.keys));
    }

    #[test]
    fn private_and_public_pem_yield_same_key() {
        let pair = KeyPair::generate().unwrap();
        let both = format!("{}{}", pair.serialize_pem(), pair.public_key_pem());
        let found = parse_keys(both.as_bytes());
        assert_eq!(found.len(), 2);
        assert_eq!(found[0], found[1]);
        let key_set = documents(&found, "localhost").unwrap().keys;
        assert_eq!(key_set["keys"].as_array().map(Vec::len), Some(1));
        assert!(documents(&parse_keys(b"not a key"), "localhost").is_none());
    }
}
