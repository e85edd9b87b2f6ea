//! Turns a bearer token into a [`Login`].
//!
//! Invariant: the cache saves verifying a signature again, but never delays a revocation, because
//! every use of a cached login repeats its [`Login::is_revoked`] check.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use fp_base::ClusterName;
use sha2::{Digest, Sha256};

use crate::User;
use crate::cache::Cache;

/// The maximum length of a bearer token.
pub const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// This is enough for about 9,000 typical logins.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The memory of a cached login, apart from the text of its user and audiences.
const LOGIN_OVERHEAD_BYTES: usize = 1536;

/// A raw SHA-256 digest.
pub type TokenHash = [u8; 32];

/// Returns the SHA-256 of a token, as stored in `.admin-token-store`.
pub fn hash_token(token: &str) -> TokenHash {
    Sha256::digest(token.as_bytes()).into()
}

/// Returns the current time in seconds since the Unix epoch, as tokens express it.
pub fn now_secs() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_secs() as i64)
}

/// A bearer token, and where it was presented.
pub struct Token<'a> {
    pub text: &'a str,
    pub hash: TokenHash,
    /// The cluster of the request, if it has exactly one.
    pub cluster: Option<&'a ClusterName>,
    /// The token must be meant for at least one of these.
    pub audiences: &'a [String],
}

/// The result of authenticating a token.
pub struct Login {
    pub user: Arc<User>,
    /// The audiences of the token. `None` means the server's own.
    pub audiences: Option<Vec<String>>,
    pub origin: Origin,
    /// The Unix time until which the login may be cached.
    pub cache_until_secs: i64,
    pub revocation_checks: Vec<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// The party that vouches for a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An authenticator that the operator has configured.
    Server,
    /// A service account of this cluster, which also serves its requests that name no cluster.
    ServiceAccount(ClusterName),
    /// An issuer of the request's cluster. The token is not valid in any other cluster.
    WorkspaceIssuer,
}

impl Login {
    /// Creates a login that is neither cached nor revocable.
    pub fn new(user: impl Into<Arc<User>>) -> Self {
        Self {
            user: user.into(),
            audiences: None,
            origin: Origin::Server,
            cache_until_secs: 0,
            revocation_checks: Vec::new(),
        }
    }

    /// Adds a check for something that the login depends on, such as its key or its account. It
    /// runs for every request and every batch of watch events, so it must be cheap.
    pub fn revoke_if(&mut self, is_gone: impl Fn() -> bool + Send + Sync + 'static) {
        self.revocation_checks.push(Box::new(is_gone));
    }

    pub fn is_revoked(&self) -> bool {
        self.revocation_checks.iter().any(|is_gone| is_gone())
    }

    fn bytes(&self) -> usize {
        let audiences = self.audiences.iter().flatten();
        let audience_bytes: usize = audiences.map(|text| size_of::<String>() + text.len()).sum();
        LOGIN_OVERHEAD_BYTES + self.user.memory_bytes() + audience_bytes
    }
}

/// Maps a token to a login. Returns `Ok(None)` if the token is not of its kind, and an error if it
/// is invalid. Either way, the next authenticator is tried.
#[async_trait]
pub trait Authenticator: Send + Sync + 'static {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials>;
}

/// The reason for a 401. The log and TokenReviews show it, so it must not contain the token or
/// anything that is only meant for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCredentials(pub String);

impl From<&str> for InvalidCredentials {
    fn from(reason: &str) -> Self {
        Self(reason.to_owned())
    }
}

impl From<String> for InvalidCredentials {
    fn from(reason: String) -> Self {
        Self(reason)
    }
}

/// The token authenticators of a server, in the order in which they are tried.
pub struct Chain {
    authenticators: Vec<Arc<dyn Authenticator>>,
    audiences: Vec<String>,
    /// The key only includes the cluster for [`Origin::WorkspaceIssuer`].
    cache: Cache<(TokenHash, Option<ClusterName>), Arc<Login>>,
}

impl Chain {
    /// `audiences` are the server's own (`--api-audiences`).
    pub fn new(authenticators: Vec<Arc<dyn Authenticator>>, audiences: Vec<String>) -> Self {
        Self { authenticators, audiences, cache: Cache::new(CACHE_BYTES_MAX) }
    }

    pub fn audiences(&self) -> &[String] {
        &self.audiences
    }

