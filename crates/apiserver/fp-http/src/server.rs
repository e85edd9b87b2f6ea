//! The handler of every request, and the order of its filters.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fp_auth::{ANONYMOUS, Attributes, Authenticator, User};
use fp_base::url::{self, ResourcePath, Route};
use fp_base::{ClusterName, ClusterScope};
use fp_net::{BlocksConnection, Peer};
use fp_object::status::{About, Status};
use fp_verbs::Surface;
use fp_verbs::authorize;
use fp_verbs::memory::{self, Memory, Share};
use fp_verbs::request::{Query, Verb};
use futures_util::FutureExt;
use http::header::{ACCEPT, EXPECT};
use http::{HeaderMap, HeaderValue, Request, Response, Version};

use crate::body::{self, Body};
use crate::deadline::{self, DEADLINE, timed_out};
use crate::drain::{self, Drain, Leave};
use crate::health::{Health, Scope};
use crate::metrics::{self, Metrics};
use crate::place::{self, Hidden, Place};
use crate::resource::{self, Call};
use crate::statusz::Statusz;
use crate::{answer, discovery, identity, negotiate, openapi, paths, spare, unknown};

/// How often a server that ends looks whether it still answers something.
const QUIET_POLL: Duration = Duration::from_millis(10);

/// What one answer takes of the memory for large requests, at most: what is larger is a document
/// that its readers share.
const COVERED_BYTES_MAX: usize = 4 << 20;

/// If a client sends a longer `Audit-ID`, the server generates its own.
const AUDIT_ID_BYTES_MAX: usize = 256;

/// What a [`Server`] is made of.
pub struct Config {
    pub surface: Surface,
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

/// The documents of service account issuer discovery.
pub struct OpenId {
    pub configuration: fp_object::Value,
    /// A JSON Web Key Set.
    pub keys: fp_object::Value,
}

/// The API server above the sockets: [`Server::handle`] answers one request.
pub struct Server {
    pub(crate) surface: Surface,
    authenticator: Arc<dyn Authenticator>,
    pub(crate) health: Health,
    pub(crate) version: Bytes,
    pub(crate) statusz: Statusz,
    pub(crate) openid: Option<OpenId>,
    pub(crate) external_address: String,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) discovery: discovery::Cache,
    pub(crate) openapi: openapi::Cache,
    ids: Ids,
    goaway_chance: f64,
    pub(crate) drain: Arc<Drain>,
}

