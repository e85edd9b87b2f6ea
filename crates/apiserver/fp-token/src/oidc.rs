//! Authenticates ID tokens of OIDC issuers.
//!
//! [`Issuers`] are the operator's, and [`WorkspaceIssuers`] are those that tenants configure. Both
//! verify a token against the issuer's [`key_set`], and then turn its claims into a user with a
//! [`mapping`].
//!
//! Source: apiserver's `plugin/pkg/authenticator/token/oidc`.

pub mod config;
mod expression;
mod key_set;
mod mapping;
mod verifier;
mod workspace;

use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use async_trait::async_trait;
use fp_auth::login::{Authenticator, InvalidCredentials, Login, Token, now_secs};
use fp_go::Budget;
use fp_object::field::{self, FieldError, Path};
use prometheus::{IntGaugeVec, register_int_gauge_vec};

use self::config::JwtAuthenticator;
pub use self::key_set::{Document, Fetch};
use self::key_set::{KeySet, Owner};
use self::verifier::{Verifier, check_validity};
pub use self::workspace::WorkspaceIssuers;
use crate::jwt::Jwt;
use crate::key::Algorithm;

/// The maximum number of issuers in one configuration, as in Kubernetes.
pub const ISSUERS_MAX: usize = 64;

static UP: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "Whether the last attempt to fetch the keys of an operator's OIDC issuer succeeded.";
    register_int_gauge_vec!("ferroplane_oidc_issuer_up", help, &["issuer"]).expect("a valid metric")
});

/// The issuers from `--oidc-issuer-url` or `--authentication-config`.
pub struct Issuers {
    fetch: Fetch,
    algorithms: Vec<Algorithm>,
    /// The issuers of service account tokens, which an OIDC issuer must not shadow.
    reserved_urls: Vec<String>,
    current: ArcSwap<Vec<Arc<Issuer>>>,
}

struct Issuer {
    verifier: Verifier,
    keys: Arc<KeySet>,
}

impl Issuers {
    pub fn new(fetch: Fetch, algorithms: Vec<Algorithm>, reserved_urls: Vec<String>) -> Self {
        Self { fetch, algorithms, reserved_urls, current: ArcSwap::default() }
    }

    /// Replaces the issuers, or keeps the old ones if the configuration is invalid. An issuer keeps
    /// its known keys unless its address changes.
    pub fn configure(&self, configs: Vec<JwtAuthenticator>) -> Result<(), String> {
        let (root, old) = (Path::Root.child("jwt"), self.current.load());
        if configs.len() > ISSUERS_MAX {
            return Err(FieldError::too_many(root, configs.len(), ISSUERS_MAX).to_string());
        }
        let (mut issuers, mut errors) = (Vec::<Arc<Issuer>>::new(), Vec::new());
        for (index, config) in configs.into_iter().enumerate() {
            let (path, url) = (root.index(index), config.issuer.url.as_str());
            let url_path = format!("{path}.issuer.url");
            if self.reserved_urls.iter().any(|reserved| reserved == url) {
                let detail = "must not be the issuer of service account tokens";
                errors.push(FieldError::invalid(url_path, url, detail));
            } else if issuers.iter().any(|issuer| issuer.url() == url) {
                errors.push(FieldError::duplicate(url_path, url));
            }
            match Verifier::compile(Arc::new(config), &path, &Budget::default()) {
                Ok(verifier) => issuers.push(self.reuse_or_create(verifier, &old)),
                Err(mut more) => errors.append(&mut more),
            }
        }
        if !errors.is_empty() {
            return Err(field::aggregate(&errors));
        }
        self.current.store(Arc::new(issuers));
        UP.reset();
        Ok(())
    }

    /// Starts fetching the keys that are due, and updates the metrics. The server calls this
    /// periodically, so that an outage is noticed even if nobody logs in.
    pub fn refresh(&self) {
        for issuer in self.current.load().iter() {
            issuer.keys.refresh_if_due();
            UP.with_label_values(&[issuer.url()]).set(issuer.keys.error().is_none().into());
        }
    }

    /// Describes the issuers whose keys could not be fetched the last time.
    pub fn check_health(&self) -> Result<(), String> {
        let describe =
            |issuer: &Arc<Issuer>| Some(format!("{}: {}", issuer.url(), issuer.keys.error()?));
        let failures: Vec<String> = self.current.load().iter().filter_map(describe).collect();
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }

    fn reuse_or_create(&self, verifier: Verifier, old: &[Arc<Issuer>]) -> Arc<Issuer> {
        let endpoint = verifier.config.issuer.endpoint();
        let keys = match old.iter().find(|issuer| *issuer.keys.endpoint() == endpoint) {
            Some(issuer) if issuer.verifier.config == verifier.config => return issuer.clone(),
            Some(issuer) => issuer.keys.clone(),
            None => KeySet::new(endpoint, Owner::Operator, self.fetch.clone()),
        };
        Arc::new(Issuer { verifier, keys })
    }
}

impl Issuer {
    fn url(&self) -> &str {
        &self.verifier.config.issuer.url
    }
}

#[async_trait]
impl Authenticator for Issuers {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        let Some(jwt) = Jwt::parse(token.text) else { return Ok(None) };
        let found = self.current.load().iter().find(|issuer| issuer.url() == jwt.issuer()).cloned();
        let Some(issuer) = found else { return Ok(None) };
        let algorithm = jwt.algorithm(&self.algorithms)?;
        let expires_secs = check_validity(&issuer.verifier.config.issuer, &jwt, now_secs())?;
        let find_signer =
            |keys: key_set::Keys| std::future::ready(jwt.find_signer(algorithm, &keys));
        let key = issuer.keys.find_signer(find_signer).await?;
        let user = issuer.verifier.user(&jwt, &Budget::default())?.authenticated();
        let mut login = issuer.keys.login(user, key, expires_secs);
        // A reload that changes the issuer drops it, which revokes its logins.
        let issuer = Arc::downgrade(&issuer);
        login.revoke_if(move || issuer.strong_count() == 0);
        Ok(Some(login))
    }
}
