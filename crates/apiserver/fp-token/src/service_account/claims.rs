//! Writes and reads the claims of service account tokens.

use fp_auth::User;
use fp_auth::effective::{self, SERVICE_ACCOUNT};
use fp_auth::login::{InvalidCredentials, TokenHash};
use fp_base::ClusterName;
use fp_informer::ObjectKey;
use fp_object::{Value, uid};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::jwt::Claims;

pub const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";
/// The allowed clock skew between the server that issued a token and this one.
const CLOCK_SKEW_SECS: i64 = 60;
const MALFORMED: &str = "the service account token lacks a required claim";

/// A ServiceAccount. The UID distinguishes it from earlier ones with the same name.
#[derive(Clone, Debug)]
pub struct Account {
    pub key: ObjectKey,
    pub uid: String,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ObjectId {
    pub name: String,
    pub uid: String,
}

/// The objects that must exist for a token to be valid.
pub struct Subject {
    pub account: Account,
    pub secret: Option<(ObjectKey, SecretProof)>,
}

pub enum SecretProof {
    /// The UID of the Secret that a token is bound to.
    Uid(String),
    /// The hash of a legacy token, which its Secret must still hold.
    Token(TokenHash),
}

/// The claim `kubernetes.io` of a bound token.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct PrivateClaims {
    cluster_name: String,
    namespace: String,
    serviceaccount: ObjectId,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<ObjectId>,
    #[serde(skip_serializing)]
    pod: Option<ObjectId>,
    #[serde(skip_serializing)]
    node: Option<ObjectId>,
}

/// The contents of a bound token.
pub struct BoundToken<'a> {
    pub account: &'a Account,
    /// The token is revoked when this Secret is deleted.
    pub secret: Option<ObjectId>,
    pub audiences: &'a [String],
    pub issued_secs: i64,
    pub expires_secs: i64,
}

impl Account {
    pub fn user(&self) -> User {
        let groups = effective::service_account_groups(&self.key.namespace);
        let mut user =
            User { name: self.user_name(), uid: self.uid.clone(), groups, ..User::default() };
        effective::confine(&mut user, &self.key.cluster);
        user.authenticated()
    }

    fn user_name(&self) -> String {
        format!("{SERVICE_ACCOUNT}{}:{}", self.key.namespace, self.key.name)
    }
}

pub fn bound(issuer: &str, token: &BoundToken<'_>) -> Value {
    let Account { key, uid } = token.account;
    let private = PrivateClaims {
        cluster_name: key.cluster.to_string(),
        namespace: key.namespace.to_string(),
        serviceaccount: ObjectId { name: key.name.to_string(), uid: uid.clone() },
        secret: token.secret.clone(),
        pod: None,
        node: None,
    };
    json!({
        "iss": issuer, "sub": token.account.user_name(), "aud": token.audiences, "jti": uid::new(),
        "iat": token.issued_secs, "nbf": token.issued_secs, "exp": token.expires_secs,
        "kubernetes.io": private,
    })
}

pub fn legacy(account: &Account, secret: &str) -> Value {
    json!({
        "iss": LEGACY_ISSUER,
        "sub": account.user_name(),
        "kubernetes.io/serviceaccount/clusterName": account.key.cluster.as_str(),
        "kubernetes.io/serviceaccount/namespace": &*account.key.namespace,
        "kubernetes.io/serviceaccount/secret.name": secret,
        "kubernetes.io/serviceaccount/service-account.name": &*account.key.name,
        "kubernetes.io/serviceaccount/service-account.uid": account.uid,
    })
}

/// Checks that a token is current, and returns its expiry.
pub fn check_times(claims: &Claims, now_secs: i64) -> Result<i64, InvalidCredentials> {
    let is_future = |claim| claims.time(claim).map(|at| at > Some(now_secs + CLOCK_SKEW_SECS));
    let expires_secs = claims.time("exp")?.unwrap_or(i64::MAX);
    if now_secs >= expires_secs {
        Err("service account token has expired".into())
    } else if is_future("nbf")? {
        Err("service account token is not valid yet".into())
    } else if is_future("iat")? {
        Err("service account token is issued in the future".into())
    } else {
        Ok(expires_secs)
    }
}

impl Subject {
    /// Reads the claims of a token whose signature has been verified.
    pub fn read(claims: &Claims, hash: TokenHash) -> Result<Self, InvalidCredentials> {
        let is_legacy = claims.0.get("iss").is_some_and(|issuer| issuer == LEGACY_ISSUER);
        let subject =
            if is_legacy { Self::read_legacy(claims, hash) } else { Self::read_bound(claims) };
        subject.ok_or_else(|| MALFORMED.into())
    }

    fn read_bound(claims: &Claims) -> Option<Self> {
        let claims = PrivateClaims::deserialize(claims.0.get("kubernetes.io")?).ok()?;
        // Workspaces have no pods or nodes, so we reject tokens that are bound to them.
        if claims.pod.is_some() || claims.node.is_some() {
            return None;
        }
        let secret = claims.secret.map(|secret| (secret.name, SecretProof::Uid(secret.uid)));
        Self::new(&claims.cluster_name, &claims.namespace, claims.serviceaccount, secret)
    }

    fn read_legacy(claims: &Claims, hash: TokenHash) -> Option<Self> {
        let claim = |name| claims.0.get(&format!("kubernetes.io/serviceaccount/{name}"))?.as_str();
        let account = ObjectId {
            name: claim("service-account.name")?.to_owned(),
            uid: claim("service-account.uid")?.to_owned(),
        };
        let secret = (claim("secret.name")?.to_owned(), SecretProof::Token(hash));
        Self::new(claim("clusterName")?, claim("namespace")?, account, Some(secret))
    }

    fn new(
        cluster: &str,
        namespace: &str,
        account: ObjectId,
        secret: Option<(String, SecretProof)>,
    ) -> Option<Self> {
        let cluster = ClusterName::parse(cluster).ok()?;
        let key = ObjectKey { cluster, namespace: namespace.into(), name: account.name.into() };
        let secret =
            secret.map(|(name, proof)| (ObjectKey { name: name.into(), ..key.clone() }, proof));
        Some(Self { account: Account { key, uid: account.uid }, secret })
    }
}