/// What a request is about.
struct Target {
    place: Place,
    route: Route,
    query: Query,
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
        Arc::new(Self {
            surface: config.surface,
            authenticator: config.authenticator,
            health: config.health.with("shutdown", scope, shutdown),
            version: fp_object::json::to_vec(&config.version).into(),
            statusz: Statusz::new(&config.version, config.started),
            openid: config.openid,
            external_address: config.external_address,
            metrics: Arc::default(),
            memory: Arc::default(),
            discovery: discovery::Cache::default(),
            openapi: openapi::Cache::default(),
            ids: Ids::new(),
            goaway_chance: config.goaway_chance,
            drain,
        })
    }

    /// What `/metrics` prints; other parts add their own series.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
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
        self.drain.end_watches(Leave::now(self.metrics.n_watches(), grace));
    }

    /// Waits until no request and no watch is being answered.
    pub async fn quiet(&self) {
        while self.metrics.n_inflight() + self.metrics.n_watches() > 0 {
            tokio::time::sleep(QUIET_POLL).await;
        }
    }

    /// Answers one request: the same for a connection and for a test without sockets.
    pub async fn handle<B>(self: Arc<Self>, request: Request<B>, peer: Arc<Peer>) -> Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        if let Some(mut refusal) = self.drain.refusal(&request) {
            refusal.headers_mut().insert(answer::AUDIT_ID, self.audit_id(&request));
            return refusal;
        }
        let started = Instant::now();
        let _inflight = self.metrics.enter();
        let accept = request.headers().get(ACCEPT).cloned();
        let audit_id = self.audit_id(&request);
        let sent_away = drain::sent_away(&request, self.goaway_chance);
        let mut verb = metrics::Verb::Other;
        let is_multiplexed = request.version() == Version::HTTP_2;
        let (head, mut body) = request.into_parts();
        // With `Expect: 100-continue` the client only sends a body that we ask for.
        let sends = !head.headers.contains_key(EXPECT);
        let request = Request::from_parts(head, &mut body);
        let work = AssertUnwindSafe(self.respond(request, &peer, &mut verb)).catch_unwind();
        let outcome = match tokio::time::timeout(DEADLINE, work).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_panic)) => {
                // The panic hook has printed where; the process goes on.
                tracing::error!("a request's handler panicked");
                self.metrics.panicked();
                Err(Status::internal("the request's handler failed"))
            }
            Err(_) => Err(timed_out()),
        };
        let is_late = matches!(&outcome, Err(status) if status.code == 504);
        let mut response = match outcome {
            Ok(response) => response,
            Err(status) => {
                spare::without_slot(answer::refuse(&status, negotiate::refusal(accept.as_ref())))
            }
        };
        drop(accept);
        if is_multiplexed {
            spare::cover_response(&self.memory, &peer, &mut response);
        }
        if sends && !is_late && !body.is_end_stream() {
            let spare = is_multiplexed.then(|| spare::take(&self.memory, &peer, 0));
            if spare.as_ref().is_none_or(Option::is_some) {
                body::discard(&mut body).await;
            }
        }
        if sent_away {
            drain::send_away(&mut response);
        }
        response.headers_mut().insert(answer::AUDIT_ID, audit_id);
        self.metrics.count(verb, response.status().as_u16(), started.elapsed());
        response
    }

    /// Names the request: as its client does, or by a new id.
    fn audit_id<B>(&self, request: &Request<B>) -> HeaderValue {
        let given =
            request.headers().get(answer::AUDIT_ID).filter(|id| id.len() <= AUDIT_ID_BYTES_MAX);
        // Copied, because the value shares its buffer with the whole head.
        let given = given.and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok());
        given.unwrap_or_else(|| self.ids.next())
    }

    async fn respond<B>(
        self: &Arc<Self>,
        request: Request<B>,
        peer: &Peer,
        verb: &mut metrics::Verb,
    ) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        let _head = spare::cover_head(&self.memory, peer, &request)?;
        let target = request.uri().path_and_query().map_or("/", |t| t.as_str());
        // Found before authentication, which may differ by workspace; told only after it.
        let place = place::find(&*self.surface.directory, target)?;
        let route = url::route(&place.path);
        let query = resource::query(place.query.as_deref());
        let watches = match (&route, resource::method(request.method())) {
            (Route::Resource(path), Some(method)) => Verb::of(method, path, &query) == Verb::Watch,
            _ => false,
        };
        let limit = if watches { None } else { deadline::asked(&query)? };
        let work = self.placed(request, peer, Target { place, route, query }, verb);
        match limit {
            None => work.await,
            Some(limit) => tokio::time::timeout(limit, work).await.map_err(|_| timed_out())?,
        }
    }

    /// Answers a request whose cluster and kind are known.
    async fn placed<B>(
        self: &Arc<Self>,
        request: Request<B>,
        peer: &Peer,
        target: Target,
        verb: &mut metrics::Verb,
    ) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        let (head, mut body) = request.into_parts();
        let headers = &head.headers;
        let caller = identity::authenticate(&*self.authenticator, headers, peer).await?;
        if caller.name != ANONYMOUS {
            peer.owner.get_or_init(|| memory::payer(&caller).into_owned());
        }
        let authorizer = &*self.surface.authorizer;
        let scope = target.place.scope.as_ref();
        let user =
            identity::impersonate(authorizer, &self.memory, headers, caller.clone(), scope).await?;
        // Charge the caller, who may impersonate any number of users. A member of `system:masters`
        // can be a proxy, whose users have shares of their own.
        let payer = if caller.is_master() { &user } else { &caller };
        let is_health = Health::serves(&target.place.path);
        let share = match is_health {
            // Health checks take no slot, so other anonymous requests cannot delay them.
            true => self.memory.share(payer),
            false => self.memory.enter(payer).await?,
        };
        let routed = unknown::has_routes(&target.place.path);
        match self.dispatch(&head, &mut body, target, user, share, verb).await {
            Err(status) if !routed && unknown::is_told_by(&status) => {
                Ok(spare::without_slot(unknown::page()))
            }
            outcome if is_health => outcome.map(spare::without_slot),
            outcome => outcome,
        }
    }

    /// Answers a caller who is known.
    async fn dispatch<B>(
        self: &Arc<Self>,
        head: &http::request::Parts,
        body: &mut B,
        target: Target,
        user: Arc<User>,
        share: Share,
        verb: &mut metrics::Verb,
    ) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        let headers = &head.headers;
        let Target { place, route, query } = target;
        let (Route::Resource(path), Some(_)) = (&route, &place.scope) else {
            *verb = metrics::Verb::Path;
            return self.other(&head.method, headers, place, route, &user, share).await;
        };
        let (path, hidden) = (path.clone(), place.hidden);
        let Some(method) = resource::method(&head.method) else {
            return Err(method_not_allowed());
        };
        let call_verb = Verb::of(method, &path, &query);
        *verb = resource::metric(call_verb);
        let call = Call {
            server: self,
            user,
            share,
            scope: place.scope.expect("matched above"),
            path,
            query,
            raw_query: place.query.as_deref(),
            method,
            verb: call_verb,
            headers,
            inactive: place.inactive && !served_inactive(&place.path),
            blocks_connection: head.extensions.get::<BlocksConnection>().is_some(),
        };
        match hidden {
            None => call.answer(body).await,
            Some(hidden) => {
                Err(self.reveal(hidden, call.authorized().await.map(drop), &call.user).await)
            }
        }
    }

    /// The answer for a cluster that is not there: the truth for who may know it, else the
    /// refusal of a cluster that the caller may not enter.
    async fn reveal(&self, hidden: Hidden, asked: Result<(), Status>, user: &User) -> Status {
        match asked {
            Ok(()) => hidden.answer,
            Err(_) if hidden.may_know(&*self.surface.authorizer, user).await => hidden.answer,
            Err(refusal) => refusal,
        }
    }

    /// Everything that is no resource of a cluster.
    async fn other(
        self: &Arc<Self>,
        method: &http::Method,
        headers: &HeaderMap,
        mut place: Place,
        route: Route,
        user: &Arc<User>,
        share: Share,
    ) -> Result<Response<Body>, Status> {
        if place.path == "/metrics" {
            // The shard's own figures: no workspace has any.
            if place.scope.is_some() {
                let message = "shard-level endpoint not available at workspace scope";
                let reason = fp_object::status::Reason::NotImplemented;
                return Err(Status::new(501, reason, message));
            }
            place.scope = Some(ClusterScope::One(ClusterName::root()));
        }
        let virtual_workspace = place.path.starts_with("/services/");
        if virtual_workspace && user.name != ANONYMOUS {
            return Err(Status::not_implemented("The virtual workspace API under /services/"));
        }
        let asked = match &route {
            Route::Resource(path) => self.authorize_outside(method, path, &place, user).await,
            _ if place.scope.is_none() => self.authorize_path(method, &place, user).await,
            // Tenants can make it long: they write the rules.
            _ => share.work(pin!(self.authorize_path(method, &place, user))).await,
        };
        if let Some(hidden) = place.hidden.take() {
            // Health is open to everyone everywhere, so it says nothing about a cluster.
            if asked.is_err() || !Health::serves(&place.path) {
                return Err(self.reveal(hidden, asked, user).await);
            }
        }
        asked?;
        if place.inactive && !served_inactive(&place.path) {
            let name = place.scope.as_ref().and_then(|s| s.one()).map_or("", |c| c.as_str());
            let about = About { group: "core.kcp.io", resource: "logicalclusters", name };
            return Err(Status::forbidden(about, "logical cluster is marked inactive"));
        }
        let request = paths::PathRequest { server: self, headers, place: &place };
        let found = match route {
            Route::Discovery(found) => discovery::answer(&request, found).await,
            // A resource outside of every cluster: only masters come here.
            Route::Resource(_) => Err(Status::no_such_resource()),
            Route::NonResource => paths::answer(&request).await,
        };
        if !matches!(*method, http::Method::GET | http::Method::HEAD) {
            // Only what is there can refuse a method.
            return Err(match found {
                Err(status) if unknown::is_told_by(&status) => status,
                _ => method_not_allowed(),
            });
        }
        finish(found?, headers, place.query.as_deref(), share).await
    }

    /// A resource outside of every cluster.
    async fn authorize_outside(
        &self,
        method: &http::Method,
        path: &ResourcePath,
        place: &Place,
        user: &User,
    ) -> Result<(), Status> {
        let method = resource::method(method).ok_or_else(method_not_allowed)?;
        let query = resource::query(place.query.as_deref());
        let verb = Verb::of(method, path, &query);
        let scope = place.scope.as_ref();
        authorize::check(&*self.surface.authorizer, user, scope, verb, path, &query).await.map(drop)
    }

    async fn authorize_path(
        &self,
        method: &http::Method,
        place: &Place,
        user: &User,
    ) -> Result<(), Status> {
        let verb = match *method {
            http::Method::GET => "get",
            http::Method::HEAD => "head",
            http::Method::POST => "post",
            http::Method::PUT => "put",
            http::Method::PATCH => "patch",
            http::Method::DELETE => "delete",
            http::Method::OPTIONS => "options",
            _ => return Err(method_not_allowed()),
        };
        let attributes = Attributes::of_path(user, place.scope.as_ref(), verb, &place.path);
        let verdict = self.surface.authorizer.authorize(&attributes).await;
        if verdict.allowed() { Ok(()) } else { Err(authorize::forbidden(&attributes, &verdict)) }
    }
}

