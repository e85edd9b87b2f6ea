//! Verifies tokens of the issuers that tenants configure for their workspaces.
//!
//! A tenant chooses the expressions and the keys, and anyone can send a token, before the server
//! knows whom to charge. So the work has a small budget and runs off the request threads, where
//! clusters take turns. Expressions are only compiled for a token with a valid signature, and the
//! login is cached instead of them.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use fp_auth::User;
use fp_auth::cache::Cache;
use fp_auth::login::{InvalidCredentials, Login, Origin, now_secs};
use fp_base::ClusterName;
use fp_base::well_known::DOMAIN;
use fp_go::Budget;
use fp_object::field::Path;
use tokio::sync::Semaphore;

use super::config::JwtAuthenticator;
use super::key_set::{Endpoint, Fetch, KeySet, Keys, Owner};
use super::verifier::{Verifier, check_validity};
use crate::jwt::Jwt;
use crate::key::Algorithm;

/// The limits on one issuer's configuration.
const EXPRESSION_BYTES_MAX: usize = 8 << 10;
const LIST_ITEMS_MAX: usize = 256;
const ENDPOINT_BYTES_MAX: usize = 64 << 10;
/// The work on regular expressions for one token. This is about ten milliseconds.
const PATTERN_STEPS_MAX: u64 = 1_000_000;
const ERROR_CHARS_MAX: usize = 500;

/// This is enough for about 3,800 issuers. A typical key set uses a tenth of its estimate.
const KEY_SETS_BYTES_MAX: usize = 128 << 20;
const KEY_SET_BYTES: usize = 32 << 10;
const N_LANES: usize = 128;
const FETCHES_PER_LANE_MAX: usize = 8;

pub struct WorkspaceIssuers {
    fetch: Fetch,
    key_sets: Cache<(ClusterName, Endpoint), Arc<KeySet>>,
    fetches: Lanes,
    retries: Lanes,
    /// Only one job per lane waits for `threads`, which is first come, first served.
    jobs: Lanes,
    threads: Arc<Semaphore>,
}

/// A fixed number of semaphores that clusters are spread over.
struct Lanes {
    hasher: RandomState,
    semaphores: Vec<Arc<Semaphore>>,
}

impl WorkspaceIssuers {
    pub fn new(fetch: Fetch) -> Self {
        let n_threads = std::thread::available_parallelism().map_or(1, usize::from).div_ceil(2);
        Self {
            fetch,
            key_sets: Cache::new(KEY_SETS_BYTES_MAX),
            fetches: Lanes::new(FETCHES_PER_LANE_MAX),
            retries: Lanes::new(FETCHES_PER_LANE_MAX),
            jobs: Lanes::new(1),
            threads: Arc::new(Semaphore::new(n_threads)),
        }
    }

    /// Authenticates a token for `cluster` with a configuration from the cluster `owner`. The user
    /// is confined to `cluster`.
    pub async fn authenticate(
        &self,
        jwt: Arc<Jwt>,
        cluster: &ClusterName,
        owner: &ClusterName,
        config: Arc<JwtAuthenticator>,
    ) -> Result<Login, InvalidCredentials> {
        let algorithm = jwt.algorithm(&Algorithm::ALL)?;
        check_size(&config).map_err(invalid_configuration)?;
        let expires_secs = check_validity(&config.issuer, &jwt, now_secs())?;
        let keys = self.key_set(owner, &jwt, &config).await?;
        let jwt = &jwt;
        let find_signer = |keys: Keys| async move {
            self.run(cluster, jwt, move |jwt| Ok(jwt.find_signer(algorithm, &keys))).await.ok()?
        };
        let key = keys.find_signer(find_signer).await?;
        let map = move |jwt: &Jwt| {
            let budget = || Budget::with_steps(PATTERN_STEPS_MAX);
            Verifier::compile(config, &Path::Root.child("jwt"), &budget())
                .map_err(|errors| invalid_configuration(&errors[0]))?
                .user(jwt, &budget())
        };
        let user = confine(self.run(cluster, jwt, map).await?, cluster)?;
        Ok(Login { origin: Origin::WorkspaceIssuer, ..keys.login(user, key, expires_secs) })
    }

