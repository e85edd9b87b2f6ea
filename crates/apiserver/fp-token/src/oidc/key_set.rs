//! The public keys of an issuer, fetched through its discovery document.
//!
//! Invariants:
//! - A failed fetch never removes a key, so logins survive an outage of the issuer.
//! - At most one fetch runs at a time, and fetches start at least [`FETCH_INTERVAL_MIN`] apart.
//! - A token with an unknown key waits for a fetch that starts after it has arrived. Forged tokens
//!   can therefore neither flood the issuer nor make us reject a token with a new key.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use fp_auth::User;
use fp_auth::login::{InvalidCredentials, Login, now_secs};
use fp_base::ClusterName;
use fp_object::Value;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, register_int_counter_vec};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use crate::key::PublicKey;

const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long a fetch waits for the other fetches of its workspace.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for the discovery document and the keys together.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Keys expire after the issuer's `max-age`, within these bounds. They are refreshed halfway.
const LIFETIME_MIN: Duration = Duration::from_secs(2);
const LIFETIME_MAX: Duration = Duration::from_secs(120);
/// How long a request waits for fresh keys before it uses expired ones.
const EXPIRED_WAIT: Duration = Duration::from_secs(1);
/// Further keys of an issuer are ignored.
const KEYS_MAX: usize = 32;
const ERROR_CHARS_MAX: usize = 400;
const LOG_LINES_PER_SEC_MAX: u32 = 10;

static FETCHES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Attempts to fetch the keys of an OIDC issuer.";
    register_int_counter_vec!("ferroplane_oidc_key_fetches_total", help, &["owner", "result"])
        .expect("a valid metric")
});

/// Gets a URL, trusting the given CA bundle. It fails unless the response is a 200 of bounded size.
pub type Fetch =
    Arc<dyn Fn(String, Arc<[u8]>) -> BoxFuture<'static, Result<Document, String>> + Send + Sync>;

pub struct Document {
    pub body: Bytes,
    /// From `Cache-Control`.
    pub max_age: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    pub issuer: String,
    pub discovery_url: String,
    pub ca_bundle: Arc<[u8]>,
}

/// The party that has configured an issuer.
pub enum Owner {
    Operator,
    /// The semaphores limit the cluster's connections. An issuer whose last fetch has failed uses
    /// `retries`, so that dead issuers cannot starve healthy ones.
    Workspace {
        cluster: ClusterName,
        fetches: Arc<Semaphore>,
        retries: Arc<Semaphore>,
    },
}

pub type Keys = Arc<[Arc<PublicKey>]>;

pub struct KeySet {
    endpoint: Endpoint,
    owner: Owner,
    fetch: Fetch,
    state: watch::Sender<State>,
}

struct State {
    keys: Keys,
    refresh_at: Instant,
    expires_at: Instant,
    is_fetching: bool,
    last_fetch: Option<Attempt>,
}

struct Attempt {
    started: Instant,
    finished: Instant,
    error: Option<String>,
}

