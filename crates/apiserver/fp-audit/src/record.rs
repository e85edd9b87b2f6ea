//! Collects the audit data of a request and emits an event for each stage.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fp_auth::{Attributes, Decision, User, Verdict};
use fp_object::status::Status;
use fp_object::{Value, json};
use prometheus::{IntCounter, register_int_counter};
use time::OffsetDateTime;

use crate::encode::JsonWriter;
use crate::policy::{Level, Policy, RequestAuditConfig, Stage};
use crate::sink::{Sink, Ticket};

/// Larger objects are omitted from events. So are deeply nested objects, which tools like jq cannot
/// parse.
pub const OBJECT_BYTES_MAX: usize = 2 << 20;
const OBJECT_DEPTH_MAX: usize = 100;
const TRUNCATED: &str = r#","audit.k8s.io/truncated":"true""#;

static EVENTS: LazyLock<IntCounter> = LazyLock::new(|| {
    register_int_counter!("apiserver_audit_event_total", "Audit events that were generated.")
        .expect("a valid metric")
});

/// A server's policy and sinks.
pub struct Auditor {
    pub policy: Policy,
    pub sinks: Vec<Sink>,
}

/// Where a request came from, and when.
pub struct Origin<'a> {
    pub id: &'a str,
    pub received: OffsetDateTime,
    pub uri: &'a str,
    pub source_ips: &'a [IpAddr],
    pub user_agent: &'a str,
}

/// The audit data of one request. Each buffer holds encoded JSON fields, each preceded by a comma.
pub struct Record {
    auditor: Arc<Auditor>,
    config: RequestAuditConfig,
    received: OffsetDateTime,
    fields: Vec<u8>,
    /// `requestObject` and `responseObject`.
    objects: Vec<u8>,
    annotations: Vec<u8>,
    has_response_object: bool,
    is_truncated: bool,
    /// Set for anonymous and throttled requests. Anyone can send those at any rate, so a sink under
    /// pressure drops their events first.
    is_expendable: bool,
}

/// Lets a request wait for the blocking backends. If it is dropped, the event is still written
/// after a short delay.
#[derive(Default)]
pub struct Receipt(Vec<Ticket>);

impl Auditor {
    /// Starts a record if the policy selects the request. `request.user` must be the caller before
    /// impersonation.
    pub fn begin(
        self: &Arc<Self>,
        request: &Attributes<'_>,
        origin: &Origin<'_>,
    ) -> Option<Record> {
        let config = self.policy.evaluate(request)?;
        let mut fields = Vec::with_capacity(640);
        let mut json = JsonWriter(&mut fields);
        json.member("level", config.level.as_str()).member("auditID", origin.id);
        json.member("requestURI", origin.uri).member("verb", request.verb);
        json.key("user").user(request.user).member("userAgent", origin.user_agent);
        if !origin.source_ips.is_empty() {
            json.key("sourceIPs").value(&origin.source_ips);
        }
        json.key("requestReceivedTimestamp").time(origin.received);
        Some(Record {
            auditor: self.clone(),
            config,
            received: origin.received,
            fields,
            objects: Vec::new(),
            annotations: Vec::with_capacity(1024),
            has_response_object: false,
            is_truncated: false,
            is_expendable: matches!(&*request.user.name, "" | fp_auth::ANONYMOUS),
        })
    }

    /// Whether a request fails if its first event cannot be written.
    pub fn is_strict(&self) -> bool {
        self.sinks.iter().any(Sink::is_strict)
    }

    /// Writes all buffered events. Called at shutdown.
    pub async fn flush(&self) {
        futures_util::future::join_all(self.sinks.iter().map(Sink::flush)).await;
    }
}

impl Record {
    pub fn level(&self) -> Level {
        self.config.level
    }

    pub fn annotate(&mut self, key: &'static str, value: &str) {
        JsonWriter(&mut self.annotations).member(key, value);
    }

    pub fn set_impersonated(&mut self, user: &User) {
        JsonWriter(&mut self.fields).key("impersonatedUser").user(user);
    }

