//! RSA and ECDSA keys for tokens, and their form as JSON Web Keys (RFC 7517).
//!
//! We use aws-lc directly, because the `jsonwebtoken` crate lacks ES512, which Kubernetes supports.

pub mod pem;

use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self as sig, EcdsaKeyPair, RsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use fp_object::Value;
use serde_json::json;

/// The maximum length of a key's id and of each of its numbers. It fits an RSA key of 8,192 bits.
const FIELD_BYTES_MAX: usize = 1024;

/// The signature algorithms that Kubernetes accepts, by their names in a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    RS256,
    RS384,
    RS512,
    PS256,
    PS384,
    PS512,
    ES256,
    ES384,
    ES512,
}

#[derive(Debug, PartialEq, Eq)]
pub struct PublicKey {
    /// The `kid` by which tokens refer to the key.
    pub id: String,
    numbers: Numbers,
}

#[derive(Debug, PartialEq, Eq)]
enum Numbers {
    /// Both are big-endian, without leading zeros.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// An uncompressed point: the byte 4, then both coordinates at full length.
    Ec { curve: &'static Curve, point: Vec<u8> },
}

#[derive(Debug, PartialEq, Eq)]
struct Curve {
    name: &'static str,
    algorithm: Algorithm,
    coordinate_bytes: usize,
}

const CURVES: &[Curve] = &[
    Curve { name: "P-256", algorithm: Algorithm::ES256, coordinate_bytes: 32 },
    Curve { name: "P-384", algorithm: Algorithm::ES384, coordinate_bytes: 48 },
    Curve { name: "P-521", algorithm: Algorithm::ES512, coordinate_bytes: 66 },
];

pub struct SigningKey {
    private: PrivateKey,
    public: Arc<PublicKey>,
}

enum PrivateKey {
    Rsa(RsaKeyPair),
    Ec(EcdsaKeyPair),
}

impl Algorithm {
    pub const ALL: [Self; 9] = {
        use Algorithm::*;
        [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512]
    };

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|algorithm| format!("{algorithm:?}") == name)
    }

    fn rsa_parameters(self) -> Option<&'static sig::RsaParameters> {
        Some(match self {
            Self::RS256 => &sig::RSA_PKCS1_2048_8192_SHA256,
            Self::RS384 => &sig::RSA_PKCS1_2048_8192_SHA384,
            Self::RS512 => &sig::RSA_PKCS1_2048_8192_SHA512,
            Self::PS256 => &sig::RSA_PSS_2048_8192_SHA256,
            Self::PS384 => &sig::RSA_PSS_2048_8192_SHA384,
            Self::PS512 => &sig::RSA_PSS_2048_8192_SHA512,
            Self::ES256 | Self::ES384 | Self::ES512 => return None,
        })
    }

    fn ecdsa_parameters(self) -> Option<&'static sig::EcdsaVerificationAlgorithm> {
        match self {
            Self::ES256 => Some(&sig::ECDSA_P256_SHA256_FIXED),
            Self::ES384 => Some(&sig::ECDSA_P384_SHA384_FIXED),
            Self::ES512 => Some(&sig::ECDSA_P521_SHA512_FIXED),
            _ => None,
        }
    }
}

impl Numbers {
    fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        let unsigned = |bytes: &[u8]| bytes.iter().copied().skip_while(|byte| *byte == 0).collect();
        Self::Rsa { modulus: unsigned(modulus), exponent: unsigned(exponent) }
    }

    fn ec(point: Vec<u8>) -> Option<Self> {
        let curve = CURVES.iter().find(|curve| point.len() == 1 + 2 * curve.coordinate_bytes)?;
        Some(Self::Ec { curve, point })
    }
}