/// What the answer of a read gets on its way out: indentation for people, its share of the memory,
/// and compression when it is large.
pub async fn finish(
    mut response: Response<Body>,
    headers: &HeaderMap,
    query: Option<&str>,
    share: Share,
) -> Result<Response<Body>, Status> {
    answer::prettify(&mut response, headers, query);
    if let Body::Whole(Some(bytes)) = response.body_mut() {
        share.cover(bytes.len().min(COVERED_BYTES_MAX)).await?;
    }
    let response = response.map(|body| body.until_sent(share));
    Ok(answer::compress(response, headers))
}

/// What an inactive cluster still serves (`pkg/server/filters/inactivelogicalcluster.go`).
fn served_inactive(path: &str) -> bool {
    path.starts_with("/openapi") || path.starts_with("/apis/core.kcp.io/v1alpha1/logicalclusters")
}

fn method_not_allowed() -> Status {
    let message = "the server does not allow this method on the requested resource";
    Status::new(405, fp_object::status::Reason::MethodNotAllowed, message)
        .with_details(fp_object::status::Details::default())
}

/// Request ids: unique in this process, and in practice everywhere, without asking for
/// randomness each time.
struct Ids {
    seed: u64,
    next: AtomicU64,
}

impl Ids {
    fn new() -> Self {
        use std::hash::{BuildHasher, Hasher};
        let seed = std::hash::RandomState::new().build_hasher().finish();
        Self { seed, next: AtomicU64::new(0) }
    }

