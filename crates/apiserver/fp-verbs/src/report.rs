//! Reports finished requests to traces, logs and metrics.

pub(crate) mod audit;
pub(crate) mod metrics;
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

/// Requests that take longer than this are logged, as in Kubernetes' request traces.
const SLOW_THRESHOLD: Duration = Duration::from_millis(500);
/// Client-controlled strings are truncated to this length.
const TEXT_BYTES_MAX: usize = 512;

/// A summary of a finished request.
pub struct Report<'a> {
    pub audit_id: &'a str,
    pub uri: &'a str,
    pub source_ip: Option<&'a IpAddr>,
    pub workspace: &'a str,
    pub caller: &'a User,
    pub attributes: Attributes<'a>,
    pub request: &'a Request,
    pub resource: Option<&'a ResourceInfo>,
    pub denied_because: Option<&'a str>,
    pub code: u16,
    pub error: Option<&'a Status>,
    pub queued: Duration,
    /// For a watch, the time until the response started. Otherwise the same as `duration`.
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
    pub fn record_span(&self, span: &Span) {
        if span.is_disabled() {
            return;
        }
        span.record("audit_id", self.audit_id)
            .record("cluster", self.cluster())
            .record("verb", self.attributes.verb)
            .record("group", truncate(self.attributes.group))
            .record("resource", truncate(self.attributes.resource))
            .record("user", truncate(&self.attributes.user.name))
            .record("url.path", self.uri.split('?').next().map(truncate))
            .record("http.response.status_code", i64::from(self.code))
            .record("otel.status_code", (self.code >= 500).then_some("error"));
    }

    pub fn record_metrics(&self) {
        metrics::record(&self.attributes, self.request, self.resource, self.code, self.duration);
    }

    pub fn log(&self, is_health_check: bool) {
        let logs_all = tracing::event_enabled!(target: ALL_REQUESTS, Level::DEBUG);
        let message = match self.code {
            400.. if !is_health_check => "request failed",
            _ if self.latency >= SLOW_THRESHOLD => "request was slow",
            _ if logs_all => "request",
            _ => return,
        };
        let n_skipped = if logs_all {
            Some(0)
        } else {
            throttle::admit((crate::limits::memory::payer(self.caller), self.code))
        };
        let Some(n_skipped) = n_skipped else { return };
        let user = &self.attributes.user.name;
        macro_rules! log {
            ($level:expr) => {
                tracing::event!(
                    $level,
                    code = self.code,
                    verb = self.attributes.verb,
                    uri = truncate(self.uri),
                    user = truncate(&self.caller.name),
                    impersonated = (*user != self.caller.name).then(|| truncate(user)),
                    workspace = (!self.workspace.is_empty()).then(|| truncate(self.workspace)),
                    cluster = self.cluster(),
                    latency = ?self.latency,
                    queued = (!self.queued.is_zero()).then(|| debug(self.queued)),
                    error = self.error.map(|error| self.loggable(error)),
                    denied_because = self.denied_because.map(truncate),
                    source_ip = self.source_ip.map(display),
                    user_agent = truncate(&self.request.user_agent),
                    audit_id = self.audit_id,
                    skipped_lines = (n_skipped > 0).then_some(n_skipped),
                    "{message}"
                )
            };
        }
        if self.code >= 500 && !is_health_check { log!(Level::WARN) } else { log!(Level::INFO) }
    }

    /// Returns the message of an error, unless it could quote a credential from the request body.
    fn loggable<'s>(&self, error: &'s Status) -> &'s str {
        let Attributes { resource, subresource, .. } = self.attributes;
        let has_credentials =
            matches!(resource, "secrets" | "tokenreviews") || subresource == "token";
        let may_quote_body = matches!(self.code, 400 | 422 | 500);
        if has_credentials && may_quote_body {
            error.reason.as_str()
        } else {
            truncate(&error.message)
        }
    }

    fn cluster(&self) -> Option<&str> {
        self.attributes.cluster.map(|scope| match scope {
            ClusterScope::One(name) => name.as_str(),
            ClusterScope::All => "*",
        })
    }
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