impl PublicKey {
    /// Reads a JSON Web Key. Returns `None` if it is not a signature key of a supported type.
    pub fn from_web_key(key: &Value) -> Option<Self> {
        let number = |field: &str| {
            let bytes = BASE64.decode(key[field].as_str()?.trim_end_matches('=')).ok();
            bytes.filter(|bytes| bytes.len() <= FIELD_BYTES_MAX + 1)
        };
        let id = key["kid"].as_str().unwrap_or_default();
        if key["use"] == "enc" || id.len() > FIELD_BYTES_MAX {
            return None;
        }
        let numbers = match key["kty"].as_str()? {
            "RSA" => Numbers::rsa(&number("n")?, &number("e")?),
            "EC" => Numbers::ec([vec![4], number("x")?, number("y")?].concat())?,
            _ => return None,
        };
        Some(Self { id: id.to_owned(), numbers })
    }

    pub fn to_web_key(&self) -> Value {
        let mut key = match &self.numbers {
            Numbers::Rsa { modulus, exponent } => {
                json!({"kty": "RSA", "n": BASE64.encode(modulus), "e": BASE64.encode(exponent)})
            }
            Numbers::Ec { curve, point } => {
                let (x, y) = point[1..].split_at(curve.coordinate_bytes);
                json!({"kty": "EC", "crv": curve.name, "x": BASE64.encode(x), "y": BASE64.encode(y)})
            }
        };
        key["use"] = "sig".into();
        key["kid"] = self.id.as_str().into();
        key["alg"] = format!("{:?}", self.default_algorithm()).into();
        key
    }

    /// Returns the algorithm that Kubernetes signs with for this kind of key.
    pub fn default_algorithm(&self) -> Algorithm {
        match &self.numbers {
            Numbers::Rsa { .. } => Algorithm::RS256,
            Numbers::Ec { curve, .. } => curve.algorithm,
        }
    }

    pub fn supports(&self, algorithm: Algorithm) -> bool {
        match &self.numbers {
            Numbers::Rsa { .. } => algorithm.rsa_parameters().is_some(),
            Numbers::Ec { curve, .. } => curve.algorithm == algorithm,
        }
    }

    pub fn verify(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match &self.numbers {
            Numbers::Rsa { modulus, exponent } => {
                algorithm.rsa_parameters().is_some_and(|parameters| {
                    let key = sig::RsaPublicKeyComponents { n: modulus, e: exponent };
                    key.verify(parameters, message, signature).is_ok()
                })
            }
            Numbers::Ec { point, .. } => algorithm.ecdsa_parameters().is_some_and(|parameters| {
                sig::UnparsedPublicKey::new(parameters, point).verify(message, signature).is_ok()
            }),
        }
    }
}

impl SigningKey {
    pub fn public(&self) -> &Arc<PublicKey> {
        &self.public
    }

    pub fn algorithm(&self) -> Algorithm {
        self.public.default_algorithm()
    }

    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        let signature = match &self.private {
            PrivateKey::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&sig::RSA_PKCS1_SHA256, &random, message, &mut signature)
                    .map(|()| signature)
            }
            PrivateKey::Ec(key) => key.sign(&random, message).map(|made| made.as_ref().to_vec()),
        };
        signature.expect("the key was validated when it was loaded")
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use aws_lc_rs::encoding::AsDer;

    use super::*;

    pub fn generate(algorithm: Algorithm) -> SigningKey {
        let ecdsa =
            |curve| EcdsaKeyPair::generate(curve).unwrap().to_pkcs8v1().unwrap().as_ref().to_vec();
        let der = match algorithm {
            Algorithm::ES256 => ecdsa(&sig::ECDSA_P256_SHA256_FIXED_SIGNING),
            Algorithm::ES384 => ecdsa(&sig::ECDSA_P384_SHA384_FIXED_SIGNING),
            Algorithm::ES512 => ecdsa(&sig::ECDSA_P521_SHA512_FIXED_SIGNING),
            _ => {
                let key = RsaKeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
                key.as_der().unwrap().as_ref().to_vec()
            }
        };
        SigningKey::from_der(&der).unwrap()
    }
}
