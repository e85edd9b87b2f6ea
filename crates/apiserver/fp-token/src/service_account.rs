//! Service account tokens. [`TokenIssuer`] signs them, and [`ServiceAccounts`] verifies them.
//!
//! A *bound* token comes from a TokenRequest and expires. A *legacy* token is stored in a Secret,
//! and is valid for as long as that Secret holds it. Both have the same claims as in kcp, so either
//! server accepts the other's tokens (`pkg/serviceaccount` in kcp's fork of Kubernetes).

mod claims;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use fp_object::Value;
use serde_json::json;

pub use self::claims::{Account, BoundToken, ObjectId};
pub use self::verify::{Objects, ServiceAccounts};
use crate::jwt;
use crate::key::{PublicKey, SigningKey};

/// The type of a Secret that holds a legacy token, and the key of the token in its data.
pub const SECRET_TYPE: &str = "kubernetes.io/service-account-token";
pub const SECRET_KEY: &str = "token";
/// The annotations of such a Secret that name its service account.
pub const NAME_ANNOTATION: &str = "kubernetes.io/service-account.name";
pub const UID_ANNOTATION: &str = "kubernetes.io/service-account.uid";

#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The accepted values of `iss`. New tokens get the first one.
    pub issuers: Vec<String>,
    pub expiration_max: Option<Duration>,
}

#[derive(Default)]
pub struct Keys {
    pub signing: Option<SigningKey>,
    /// Includes the public part of `signing`.
    pub verifying: Vec<Arc<PublicKey>>,
}

/// Holds the service account keys, which can be replaced while the server runs.
#[derive(Default)]
pub struct TokenIssuer {
    pub config: Config,
    keys: ArcSwap<Keys>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "this server has no key for signing tokens; start it with --service-account-signing-key-file"
)]
pub struct NoSigningKey;

impl TokenIssuer {
    pub fn new(config: Config) -> Self {
        Self { config, keys: ArcSwap::default() }
    }

    pub fn replace_keys(&self, keys: Keys) {
        self.keys.store(Arc::new(keys));
    }

    pub fn has_keys(&self) -> bool {
        !self.keys.load().verifying.is_empty()
    }

    pub fn bound_token(&self, token: &BoundToken<'_>) -> Result<String, NoSigningKey> {
        self.sign(&claims::bound(self.name(), token))
    }

    pub fn legacy_token(&self, account: &Account, secret: &str) -> Result<String, NoSigningKey> {
        self.sign(&claims::legacy(account, secret))
    }

    /// Returns the document at `/openid/v1/jwks`.
    pub fn key_set(&self) -> Value {
        let keys = self.keys.load();
        json!({"keys": keys.verifying.iter().map(|key| key.to_web_key()).collect::<Vec<_>>()})
    }

    /// Returns the document at `/.well-known/openid-configuration`.
    pub fn discovery(&self, key_set_url: &str) -> Value {
        let keys = self.keys.load();
        let algorithms = keys.verifying.iter().map(|key| format!("{:?}", key.default_algorithm()));
        json!({
            "issuer": self.name(),
            "jwks_uri": key_set_url,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": std::collections::BTreeSet::from_iter(algorithms),
        })
    }

    fn name(&self) -> &str {
        self.config.issuers.first().map_or("", String::as_str)
    }

    fn sign(&self, claims: &Value) -> Result<String, NoSigningKey> {
        Ok(jwt::sign(claims, self.keys.load().signing.as_ref().ok_or(NoSigningKey)?))
    }
}
