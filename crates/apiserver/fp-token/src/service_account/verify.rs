//! Authenticates service account tokens.
//!
//! Invariant: a token is only valid while its key, its cluster, its account and its Secret exist.
//! Every request checks that against the informer, so a deletion takes effect as soon as this server
//! has seen it. Kubernetes allows a grace period after a deletion starts, but we do not.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_auth::cache::Cache;
use fp_auth::login::{
    Authenticator, InvalidCredentials, Login, Origin, Token, TokenHash, hash_token, now_secs,
};
use fp_base::{ClusterName, Revision};
use fp_informer::{Entry, ObjectKey, Table};
use fp_object::meta::Meta;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

use super::claims::{self, LEGACY_ISSUER, SecretProof, Subject};
use super::{SECRET_KEY, TokenIssuer};
use crate::jwt::Jwt;
use crate::key::Algorithm;
use crate::secret;

/// The label with which an administrator, or Kubernetes' cleaner, disables a legacy token.
const INVALID_SINCE_LABEL: &str = "kubernetes.io/legacy-token-invalid-since";
const INVALIDATED: &str = "service account token has been invalidated";
/// Requests with revoked tokens hold no seats, so only this many may ask the store at a time.
const CATCH_UPS_MAX: usize = 2;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const FACTS_CACHE_BYTES_MAX: usize = 4 << 20;
const FACTS_BYTES: usize = 400;

/// The state of the shard that tokens are checked against.
pub struct Objects {
    pub service_accounts: Arc<Table>,
    pub secrets: Arc<Table>,
    /// Returns whether a cluster exists and is not being deleted.
    pub is_cluster_alive: Box<dyn Fn(&ClusterName) -> bool + Send + Sync>,
    /// Waits until the tables contain all writes that the store has acknowledged.
    pub catch_up: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
}

pub struct ServiceAccounts(Arc<Shared>);

struct Shared {
    issuer: Arc<TokenIssuer>,
    objects: Objects,
    /// Saves parsing an object for every request. Tenants can make these objects large.
    facts: Cache<(ObjectKind, Revision, ObjectKey), Arc<Facts>>,
    catch_ups: Semaphore,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum ObjectKind {
    ServiceAccount,
    Secret,
}

/// The parts of an object that tokens depend on.
struct Facts {
    uid: String,
    /// The hash of the legacy token in a Secret, unless it has been disabled.
    token: Option<TokenHash>,
}

impl ServiceAccounts {
    pub fn new(issuer: Arc<TokenIssuer>, objects: Objects) -> Self {
        let (facts, catch_ups) = (Cache::new(FACTS_CACHE_BYTES_MAX), Semaphore::new(CATCH_UPS_MAX));
        Self(Arc::new(Shared { issuer, objects, facts, catch_ups }))
    }
}

#[async_trait]
impl Authenticator for ServiceAccounts {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        let shared = self.0.clone();
        let is_ours = |jwt: &Jwt| {
            let mut issuers = shared.issuer.config.issuers.iter();
            jwt.issuer() == LEGACY_ISSUER || issuers.any(|issuer| issuer == jwt.issuer())
        };
        let Some(jwt) = Jwt::parse(token.text).filter(is_ours) else { return Ok(None) };
        let key = jwt
            .find_signer(jwt.algorithm(&Algorithm::ALL)?, &shared.issuer.keys.load().verifying)
            .ok_or("the token was not signed with one of the service account keys")?;
        let claims = jwt.claims();
        let expires_secs = claims::check_times(&claims, now_secs())?;
        let subject = Subject::read(&claims, token.hash)?;
        let (audiences, credential_id) = (claims.strings("aud")?, claims.credential_id());
        drop(claims);
        if shared.check(&subject).is_err() {
            // Another server may have created the objects a moment ago.
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, shared.catch_up()).await;
            shared.check(&subject)?;
        }
        let mut user = subject.account.user();
        user.extra.extend(credential_id);
        Ok(Some(Login {
            user: Arc::new(user),
            audiences: Some(audiences).filter(|audiences| !audiences.is_empty()),
            origin: Origin::ServiceAccount(subject.account.key.cluster.clone()),
            cache_until_secs: expires_secs,
            revocation_checks: vec![Box::new(move || {
                !shared.issuer.keys.load().verifying.contains(&key)
                    || shared.check(&subject).is_err()
            })],
        }))
    }
}

impl Shared {
    fn check(&self, Subject { account, secret }: &Subject) -> Result<(), &'static str> {
        let found = self.facts(ObjectKind::ServiceAccount, &account.key);
        let exists = found.is_some_and(|found| found.uid == account.uid);
        if !exists || !(self.objects.is_cluster_alive)(&account.key.cluster) {
            return Err("the service account has been deleted");
        }
        let Some((key, proof)) = secret else { return Ok(()) };
        let found = self.facts(ObjectKind::Secret, key).ok_or(INVALIDATED)?;
        let is_same = match proof {
            SecretProof::Uid(uid) => found.uid == *uid,
            SecretProof::Token(hash) => found.token == Some(*hash),
        };
        if is_same { Ok(()) } else { Err(INVALIDATED) }
    }

    /// Returns `None` if the object does not exist or is being deleted.
    fn facts(&self, kind: ObjectKind, key: &ObjectKey) -> Option<Arc<Facts>> {
        let table = match kind {
            ObjectKind::ServiceAccount => &self.objects.service_accounts,
            ObjectKind::Secret => &self.objects.secrets,
        };
        let entry = table.get(key).filter(|entry| !entry.deleting)?;
        let cache_key = (kind, entry.revision, key.clone());
        Some(self.facts.get(&cache_key, |_| true).unwrap_or_else(|| {
            let facts = Arc::new(Facts::read(&entry));
            let bytes = FACTS_BYTES + key.namespace.len() + key.name.len();
            self.facts.insert(cache_key, facts.clone(), bytes);
            facts
        }))
    }

    async fn catch_up(&self) {
        let _permit = self.catch_ups.acquire().await;
        (self.objects.catch_up)().await;
    }
}

impl Facts {
    fn read(entry: &Entry) -> Self {
        let object = entry.pick(&[&["metadata", "uid"], &["data", SECRET_KEY]]);
        let is_enabled = entry.label(INVALID_SINCE_LABEL).is_none_or(str::is_empty);
        let token = is_enabled.then(|| hash_token(&secret::text(&object, SECRET_KEY)));
        Self { uid: object.uid().to_owned(), token }
    }
}