    /// Adds Kubernetes' annotations for the decision and kcp's annotations for each check. As in
    /// kcp, a check that passes reports the final decision.
    pub fn set_verdict(&mut self, verdict: &Verdict) {
        let (overall, check_decision) = match verdict.decision {
            Decision::Allow => ("allow", "Allowed"),
            Decision::Deny => ("forbid", "Denied"),
            Decision::NoOpinion => ("forbid", "NoOpinion"),
        };
        self.annotate("authorization.k8s.io/decision", overall);
        self.annotate("authorization.k8s.io/reason", &verdict.reason);
        let mut json = JsonWriter(&mut self.annotations);
        for check in &verdict.checks {
            const PREFIX: &str = ",\"request.auth.kcp.io/";
            let decision = if check.has_no_opinion { "NoOpinion" } else { check_decision };
            json.raw(PREFIX).raw(check.name).raw("-decision\":").string(decision);
            json.raw(PREFIX).raw(check.name).raw("-reason\":").string(&check.reason);
        }
    }

    pub fn set_request_object(&mut self, object: Value) {
        self.add_object("requestObject", object);
    }

    /// Only the first call has an effect.
    pub fn set_response_object(&mut self, object: Value) {
        if !std::mem::replace(&mut self.has_response_object, true) {
            self.add_object("responseObject", object);
        }
    }

    /// Notes that an object was too large to be recorded.
    pub fn set_truncated(&mut self) {
        self.is_truncated = true;
    }

    /// Records the response code, and the error if the request failed.
    pub fn set_status(&mut self, code: u16, error: Option<&Status>) {
        self.is_expendable |= code == 429;
        let mut json = JsonWriter(&mut self.fields);
        json.key("responseStatus").raw("{\"metadata\":{}");
        if let Some(error) = error {
            json.member("status", "Failure").member("message", &error.message);
            json.member("reason", error.reason.as_str());
            if let Some(details) = &error.details {
                json.key("details").raw("{").member("name", &details.name);
                json.member("group", &details.group).member("kind", &details.kind).raw("}");
            }
        }
        json.key("code").raw(itoa::Buffer::new().format(code)).raw("}");
    }

    /// Passes the event of a stage to all sinks, unless the policy omits the stage.
    pub fn emit(&self, stage: Stage, request: &Attributes<'_>) -> Receipt {
        if self.config.omits(stage) {
            return Receipt::default();
        }
        EVENTS.inc();
        let at =
            if stage == Stage::RequestReceived { self.received } else { OffsetDateTime::now_utc() };
        let encode = |out: &mut Vec<u8>, with_objects: bool| {
            let mut json = JsonWriter(out);
            json.raw(r#"{"kind":"Event","apiVersion":"audit.k8s.io/v1""#);
            json.member("stage", stage.as_str()).raw(&self.fields).key("stageTimestamp").time(at);
            if request.path.is_none() {
                json.key("objectRef").object_ref(request);
            }
            if with_objects {
                json.raw(&self.objects);
            }
            let mark = if self.is_truncated || !with_objects { TRUNCATED } else { "" };
            match (self.annotations.get(1..), mark.get(1..)) {
                (Some(fields), _) => {
                    json.key("annotations").raw("{").raw(fields).raw(mark).raw("}")
                }
                (None, Some(mark)) => json.key("annotations").raw("{").raw(mark).raw("}"),
                (None, None) => &mut json,
            }
            .raw("}\n");
        };
        Receipt(
            self.auditor
                .sinks
                .iter()
                .filter_map(|sink| sink.submit(self.is_expendable, encode))
                .collect(),
        )
    }

    fn add_object(&mut self, key: &'static str, mut object: Value) {
        if self.config.omit_managed_fields {
            let items = object.get_mut("items").and_then(Value::as_array_mut);
            items.into_iter().flatten().for_each(drop_managed_fields);
            drop_managed_fields(&mut object);
        }
        if json::depth(&object) > OBJECT_DEPTH_MAX || json::encoded_len(&object) > OBJECT_BYTES_MAX
        {
            return self.set_truncated();
        }
        JsonWriter(&mut self.objects).key(key).raw(json::to_vec(&object));
    }
}

impl Receipt {
    /// Stops waiting for busy backends, unless they are strict. This is meant for reads: at
    /// thousands of reads per second, one audit write per read would add 20% to their cost.
    pub fn skip_busy(&mut self) {
        self.0.retain(|ticket| ticket.is_required || !ticket.is_sink_busy());
    }

    /// Waits for all blocking backends. Returns false if a backend's buffer was full, or if a
    /// strict backend failed or timed out.
    pub async fn wait(self, timeout: Duration) -> bool {
        let mut may_proceed = true;
        for ticket in self.0 {
            may_proceed &= tokio::time::timeout(timeout, ticket.wait()).await == Ok(true)
                || !ticket.is_required;
        }
        may_proceed
    }
}

fn drop_managed_fields(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
}
