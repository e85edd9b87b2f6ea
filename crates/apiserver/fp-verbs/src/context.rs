//! The request context: everything that is known about a request so far.
//!
//! `fp_http`'s pipeline fills it in step by step, and [`crate::LocalClient`] does so for the
//! server's own writes.
//!
//! Invariant: dropping the context logs, counts and audits the request, so a request that is
//! cancelled or panics is reported too.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

pub use fp_audit::Stage;
use fp_audit::{Level, Origin, Receipt, Record};
use fp_auth::login::Login;
use fp_auth::{Attributes, User, Verdict};
use fp_base::{ClusterScope, well_known};
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use time::OffsetDateTime;
use tracing::Span;

use crate::authorize;
use crate::limits::keyed_lock::KeyedLock;
use crate::limits::memory;
use crate::report::usage::Meter;
use crate::report::{self, Report};
use crate::request::{Action, Request};
use crate::surface::{Gate, Resolution, Surface};

/// nginx's code for a request that the client has cancelled.
const CANCELLED: u16 = 499;

/// How long a request waits for a blocking audit backend. Anyone can send requests that fail, and
/// they hold no seat, so they only wait briefly.
const AUDIT_WAIT: Duration = Duration::from_secs(10);
const AUDIT_WAIT_IF_FAILED: Duration = Duration::from_millis(100);
/// The interval at which an idle watch repeats its gate's check.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between one user's checks, as a multiple of the time that the last one took.
const RECHECK_PAUSE_FACTOR: u32 = 100;
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The user of a request that has not been authenticated.
static EMPTY_USER: LazyLock<Arc<User>> = LazyLock::new(Arc::default);

pub struct RequestContext {
    /// The audit ID.
    pub id: String,
    pub received: Instant,
    /// The addresses that proxies have reported, then the peer's.
    pub source_ips: Vec<IpAddr>,
    /// The request target as it was sent.
    pub uri: String,
    pub span: Span,

    pub surface: Arc<Surface>,
    /// The workspace as the URL names it: a path, a cluster name or `*`.
    pub workspace: String,
    pub cluster: Option<ClusterScope>,
    pub action: Action,
    pub request: Request,
    /// Health checks never wait for the queue or for audit, and their failures are not logged.
    pub is_health_check: bool,
    /// A write by the server itself.
    pub(crate) is_internal: bool,

    /// The authenticated user, before impersonation.
    pub caller: Arc<User>,
    /// `None` until the caller has been authenticated, and for the server's own writes.
    pub login: Option<Arc<Login>>,
    /// The reason why authentication failed, for the log.
    pub authentication_error: Option<String>,
    /// The user after impersonation.
    pub user: Arc<User>,
    /// How long the request has waited in the queue.
    pub queued: Duration,
    pub meter: Meter,
    pub warnings: Vec<String>,
    /// The name of the object being created, which is not part of the URL.
    pub(crate) created_name: Option<String>,
    verdict: Option<Verdict>,
    resource: Option<Arc<ResourceInfo>>,
    audit: AuditState,
    code: u16,
    error: Option<Status>,
    /// When the response of a long-running request began.
    streaming_since: Option<Instant>,
}

/// Proof that a request is authorized. Only then is its body read.
pub struct Authorized(());

/// See [`RequestContext::recheck`].
pub struct Recheck {
    gate: Option<Gate>,
    login: Option<Arc<Login>>,
    action: Action,
    user: Arc<User>,
    cluster: Option<ClusterScope>,
}

enum AuditState {
    NotStarted,
    Open(Record),
    /// The last event has been emitted, or the request is not audited.
    Done,
}

/// Generates an audit ID.
pub fn new_id() -> String {
    let uuid = uuid::Builder::from_random_bytes(fastrand::u128(..).to_le_bytes()).into_uuid();
    uuid.hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()).to_owned()
}

impl Recheck {
    /// Waits until the gate denies the request. A user can open many watches and make their checks
    /// expensive, so those take turns.
    pub async fn wait_until_denied(&self) {
        static TURNS: LazyLock<KeyedLock<String>> = LazyLock::new(KeyedLock::default);
        if self.gate.is_none() {
            // Without a gate, it is enough to check the login before each batch of events.
            return std::future::pending().await;
        }
        let payer = memory::payer(self.user.impersonator.as_ref().unwrap_or(&self.user));
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let _turn = TURNS.lock(payer.to_string()).await;
            let started = Instant::now();
            if !self.is_allowed().await {
                return;
            }
            tokio::time::sleep((started.elapsed() * RECHECK_PAUSE_FACTOR).min(RECHECK_PAUSE_MAX))
                .await;
        }
    }

    pub async fn is_allowed(&self) -> bool {
        if self.login.as_ref().is_some_and(|login| login.is_revoked()) {
            return false;
        }
        let Some(gate) = &self.gate else { return true };
        gate(&self.action.attributes(&self.user, self.cluster.as_ref())).await.allowed()
    }
}

