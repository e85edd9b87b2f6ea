//! The state shared by all requests, and the steps of a shutdown. Request handling is in
//! `pipeline.rs`.

use std::sync::Arc;
use std::time::Duration;

use fp_verbs::limits::fairness::{Fairness, Limits};
use fp_verbs::limits::memory::MemoryLimiter;

use crate::authenticate::Authentication;
use crate::drain::{CloseSchedule, Drain};
use crate::health::{Health, Scope};
use crate::inflight::Inflight;
use crate::mounts::Mounts;
use crate::paths::{NonResourceHandler, OpenId};
use crate::pending_logins::PendingLogins;
use crate::statusz::Statusz;
use crate::{discovery, openapi};

/// How often to check for in-flight requests during shutdown.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Makes a request's span a child of the span in its `traceparent` header.
pub type JoinTrace = fn(&tracing::Span, &str);

/// The configuration of a [`Server`].
pub struct Config {
    pub mounts: Mounts,
    /// `None` turns fairness off.
    pub fairness: Option<Limits>,
    pub join_trace: Option<JoinTrace>,
    /// Serve `/debug/pprof`.
    pub profiling: bool,
    pub authentication: Authentication,
    pub health: Health,
    /// The body of `/version`.
    pub version: fp_object::Value,
    /// The service account issuer discovery documents, or `None` if there is no signing key.
    pub openid: Option<OpenId>,
    /// When the process started, for `/statusz`.
    pub started: String,
    /// The `host:port` that discovery advertises to clients.
    pub external_address: String,
    /// The probability, from 0 to 1, that an HTTP/2 request triggers a GOAWAY so that its client
    /// reconnects.
    pub goaway_chance: f64,
    /// Keeps `/readyz` passing during shutdown. Set this if new connections already go to another
    /// server.
    pub ready_during_shutdown: bool,
}

/// The API server, independent of sockets. [`Server::handle`] handles one request.
pub struct Server {
    pub(crate) mounts: Mounts,
    pub(crate) authentication: Authentication,
    pub(crate) pending_logins: PendingLogins,
    pub(crate) fairness: Option<Fairness>,
    pub(crate) memory: Arc<MemoryLimiter>,
    pub(crate) paths: NonResourceHandler,
    pub(crate) inflight: Inflight,
    pub(crate) drain: Arc<Drain>,
    pub(crate) goaway_chance: f64,
    pub(crate) join_trace: Option<JoinTrace>,
}

impl Server {
    pub fn new(config: Config) -> Arc<Self> {
        let drain = Arc::<Drain>::default();
        let check_drain = drain.clone();
        let shutdown = Arc::new(move || match check_drain.has_begun() {
            true => Err("the server is shutting down".to_owned()),
            false => Ok(()),
        });
        let scope = if config.ready_during_shutdown { Scope::ByNameOnly } else { Scope::Ready };
        let version = bytes::Bytes::from(fp_object::json::to_vec(&config.version));
        let inflight = Inflight::new();
        let paths = NonResourceHandler {
            health: config.health.with("shutdown", scope, shutdown),
            statusz: Statusz::new(&config.version, config.started),
            openid: config.openid,
            discovery: discovery::Cache::new(config.external_address),
            openapi: openapi::Cache::new(version.clone()),
            version,
            server_metrics: inflight.registry.clone(),
            profiling: config.profiling,
        };
        let directory = config.mounts.shard.directory.clone();
        Arc::new(Self {
            mounts: config.mounts,
            authentication: config.authentication,
            pending_logins: PendingLogins::new(),
            fairness: config.fairness.map(Fairness::new),
            memory: Arc::new(MemoryLimiter::new(move |cluster| directory.workspace_path(cluster))),
            paths,
            inflight,
            drain,
            goaway_chance: config.goaway_chance,
            join_trace: config.join_trace,
        })
    }

    /// Starts a shutdown. `/readyz` fails from now on, unless `stays_ready` is set. All other
    /// requests are served as before.
    pub fn begin_drain(&self) {
        self.drain.begin();
    }

    /// Rejects new requests with a 429 so that clients retry on another server
    /// (`--shutdown-send-retry-after`). Health checks and metrics are still served.
    pub fn reject_new_requests(&self) {
        self.drain.start_rejecting();
    }

    /// Closes all watches gradually, each after a final bookmark. This takes at most `grace`, or
    /// one second if `grace` is zero. Watches that start later stay open for at least one second.
    ///
    /// Call this last, after [`fp_net::ServerHandle::start_shutdown`], so that clients resume their
    /// watches on another server.
    pub fn end_watches(&self, grace: Duration) {
        self.drain.begin();
        self.drain.end_watches(CloseSchedule::starting_now(self.inflight.n_long_running(), grace));
    }

    /// Waits until there are no in-flight requests or watches.
    pub async fn wait_until_idle(&self) {
        while !self.inflight.is_empty() {
            tokio::time::sleep(IDLE_POLL_INTERVAL).await;
        }
    }
}
