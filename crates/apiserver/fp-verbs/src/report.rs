//! What a finished request leaves behind: the fields of its span, a log line and metrics.

pub(crate) mod audited;
mod metrics;
mod throttle;
pub mod usage;

use std::net::IpAddr;
use std::time::Duration;

use fp_auth::{Attributes, User};
use fp_base::ClusterScope;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use tracing::field::Empty;
use tracing::{Level, Span};

use crate::request::Request;

/// The log target that `-v=3` enables in order to log every request.
pub const ALL_REQUESTS: &str = "fp_verbs::all_requests";

/// A request that takes longer is logged, as in Kubernetes' request traces.
const SLOW: Duration = Duration::from_millis(500);
/// Texts that clients control are cut off at this length.
const TEXT_BYTES_MAX: usize = 512;

/// The facts about a finished request.
pub struct Report<'a> {
    pub id: &'a str,
    pub uri: &'a str,
    pub peer: Option<&'a IpAddr>,
    pub workspace: &'a str,
    pub caller: &'a User,
    pub attributes: Attributes<'a>,
    pub request: &'a Request,
    pub resource: Option<&'a ResourceInfo>,
    pub denied_because: Option<&'a str>,
    pub code: u16,
    pub error: Option<&'a Status>,
    pub queued: Duration,
    /// The duration, or for a long-running request the time until its response began.
    pub latency: Duration,
    pub duration: Duration,
}

/// Opens the span of a request. It costs nothing unless traces are exported.
pub fn span() -> Span {
    tracing::info_span!(
        "request",
        otel.kind = "server",
        otel.status_code = Empty,
        audit_id = Empty,
        cluster = Empty,
        verb = Empty,
        group = Empty,
        resource = Empty,
        user = Empty,
        url.path = Empty,
        http.response.status_code = Empty,
    )
}

impl Report<'_> {
    pub fn trace(&self, span: &Span) {
        if span.is_disabled() {
            return;
        }
        span.record("audit_id", self.id)
            .record("cluster", self.cluster())
            .record("verb", self.attributes.verb)
            .record("group", cut(self.attributes.group))
            .record("resource", cut(self.attributes.resource))
            .record("user", cut(&self.attributes.user.name))
            .record("url.path", self.uri.split('?').next().map(cut))
            .record("http.response.status_code", i64::from(self.code))
            .record("otel.status_code", (self.code >= 500).then_some("error"));
    }

    pub fn count(&self) {
        metrics::count(&self.attributes, self.request, self.resource, self.code, self.duration);
    }

    pub fn log(&self, is_health_check: bool) {
        let logs_all = tracing::event_enabled!(target: ALL_REQUESTS, Level::DEBUG);
        let message = match self.code {
            400.. if !is_health_check => "request failed",
            _ if self.latency >= SLOW => "request was slow",
            _ if logs_all => "request",
            _ => return,
        };
        let n_skipped =
            if logs_all { Some(0) } else { throttle::admit((&self.caller.name, self.code)) };
        let Some(n_skipped) = n_skipped else { return };
        let user = &self.attributes.user.name;
        macro_rules! log {
            ($level:expr) => {
                tracing::event!(
                    $level,
                    code = self.code,
                    verb = self.attributes.verb,
                    uri = cut(self.uri),
                    user = cut(&self.caller.name),
                    impersonated = (*user != self.caller.name).then(|| cut(user)),
                    workspace = (!self.workspace.is_empty()).then(|| cut(self.workspace)),
                    cluster = self.cluster(),
                    latency = ?self.latency,
                    queued = (!self.queued.is_zero()).then(|| debug(self.queued)),
                    error = self.error.map(|error| cut(&error.message)),
                    denied_because = self.denied_because.map(cut),
                    source_ip = self.peer.map(display),
                    user_agent = cut(&self.request.user_agent),
                    audit_id = self.id,
                    skipped_lines = (n_skipped > 0).then_some(n_skipped),
                    "{message}"
                )
            };
        }
        if self.code >= 500 && !is_health_check { log!(Level::WARN) } else { log!(Level::INFO) }
    }

    fn cluster(&self) -> Option<&str> {
        self.attributes.cluster.map(|scope| match scope {
            ClusterScope::One(name) => name.as_str(),
            ClusterScope::All => "*",
        })
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
