//! The server: the parts that all requests share, and its shutdown. `pipeline.rs` handles requests.

use std::sync::Arc;
use std::time::Duration;

use fp_auth::Authenticator;
use fp_verbs::limits::fairness::{Fairness, Limits};
use fp_verbs::limits::memory::Memory;

use crate::drain::{Drain, Leave};
use crate::health::{Health, Scope};
use crate::inflight::Inflight;
use crate::mounts::Mounts;
use crate::paths::{OpenId, Paths};
use crate::statusz::Statusz;
use crate::{discovery, openapi};

/// How often a server that shuts down checks whether requests are still in progress.
const QUIET_POLL: Duration = Duration::from_millis(10);

/// Makes a request's span the child of the one that its `traceparent` header names.
pub type JoinTrace = fn(&tracing::Span, &str);

/// What a [`Server`] is made of.
pub struct Config {
    pub mounts: Mounts,
    /// `None` turns fairness off.
    pub fairness: Option<Limits>,
    pub join_trace: Option<JoinTrace>,
    /// Serve `/debug/pprof`.
    pub profiling: bool,
    pub authenticator: Arc<dyn Authenticator>,
    pub health: Health,
    /// What `/version` answers.
    pub version: fp_object::Value,
    /// Service account issuer discovery; `None`: there is no key.
    pub openid: Option<OpenId>,
    /// When the process started, for `/statusz`.
    pub started: String,
    /// `host:port` that discovery names to clients.
    pub external_address: String,
    /// Of HTTP/2 requests, the part (0 to 1) whose clients are asked to connect anew.
    pub goaway_chance: f64,
    /// `/readyz` passes until the end: new connections already go to another server.
    pub stays_ready: bool,
}

/// The API server above the sockets: [`Server::handle`] answers one request.
pub struct Server {
    pub(crate) mounts: Mounts,
    pub(crate) authenticator: Arc<dyn Authenticator>,
    pub(crate) fairness: Option<Fairness>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) paths: Paths,
    pub(crate) inflight: Inflight,
    pub(crate) drain: Arc<Drain>,
    pub(crate) goaway_chance: f64,
    pub(crate) join_trace: Option<JoinTrace>,
}

impl Server {
    pub fn new(config: Config) -> Arc<Self> {
        let drain = Arc::<Drain>::default();
        let drains = drain.clone();
        let shutdown = Arc::new(move || match drains.begun() {
            true => Err("the server is shutting down".to_owned()),
            false => Ok(()),
        });
        let scope = if config.stays_ready { Scope::Named } else { Scope::Ready };
        let version = bytes::Bytes::from(fp_object::json::to_vec(&config.version));
        let inflight = Inflight::new();
        let paths = Paths {
            health: config.health.with("shutdown", scope, shutdown),
            statusz: Statusz::new(&config.version, config.started),
            openid: config.openid,
            discovery: discovery::Cache::new(config.external_address),
            openapi: openapi::Cache::new(version.clone()),
            version,
            server_metrics: inflight.registry.clone(),
            profiling: config.profiling,
        };
        Arc::new(Self {
            mounts: config.mounts,
            authenticator: config.authenticator,
            fairness: config.fairness.map(Fairness::new),
            memory: Arc::default(),
            paths,
            inflight,
            drain,
            goaway_chance: config.goaway_chance,
            join_trace: config.join_trace,
        })
    }

    /// First step of a shutdown: `/readyz` fails, unless the server stays ready, and everything else
    /// is served as before.
    pub fn begin_drain(&self) {
        self.drain.begin();
    }

    /// From now on new requests get 429 and are asked to come again, elsewhere
    /// (`--shutdown-send-retry-after`). Health and metrics are served on.
    pub fn refuse_requests(&self) {
        self.drain.refuse();
    }

    /// Last step, after [`fp_net::Serving::leave`], so that clients watch on elsewhere: watches end
    /// one after another, each after a bookmark, within `grace` or, when it is zero, a second. A
    /// watch that begins after this is served for a second, too.
    pub fn end_watches(&self, grace: Duration) {
        self.drain.begin();
        self.drain.end_watches(Leave::now(self.inflight.n_long_running(), grace));
    }

    /// Waits until no request and no watch is being answered.
    pub async fn quiet(&self) {
        while !self.inflight.is_empty() {
            tokio::time::sleep(QUIET_POLL).await;
        }
    }
}
