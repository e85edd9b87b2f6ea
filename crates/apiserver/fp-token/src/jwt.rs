//! Signed JSON Web Tokens in compact form (RFC 7515 and 7519).
//!
//! Invariant: only asymmetric algorithms exist here, so a token can neither turn verification off
//! nor make a public key serve as an HMAC secret. Keys and URLs in a token's header are ignored.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use fp_auth::CREDENTIAL_ID;
use fp_auth::login::InvalidCredentials;
use fp_object::{Object, Value};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::key::{Algorithm, PublicKey, SigningKey};

/// The maximum number of keys to try for one token. Anyone can make the server do this work.
const KEYS_TRIED_MAX: usize = 4;

/// A parsed token. Its claims must not be trusted until [`Jwt::find_signer`] has succeeded.
pub struct Jwt {
    issuer: String,
    header: Header,
    /// The claims as JSON. Parsed, they can be forty times as large, and a token may have to wait.
    payload: Vec<u8>,
    /// The encoded header and claims.
    signed: String,
    signature: Vec<u8>,
}

pub struct Claims(pub Object);

#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    alg: String,
    #[serde(default)]
    kid: String,
    /// Extensions that a verifier must understand. We understand none.
    crit: Option<IgnoredAny>,
}

impl Jwt {
    /// Returns `None` if `text` is not a JWT. That includes nested and encrypted tokens.
    pub fn parse(text: &str) -> Option<Self> {
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
        let payload = BASE64.decode(claims).ok()?;
        let claims: Object = serde_json::from_slice(&payload).ok()?;
        let issuer = match claims.get("iss").and_then(Value::as_str) {
            // Google leaves out the scheme, and Kubernetes accepts that.
            Some("accounts.google.com") => "https://accounts.google.com",
            issuer => issuer.unwrap_or_default(),
        };
        let (signature, signed) = (BASE64.decode(signature).ok()?, signed.to_owned());
        Some(Self { issuer: issuer.to_owned(), header, payload, signed, signature })
    }

    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Parses the claims. Do not keep them across an `await`.
    pub fn claims(&self) -> Claims {
        Claims(serde_json::from_slice(&self.payload).expect("`parse` has checked the payload"))
    }

    /// Returns the signature algorithm, if it is one of `allowed`.
    pub fn algorithm(&self, allowed: &[Algorithm]) -> Result<Algorithm, InvalidCredentials> {
        if self.header.crit.is_some() {
            return Err("the token has critical extensions".into());
        }
        let algorithm = Algorithm::parse(&self.header.alg).filter(|found| allowed.contains(found));
        algorithm.ok_or_else(|| format!("the token's algorithm must be one of {allowed:?}").into())
    }

    /// Verifies the signature, and returns the key that made it.
    pub fn find_signer(
        &self,
        algorithm: Algorithm,
        keys: &[Arc<PublicKey>],
    ) -> Option<Arc<PublicKey>> {
        let id = &self.header.kid;
        let candidates =
            keys.iter().filter(|key| (id.is_empty() || key.id == *id) && key.supports(algorithm));
        let verifies =
            |key: &&Arc<PublicKey>| key.verify(algorithm, self.signed.as_bytes(), &self.signature);
        candidates.take(KEYS_TRIED_MAX).find(verifies).cloned()
    }
}

impl Claims {
    /// Returns a claim such as `exp` in Unix seconds.
    pub fn time(&self, claim: &str) -> Result<Option<i64>, InvalidCredentials> {
        match self.0.get(claim) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::Number(secs)) => Ok(secs.as_f64().map(|secs| secs as i64)),
            Some(_) => Err(format!("the claim {claim} must be a number").into()),
        }
    }

    /// Returns a claim that is a string or a list of strings. A missing claim is an empty list.
    pub fn strings(&self, claim: &str) -> Result<Vec<String>, InvalidCredentials> {
        let items = match self.0.get(claim) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(items)) => items.as_slice(),
            Some(one) => std::slice::from_ref(one),
        };
        let texts: Option<_> = items.iter().map(|item| item.as_str().map(str::to_owned)).collect();
        texts.ok_or_else(|| {
            format!("the claim {claim} must be a string or a list of strings").into()
        })
    }

    /// Returns the value of [`CREDENTIAL_ID`], if the token has an id.
    pub fn credential_id(&self) -> Option<(String, Vec<String>)> {
        let id = self.0.get("jti")?.as_str().filter(|id| !id.is_empty())?;
        Some((CREDENTIAL_ID.to_owned(), vec![format!("JTI={id}")]))
    }
}