impl RequestContext {
    pub fn new(id: String, surface: Arc<Surface>, action: Action) -> Self {
        Self {
            id,
            received: Instant::now(),
            source_ips: Vec::new(),
            uri: String::new(),
            span: report::span(),
            surface,
            workspace: String::new(),
            cluster: None,
            action,
            request: Request::default(),
            is_health_check: false,
            is_internal: false,
            caller: EMPTY_USER.clone(),
            login: None,
            authentication_error: None,
            user: EMPTY_USER.clone(),
            queued: Duration::ZERO,
            meter: Meter::default(),
            warnings: Vec::new(),
            created_name: None,
            verdict: None,
            resource: None,
            audit: AuditState::NotStarted,
            code: CANCELLED,
            error: None,
            streaming_since: None,
        }
    }

    pub fn set_caller(&mut self, caller: Arc<User>) {
        self.user = caller.clone();
        self.caller = caller;
    }

    /// Returns the user whose limits apply to this request.
    ///
    /// This is normally the caller, who could otherwise evade the limits by impersonating many
    /// users. A member of `system:masters` can be a proxy, so its requests are charged to the
    /// impersonated user.
    pub fn payer(&self) -> &User {
        if self.caller.is_master() { &self.user } else { &self.caller }
    }

    /// Returns the user that admission and the verbs see. A virtual workspace can override it.
    pub fn acting_user(&self) -> &Arc<User> {
        self.verdict.as_ref().and_then(|verdict| verdict.acts_as.as_ref()).unwrap_or(&self.user)
    }