    /// Authenticates a token that must be meant for one of `audiences`.
    pub async fn authenticate(
        &self,
        text: &str,
        cluster: Option<&ClusterName>,
        audiences: &[String],
    ) -> Result<Arc<Login>, InvalidCredentials> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(invalid_token(Some("the token is too long".into())));
        }
        let token = Token { text, hash: hash_token(text), cluster, audiences };
        let login = match self.cached(&token) {
            Some(login) => login,
            None => self.verify(&token).await?,
        };
        let own = self.audiences_of(&login);
        if own.iter().any(|audience| audiences.contains(audience)) {
            return Ok(login);
        }
        let reason = login.audiences.as_ref().map(|_| {
            format!("token audiences {own:?} is invalid for the target audiences {audiences:?}")
        });
        Err(invalid_token(reason.map(Into::into)))
    }

    pub fn audiences_of<'a>(&'a self, login: &'a Login) -> &'a [String] {
        login.audiences.as_deref().unwrap_or(&self.audiences)
    }

    fn cached(&self, token: &Token<'_>) -> Option<Arc<Login>> {
        let is_usable =
            |login: &Arc<Login>| now_secs() < login.cache_until_secs && !login.is_revoked();
        let get = |cluster| self.cache.get(&(token.hash, cluster), is_usable);
        get(None).or_else(|| get(Some(token.cluster?.clone())))
    }

    async fn verify(&self, token: &Token<'_>) -> Result<Arc<Login>, InvalidCredentials> {
        let mut errors = Vec::new();
        for authenticator in &self.authenticators {
            match authenticator.authenticate(token).await {
                Ok(Some(login)) => return Ok(self.remember(token, login)),
                Ok(None) => {}
                Err(error) => errors.push(error.0),
            }
        }
        // Every JWT starts with an encoded `{"`.
        if errors.is_empty() && token.text.starts_with("eyJ") {
            errors.push("the token's claim iss matches no issuer that is configured here".into());
        }
        Err(invalid_token((!errors.is_empty()).then(|| errors.join(", ").into())))
    }

    fn remember(&self, token: &Token<'_>, login: Login) -> Arc<Login> {
        let login = Arc::new(login);
        if login.cache_until_secs > 0 {
            let cluster = token.cluster.filter(|_| login.origin == Origin::WorkspaceIssuer);
            self.cache.insert((token.hash, cluster.cloned()), login.clone(), login.bytes());
        }
        login
    }
}

/// Formats the error as Kubernetes does.
fn invalid_token(reason: Option<InvalidCredentials>) -> InvalidCredentials {
    match reason {
        Some(reason) => format!("[invalid bearer token, {reason}]").into(),
        None => "invalid bearer token".into(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;
    use std::sync::atomic::{AtomicBool, AtomicUsize};

    use super::*;

    /// Accepts the tokens `global`, `expired` and, in the cluster `one`, `local`.
    #[derive(Default)]
    struct Counting {
        n_calls: AtomicUsize,
        is_revoked: Arc<AtomicBool>,
    }

    #[async_trait]
    impl Authenticator for Counting {
        async fn authenticate(
            &self,
            token: &Token<'_>,
        ) -> Result<Option<Login>, InvalidCredentials> {
            self.n_calls.fetch_add(1, Relaxed);
            let is_revoked = self.is_revoked.clone();
            let (origin, cache_until_secs) = match (token.text, token.cluster.map(|c| c.as_str())) {
                _ if is_revoked.load(Relaxed) => return Err("revoked".into()),
                ("global", _) => (Origin::Server, i64::MAX),
                ("expired", _) => (Origin::Server, now_secs()),
                ("local", Some("one")) => (Origin::WorkspaceIssuer, i64::MAX),
                _ => return Ok(None),
            };
            Ok(Some(Login {
                origin,
                cache_until_secs,
                revocation_checks: vec![Box::new(move || is_revoked.load(Relaxed))],
                ..Login::new(User::new(token.text, &[]))
            }))
        }
    }

    #[tokio::test]
    async fn caches_logins_without_widening_them() {
        let counting = Arc::new(Counting::default());
        let chain = Chain::new(vec![counting.clone()], vec!["server".into()]);
        let check = async |token: &str, cluster: &str, audience: &str, want: &str, n_calls| {
            let (cluster, audiences) = (ClusterName::parse(cluster).unwrap(), [audience.into()]);
            let got = chain.authenticate(token, Some(&cluster), &audiences).await;
            let got = got.map_or_else(|error| error.0, |login| login.user.name.clone());
            assert_eq!((&*got, counting.n_calls.swap(0, Relaxed)), (want, n_calls), "{token}");
        };
        check("global", "one", "server", "global", 1).await;
        check("global", "two", "server", "global", 0).await;
        check("global", "two", "other", "invalid bearer token", 0).await;
        check("local", "one", "server", "local", 1).await;
        check("local", "one", "server", "local", 0).await;
        check("local", "two", "server", "invalid bearer token", 1).await;
        check("expired", "one", "server", "expired", 1).await;
        check("expired", "one", "server", "expired", 1).await;
        let too_long = "[invalid bearer token, the token is too long]";
        check(&"x".repeat(TOKEN_BYTES_MAX + 1), "one", "server", too_long, 0).await;
        counting.is_revoked.store(true, Relaxed);
        check("global", "one", "server", "[invalid bearer token, revoked]", 1).await;
    }
}