impl KeySet {
    /// Creates an empty key set. Nothing is fetched until it is used.
    pub fn new(endpoint: Endpoint, owner: Owner, fetch: Fetch) -> Arc<Self> {
        let now = Instant::now();
        let state = State {
            keys: Arc::new([]),
            refresh_at: now,
            expires_at: now,
            is_fetching: false,
            last_fetch: None,
        };
        Arc::new(Self { endpoint, owner, fetch, state: watch::Sender::new(state) })
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the reason why the last fetch failed. It is only meant for the operator.
    pub fn error(&self) -> Option<String> {
        self.state.borrow().last_fetch.as_ref()?.error.clone()
    }

    pub fn refresh_if_due(self: &Arc<Self>) {
        let is_due = Instant::now() >= self.state.borrow().refresh_at;
        if is_due {
            self.start_fetch();
        }
    }

    /// Calls `search` with the known keys and, if it finds no signer, with fresh ones.
    pub async fn find_signer<F: Future<Output = Option<Arc<PublicKey>>>>(
        self: &Arc<Self>,
        search: impl Fn(Keys) -> F,
    ) -> Result<Arc<PublicKey>, InvalidCredentials> {
        let arrived = Instant::now();
        self.refresh_if_due();
        let is_expired = arrived >= self.state.borrow().expires_at;
        if is_expired && self.error().is_none() {
            let _ =
                timeout(EXPIRED_WAIT, self.state.subscribe().wait_for(|s| !s.is_fetching)).await;
        }
        let (mut changes, mut searched) = (self.state.subscribe(), Keys::from([]));
        loop {
            let (keys, is_final) = {
                let state = changes.borrow_and_update();
                let is_final = |last: &Attempt| {
                    last.started >= arrived || (last.error.is_some() && last.finished > arrived)
                };
                (state.keys.clone(), state.last_fetch.as_ref().is_some_and(is_final))
            };
            if keys != searched
                && let Some(key) = search(keys.clone()).await
            {
                return Ok(key);
            }
            if is_final {
                return Err(match self.error() {
                    Some(_) => "oidc: no known key matches the token, and the issuer's keys cannot be fetched; the reason is in the server's log",
                    None => "oidc: the token was not signed with one of its issuer's keys",
                }.into());
            }
            searched = keys;
            self.start_fetch();
            changes.changed().await.expect("`self` holds the sender");
        }
    }

    /// Returns a login that is revoked when the issuer withdraws `key`. It leaves the cache when
    /// the keys need refreshing, so that its next use triggers that.
    pub fn login(self: &Arc<Self>, user: User, key: Arc<PublicKey>, expires_secs: i64) -> Login {
        let until_refresh =
            self.state.borrow().refresh_at.saturating_duration_since(Instant::now());
        let cache_until_secs = expires_secs.min(now_secs() + 1 + until_refresh.as_secs() as i64);
        let (mut login, keys) =
            (Login { cache_until_secs, ..Login::new(user) }, Arc::downgrade(self));
        // The key set may be evicted to make room for other tenants. That revokes nothing.
        login.revoke_if(move || {
            keys.upgrade().is_some_and(|set| !set.state.borrow().keys.contains(&key))
        });
        login
    }

    /// Fetches in a separate task, so that a caller who gives up does not cancel it for the others.
    /// The task ends within [`FETCH_INTERVAL_MIN`], [`QUEUE_TIMEOUT`] and [`FETCH_TIMEOUT`].
    fn start_fetch(self: &Arc<Self>) {
        let mut was_fetching = false;
        self.state.send_if_modified(|state| {
            was_fetching = std::mem::replace(&mut state.is_fetching, true);
            // Waiting requests are only interested in the result.
            false
        });
        if !was_fetching {
            tokio::spawn(self.clone().fetch_and_store());
        }
    }

    async fn fetch_and_store(self: Arc<Self>) {
        let last_started = self.state.borrow().last_fetch.as_ref().map(|last| last.started);
        if let Some(last_started) = last_started {
            sleep_until(last_started + FETCH_INTERVAL_MIN).await;
        }
        let started = Instant::now();
        let result = self.download_within_limits().await;
        let error =
            result.as_ref().err().map(|error| error.chars().take(ERROR_CHARS_MAX).collect());
        self.report(&error);
        let finished = Instant::now();
        self.state.send_modify(|state| {
            state.refresh_at = finished + RETRY_INTERVAL;
            if let Ok((keys, lifetime)) = result {
                state.keys = keys;
                (state.refresh_at, state.expires_at) =
                    (finished + lifetime / 2, finished + lifetime);
            }
            state.is_fetching = false;
            state.last_fetch = Some(Attempt { started, finished, error });
        });
    }

    async fn download_within_limits(&self) -> Result<(Keys, Duration), String> {
        let _permit = match &self.owner {
            Owner::Operator => None,
            Owner::Workspace { fetches, retries, .. } => {
                let lane = if self.error().is_none() { fetches } else { retries };
                let permit = timeout(QUEUE_TIMEOUT, lane.acquire()).await;
                Some(permit.map_err(|_| "too many issuers of this workspace are slow")?)
            }
        };
        let result = timeout(FETCH_TIMEOUT, self.download()).await;
        result.unwrap_or_else(|_| Err(format!("no response within {FETCH_TIMEOUT:?}")))
    }

    /// Returns the keys and their lifetime.
    async fn download(&self) -> Result<(Keys, Duration), String> {
        let get = async |url: &str| {
            let document = (self.fetch)(url.to_owned(), self.endpoint.ca_bundle.clone()).await?;
            let json: Value = serde_json::from_slice(&document.body)
                .map_err(|_| format!("the response from {url} is not JSON"))?;
            Ok::<_, String>((json, document.max_age))
        };
        let (discovery, _) = get(&self.endpoint.discovery_url).await?;
        if discovery["issuer"] != *self.endpoint.issuer {
            return Err(format!(
                "the discovery document names another issuer: {}",
                discovery["issuer"]
            ));
        }
        let url = discovery["jwks_uri"].as_str().ok_or("the discovery document has no jwks_uri")?;
        let url = url.to_owned();
        drop(discovery);
        let (key_set, max_age) = get(&url).await?;
        let keys = key_set["keys"].as_array().ok_or("the key set has no list of keys")?;
        let keys = keys.iter().filter_map(PublicKey::from_web_key).take(KEYS_MAX).map(Arc::new);
        // Many servers send `max-age=0` with every response, and do not expect to be polled.
        let lifetime = max_age.filter(|age| !age.is_zero()).unwrap_or(LIFETIME_MAX);
        Ok((keys.collect(), lifetime.clamp(LIFETIME_MIN, LIFETIME_MAX)))
    }

    /// Counts a fetch, and logs the start and the end of an outage.
    fn report(&self, error: &Option<String>) {
        let (owner, cluster) = match &self.owner {
            Owner::Operator => ("operator", None),
            Owner::Workspace { cluster, .. } => ("workspace", Some(cluster.as_str())),
        };
        FETCHES
            .with_label_values(&[owner, if error.is_none() { "success" } else { "error" }])
            .inc();
        let issuer = &self.endpoint.issuer;
        let issuer = &issuer[..issuer.floor_char_boundary(ERROR_CHARS_MAX)];
        match (self.error(), error) {
            (None, Some(_)) | (Some(_), None) if cluster.is_some() && !may_log() => {}
            (None, Some(reason)) => {
                warn!(issuer, cluster, reason, "cannot fetch the keys of an OIDC issuer")
            }
            (Some(_), None) => info!(issuer, cluster, "fetched the keys of an OIDC issuer again"),
            _ => {}
        }
    }
}

/// Keeps tenants from filling the log, because they can configure any number of issuers.
fn may_log() -> bool {
    static WINDOW: Mutex<(i64, u32)> = Mutex::new((0, 0));
    let (now, mut window) = (now_secs(), WINDOW.lock());
    *window = (now, if window.0 == now { window.1 + 1 } else { 1 });
    window.1 <= LOG_LINES_PER_SEC_MAX
}

#[cfg(test)]
mod tests;