    pub fn attributes(&self) -> Attributes<'_> {
        let attributes = self.action.attributes(&self.user, self.cluster.as_ref());
        Attributes { name: self.created_name.as_deref().unwrap_or(attributes.name), ..attributes }
    }

    /// Emits the `RequestReceived` event.
    pub fn begin_audit(&mut self) -> Receipt {
        self.open_record();
        let AuditState::Open(record) = &self.audit else { return Receipt::default() };
        record.emit(Stage::RequestReceived, &self.attributes())
    }

    /// Makes a write wait for its `RequestReceived` event, so that a crash cannot leave a change
    /// without a trace. In strict mode, reads wait too.
    pub async fn await_audit(&self, received: Receipt) -> Result<(), Status> {
        let Some(auditor) = &self.surface.auditor else { return Ok(()) };
        let must_wait = self.waits_for_audit() && (!self.action.is_read() || auditor.is_strict());
        if must_wait && !received.wait(AUDIT_WAIT).await {
            return Err(Status::internal("failed to store audit event"));
        }
        Ok(())
    }

    /// Authorizes the request with the surface's gate or authorizer.
    ///
    /// # Errors
    /// 403 if the request is denied, or 400 if its name or namespace is invalid.
    pub async fn authorize(&mut self) -> Result<Authorized, Status> {
        if let Action::Resource { path, .. } = &self.action {
            authorize::check_names(path)?;
        }
        let attributes = self.action.attributes(&self.user, self.cluster.as_ref());
        let verdict = self.verdict.insert(self.surface.authorize(&attributes).await);
        if verdict.allowed() {
            Ok(Authorized(()))
        } else {
            Err(authorize::forbidden(&attributes, verdict))
        }
    }

    /// Returns a handle for repeating the checks whose result can change: the gate's, and that of a
    /// revocable login. A watch repeats them before it sends events.
    pub fn recheck(&self) -> Option<Box<Recheck>> {
        let gate = self.surface.gate.clone();
        let login = self.login.clone().filter(|login| !login.revocation_checks.is_empty());
        (gate.is_some() || login.is_some()).then(|| {
            let (user, cluster) = (self.user.clone(), self.cluster.clone());
            Box::new(Recheck { gate, login, action: self.action.clone(), user, cluster })
        })
    }

    /// Returns the definition of the requested resource. It is only resolved once, so all steps see
    /// the same definition.
    pub fn resource(&mut self) -> Result<Arc<ResourceInfo>, Status> {
        if let Some(info) = &self.resource {
            return Ok(info.clone());
        }
        let (Action::Resource { path, .. }, Some(scope)) = (&self.action, &self.cluster) else {
            return Err(Status::no_such_resource());
        };
        let (identity, partial) = (path.identity.as_deref(), self.request.partial);
        match self.surface.resolver.resolve(scope, &path.group, &path.resource, identity, partial) {
            Resolution::Found(info) => Ok(self.resource.insert(info).clone()),
            Resolution::Unknown => Err(Status::no_such_resource()),
            Resolution::Unavailable(reason) => Err(Status::unavailable(reason)),
        }
    }

    /// Records the outcome, and waits until blocking audit backends have its event. The stage is
    /// `ResponseStarted` for a long-running request, which completes when the context is dropped.
    pub async fn finish(&mut self, stage: Stage, code: u16, error: Option<Status>) {
        (self.code, self.error) = (code, error);
        // Free the body: it no longer counts against the memory budget.
        self.request.body = Default::default();
        let mut receipt = self.emit_outcome(stage);
        if self.action.is_read() {
            receipt.skip_busy();
        }
        if stage == Stage::ResponseStarted {
            self.streaming_since = Some(Instant::now());
            self.request.query = Vec::new();
        }
        if self.waits_for_audit() {
            receipt.wait(if code < 400 { AUDIT_WAIT } else { AUDIT_WAIT_IF_FAILED }).await;
        }
    }

    /// Charges the time measured so far to the workspace. Only authorized requests count, so that
    /// outsiders cannot make a workspace look expensive.
    pub fn charge(&self, n_requests: u64) {
        if let Some(cluster) = &self.cluster
            && !self.is_health_check
            && self.verdict.as_ref().map_or(self.is_internal, Verdict::allowed)
        {
            self.surface.usage.add(cluster, self.meter.take(), n_requests);
        }
    }

    /// Returns the audit record if the request is audited at this level or higher.
    pub(crate) fn audit_at(&mut self, level: Level) -> Option<&mut Record> {
        match &mut self.audit {
            AuditState::Open(record) if record.level() >= level => Some(record),
            _ => None,
        }
    }

    /// Internal writes and health checks never wait, so that a stalled audit backend cannot cost
    /// the server its leader lease or fail its liveness probe.
    fn waits_for_audit(&self) -> bool {
        !self.is_internal && !self.is_health_check
    }

    fn open_record(&mut self) {
        if matches!(self.audit, AuditState::NotStarted) {
            self.audit = self.new_record().map_or(AuditState::Done, AuditState::Open);
        }
    }

    fn new_record(&self) -> Option<Record> {
        let auditor = self.surface.auditor.as_ref()?;
        let origin = Origin {
            id: &self.id,
            received: OffsetDateTime::now_utc() - self.received.elapsed(),
            uri: &self.uri,
            source_ips: &self.source_ips,
            user_agent: &self.request.user_agent,
        };
        let mut record =
            auditor.begin(&Attributes { user: &self.caller, ..self.attributes() }, &origin)?;
        if let Some(ClusterScope::One(cluster)) = &self.cluster {
            record.annotate(well_known::AUDIT_WORKSPACE, cluster.as_str());
            record.annotate(well_known::CLUSTER, cluster.as_str());
            let needs_lookup = !self.workspace.starts_with("root:");
            let path =
                needs_lookup.then(|| self.surface.directory.workspace_path(cluster)).flatten();
            record.annotate(well_known::PATH, path.as_deref().unwrap_or(&self.workspace));
        } else {
            record.annotate(well_known::PATH, &self.workspace);
        }
        Some(record)
    }

    fn emit_outcome(&mut self, stage: Stage) -> Receipt {
        self.open_record();
        let AuditState::Open(mut record) = std::mem::replace(&mut self.audit, AuditState::Done)
        else {
            return Receipt::default();
        };
        if self.streaming_since.is_none() {
            if !Arc::ptr_eq(self.acting_user(), &self.caller) {
                record.set_impersonated(self.acting_user());
            }
            self.verdict.iter().for_each(|verdict| record.set_verdict(verdict));
            record.set_status(self.code, self.error.as_ref());
            if let Some(error) = &self.error
                && record.level() == Level::RequestResponse
                && self.verdict.as_ref().is_none_or(Verdict::allowed)
            {
                record.set_response_object(error.to_json());
            }
        }
        // Kubernetes records a failed authentication as a single `ResponseStarted` event.
        let event_stage =
            if self.code == 401 && self.error.is_some() { Stage::ResponseStarted } else { stage };
        let receipt = record.emit(event_stage, &self.attributes());
        if stage == Stage::ResponseStarted {
            self.audit = AuditState::Open(record);
        }
        receipt
    }
}

impl Drop for RequestContext {
    fn drop(&mut self) {
        self.emit_outcome(Stage::ResponseComplete);
        self.charge(1);
        let duration = self.received.elapsed();
        let denial = self.verdict.as_ref().filter(|v| !v.allowed()).and_then(|v| v.checks.last());
        let report = Report {
            audit_id: &self.id,
            uri: &self.uri,
            source_ip: self.source_ips.last(),
            workspace: &self.workspace,
            caller: &self.caller,
            attributes: self.attributes(),
            request: &self.request,
            resource: self.resource.as_deref(),
            denied_because: denial
                .map(|check| &*check.reason)
                .or(self.authentication_error.as_deref()),
            code: self.code,
            error: self.error.as_ref(),
            queued: self.queued,
            latency: self.streaming_since.map_or(duration, |since| since - self.received),
            duration,
        };
        report.record_span(&self.span);
        // Controllers log their own failures, and have their own metrics.
        if !self.is_internal {
            report.log(self.is_health_check);
            report.record_metrics();
        }
    }
}
