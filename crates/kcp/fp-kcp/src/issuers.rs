//! Authenticates tokens with the OIDC issuers of the request's workspace.
//!
//! A workspace's type names WorkspaceAuthenticationConfigurations, which are in the type's own
//! cluster. A change to either takes effect at once. Source: kcp's `pkg/authentication`.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use fp_auth::login::{Authenticator, InvalidCredentials, Login, Token};
use fp_base::ClusterName;
use fp_object::Object;
use fp_token::jwt::Jwt;
use fp_token::oidc::config::JwtAuthenticator;
use fp_token::oidc::{ISSUERS_MAX, WorkspaceIssuers};

use crate::api::{self, WorkspaceTypeSpec};
use crate::directory::Paths;
use crate::named::{NamedIndex, NamedObject};

/// A type's further configurations are ignored.
const CONFIGURATIONS_MAX: usize = 64;
/// The maximum number of entries for the same issuer URL that are tried for one token.
const ATTEMPTS_MAX: usize = 4;

/// The issuers in a WorkspaceAuthenticationConfiguration.
pub struct AuthenticationSpec(Vec<Issuer>);

struct Issuer {
    config: Arc<JwtAuthenticator>,
    /// A keyed hash of `config`. Logins keep this, so that they pin no old configuration in memory.
    fingerprint: u64,
}

/// Finds the issuers of a cluster.
#[derive(Clone)]
pub struct IssuerLookup {
    pub paths: Arc<Paths>,
    pub types: Arc<NamedIndex<WorkspaceTypeSpec>>,
    pub configurations: Arc<NamedIndex<AuthenticationSpec>>,
}

pub struct WorkspaceAuthenticator {
    pub lookup: IssuerLookup,
    pub issuers: WorkspaceIssuers,
}

type Configuration = Arc<NamedObject<AuthenticationSpec>>;

impl AuthenticationSpec {
    pub fn read(configuration: &Object) -> Self {
        #[derive(Default, serde::Deserialize)]
        struct Spec {
            jwt: Vec<JwtAuthenticator>,
        }
        let spec: Spec = api::parse_field(configuration, "spec");
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let issuer =
            |config| Issuer { fingerprint: HASHER.hash_one(&config), config: Arc::new(config) };
        Self(spec.jwt.into_iter().take(ISSUERS_MAX).map(issuer).collect())
    }
}

impl IssuerLookup {
    /// Returns the configurations that the cluster's type names and that `is_wanted` accepts.
    fn find(
        &self,
        cluster: &ClusterName,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Option<Vec<Configuration>> {
        let (owner, info) =
            (self.paths.type_cluster(cluster)?, self.paths.clusters().get(cluster)?);
        let identity = self.paths.tenancy_identity()?;
        let found = self.types.get(&identity, &owner, &info.workspace_type.as_ref()?.name)?;
        let names = found.value.authentication_configurations.iter().take(CONFIGURATIONS_MAX);
        let names = names.map(|reference| &reference.name).filter(|name| is_wanted(name));
        Some(names.filter_map(|name| self.configurations.get(&identity, &owner, name)).collect())
    }

    /// Returns whether the cluster still trusts an issuer that is configured exactly like this.
    fn still_has(&self, cluster: &ClusterName, name: &str, fingerprint: u64) -> bool {
        let found = self.find(cluster, |candidate| candidate == name).unwrap_or_default();
        found
            .iter()
            .flat_map(|found| &found.value.0)
            .any(|issuer| issuer.fingerprint == fingerprint)
    }
}

#[async_trait]
impl Authenticator for WorkspaceAuthenticator {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        let Some(cluster) = token.cluster else { return Ok(None) };
        let configurations = self.lookup.find(cluster, |_| true).filter(|found| !found.is_empty());
        let Some(configurations) = configurations else { return Ok(None) };
        let Some(jwt) = Jwt::parse(token.text).map(Arc::new) else { return Ok(None) };
        let mut candidates = Vec::new();
        for configuration in &configurations {
            let issuers = configuration
                .value
                .0
                .iter()
                .filter(|issuer| issuer.config.issuer.url == jwt.issuer());
            candidates.extend(issuers.map(|issuer| (configuration, issuer)));
        }
        let mut outcome = Ok(None);
        for (configuration, issuer) in candidates.into_iter().take(ATTEMPTS_MAX) {
            match self
                .issuers
                .authenticate(jwt.clone(), cluster, &configuration.cluster, issuer.config.clone())
                .await
            {
                Ok(mut login) => {
                    let (lookup, cluster) = (self.lookup.clone(), cluster.clone());
                    let (name, fingerprint) = (configuration.name.clone(), issuer.fingerprint);
                    login.revoke_if(move || !lookup.still_has(&cluster, &name, fingerprint));
                    return Ok(Some(login));
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        outcome
    }
}