    /// In the form of a UUID.
    fn next(&self) -> HeaderValue {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        // An odd multiplier makes the counter's bits look unlike each other; it stays one to one.
        let n = self.next.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let bits = (u128::from(self.seed) << 64) | u128::from(n);
        let mut text = [b'-'; 36];
        let mut at = 0;
        for nibble in 0..32 {
            if matches!(nibble, 8 | 12 | 16 | 20) {
                at += 1;
            }
            let value = (bits >> (124 - 4 * nibble)) as usize & 15;
            text[at] = match nibble {
                12 => b'4',
                16 => HEX[value & 3 | 8],
                _ => HEX[value],
            };
            at += 1;
        }
        HeaderValue::from_bytes(&text).expect("hex digits and dashes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_uuids_and_differ() {
        let ids = Ids::new();
        let all: std::collections::HashSet<String> =
            (0..1000).map(|_| ids.next().to_str().unwrap().to_owned()).collect();
        assert_eq!(all.len(), 1000);
        let one = all.iter().next().unwrap();
        let dashes: Vec<usize> = one.match_indices('-').map(|(at, _)| at).collect();
        assert_eq!((one.len(), dashes), (36, vec![8, 13, 18, 23]), "{one}");
        assert_eq!(&one[14..15], "4");
    }
}