    async fn key_set(
        &self,
        owner: &ClusterName,
        jwt: &Arc<Jwt>,
        config: &Arc<JwtAuthenticator>,
    ) -> Result<Arc<KeySet>, InvalidCredentials> {
        let key = (owner.clone(), config.issuer.endpoint());
        let create = async {
            let config = config.clone();
            let validate = move |_: &Jwt| {
                let mut errors = Vec::new();
                config.issuer.validate(&Path::Root.child("jwt").child("issuer"), &mut errors);
                errors.first().map_or(Ok(()), |error| Err(invalid_configuration(error)))
            };
            self.run(owner, jwt, validate).await?;
            let (cluster, endpoint) = key.clone();
            let bytes = KEY_SET_BYTES + endpoint.ca_bundle.len() + 4 * endpoint.discovery_url.len();
            let (fetches, retries) = (self.fetches.of(owner), self.retries.of(owner));
            let owner = Owner::Workspace { cluster, fetches, retries };
            Ok((KeySet::new(endpoint, owner, self.fetch.clone()), bytes))
        };
        self.key_sets.get_or_load(&key, create).await
    }

    /// Runs `work` on another thread when it is the cluster's turn.
    async fn run<T: Send + 'static>(
        &self,
        cluster: &ClusterName,
        jwt: &Arc<Jwt>,
        work: impl FnOnce(&Jwt) -> Result<T, InvalidCredentials> + Send + 'static,
    ) -> Result<T, InvalidCredentials> {
        let turn = self.jobs.of(cluster).acquire_owned().await;
        let permits = (turn, self.threads.clone().acquire_owned().await);
        let jwt = jwt.clone();
        let job = tokio::task::spawn_blocking(move || {
            // The job keeps running if the caller gives up, so it holds the permits itself.
            let _permits = permits;
            work(&jwt)
                .map_err(|error| error.0.chars().take(ERROR_CHARS_MAX).collect::<String>().into())
        });
        job.await.map_err(|_| "oidc: the server failed to verify the token")?
    }
}

impl Lanes {
    fn new(n_permits: usize) -> Self {
        let semaphores = (0..N_LANES).map(|_| Arc::new(Semaphore::new(n_permits))).collect();
        Self { hasher: RandomState::new(), semaphores }
    }

    fn of(&self, cluster: &ClusterName) -> Arc<Semaphore> {
        self.semaphores[self.hasher.hash_one(cluster) as usize % N_LANES].clone()
    }
}

fn invalid_configuration(reason: impl std::fmt::Display) -> InvalidCredentials {
    format!("oidc: the issuer's configuration is invalid: {reason}").into()
}

fn check_size(config: &JwtAuthenticator) -> Result<(), String> {
    let (issuer, mappings) = (&config.issuer, &config.claim_mappings);
    let lists = [
        issuer.audiences.len(),
        mappings.extra.len(),
        config.claim_validation_rules.len(),
        config.user_validation_rules.len(),
    ];
    let expressions = [&mappings.username, &mappings.groups, &mappings.uid]
        .map(|source| &source.expression)
        .into_iter()
        .chain(mappings.extra.iter().map(|extra| &extra.value_expression))
        .chain(config.claim_validation_rules.iter().map(|rule| &rule.expression))
        .chain(config.user_validation_rules.iter().map(|rule| &rule.expression));
    let endpoint = [&issuer.url, &issuer.discovery_url, &issuer.certificate_authority];
    if lists.iter().any(|n_items| *n_items > LIST_ITEMS_MAX) {
        Err(format!("a list may have at most {LIST_ITEMS_MAX} items"))
    } else if expressions.map(String::len).sum::<usize>() > EXPRESSION_BYTES_MAX {
        Err(format!("the expressions may have at most {EXPRESSION_BYTES_MAX} bytes in total"))
    } else if endpoint.iter().map(|text| text.len()).sum::<usize>() > ENDPOINT_BYTES_MAX {
        Err(format!(
            "the URLs and certificates may have at most {ENDPOINT_BYTES_MAX} bytes in total"
        ))
    } else {
        Ok(())
    }
}

/// Removes everything from a user that would mean something outside `cluster`.
fn confine(mut user: User, cluster: &ClusterName) -> Result<User, InvalidCredentials> {
    if fp_auth::is_reserved_name(&user.name) {
        return Err("system usernames are not admitted".into());
    }
    user.groups.retain(|group| !fp_auth::is_reserved_name(group));
    user.groups.sort_unstable();
    user.groups.dedup();
    user.extra.retain(|key, _| !key.contains(DOMAIN));
    fp_auth::effective::confine(&mut user, cluster);
    Ok(user.authenticated())
}