/// Creates a signed token.
pub fn sign(claims: &Value, key: &SigningKey) -> String {
    let header = json!({"alg": format!("{:?}", key.algorithm()), "kid": key.public().id});
    let signed =
        format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
    format!("{signed}.{}", BASE64.encode(key.sign(signed.as_bytes())))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::hmac;

    use super::*;
    use crate::key::tests::generate;

    fn check(token: &str, keys: &[Arc<PublicKey>]) -> String {
        let Some(jwt) = Jwt::parse(token) else { return "not a JWT".into() };
        match jwt.algorithm(&Algorithm::ALL) {
            Ok(algorithm) if jwt.find_signer(algorithm, keys).is_some() => "valid".into(),
            Ok(_) => "bad signature".into(),
            Err(error) => error.0.split(" [").next().unwrap().to_owned(),
        }
    }

    #[test]
    fn verifies_each_kind_of_key() {
        let keys =
            [Algorithm::RS256, Algorithm::ES256, Algorithm::ES384, Algorithm::ES512].map(generate);
        let public = keys.each_ref().map(|key| key.public().clone());
        for (index, key) in keys.iter().enumerate() {
            let token = sign(&json!({"sub": "a"}), key);
            assert_eq!(check(&token, &public), "valid");
            let published = PublicKey::from_web_key(&key.public().to_web_key()).unwrap();
            assert_eq!(check(&token, &[Arc::new(published)]), "valid");
            assert_eq!(check(&token, &public[index + 1..]), "bad signature");
        }
    }

    #[test]
    fn rejects_forged_tokens() {
        let (key, foreign) = (generate(Algorithm::RS256), generate(Algorithm::RS256));
        let (keys, kid) = ([key.public().clone()], &key.public().id);
        let forge = |header: Value, claims: &str, sign: &dyn Fn(&[u8]) -> Vec<u8>| {
            let signed = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims));
            check(&format!("{signed}.{}", BASE64.encode(sign(signed.as_bytes()))), &keys)
        };
        let (own, other) = (|text: &[u8]| key.sign(text), |text: &[u8]| foreign.sign(text));
        let secret = hmac::Key::new(hmac::HMAC_SHA256, keys[0].to_web_key().to_string().as_bytes());
        let mac = |text: &[u8]| hmac::sign(&secret, text).as_ref().to_vec();
        let wrong_algorithm = "the token's algorithm must be one of";
        let rs256 = || json!({"alg": "RS256"});
        assert_eq!(forge(rs256(), "{}", &own), "valid");
        for alg in ["none", "None", "", "rs256"] {
            assert_eq!(forge(json!({"alg": alg}), "{}", &|_| Vec::new()), wrong_algorithm);
        }
        assert_eq!(forge(json!({"alg": "HS256", "kid": kid}), "{}", &mac), wrong_algorithm);
        assert_eq!(forge(json!({"alg": "PS256", "kid": kid}), "{}", &own), "bad signature");
        assert_eq!(forge(json!({"alg": "RS256", "kid": "other"}), "{}", &own), "bad signature");
        let embedded = json!({"alg": "RS256", "kid": kid, "jwk": foreign.public().to_web_key()});
        assert_eq!(forge(embedded, "{}", &other), "bad signature");
        let critical = json!({"alg": "RS256", "crit": ["b64"]});
        assert_eq!(forge(critical, "{}", &own), "the token has critical extensions");
        assert_eq!(forge(rs256(), &sign(&json!({}), &key), &own), "not a JWT");
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(5000), "]".repeat(5000));
        assert_eq!(forge(rs256(), &deep, &own), "not a JWT");
        assert_eq!(check("a.b.c.d.e", &keys), "not a JWT");
    }
}
