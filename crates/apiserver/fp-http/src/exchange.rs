//! Per-request state that lives from the request headers to the last byte of the response.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fp_net::Peer;
use fp_verbs::limits::fairness::pacing::Pacer;
use fp_verbs::limits::memory::OverheadPermit;
use fp_verbs::request::Action;
use fp_verbs::{RequestContext, Surface, context};
use futures_util::stream;
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderMap, Method};

use crate::body::Body;
use crate::inflight::InflightGuard;
use crate::response::AUDIT_ID;

/// The verb of a request whose method we do not serve.
pub const UNKNOWN_VERB: &str = "unknown";

/// If a client sends a longer `Audit-ID`, the server generates its own.
const AUDIT_ID_BYTES_MAX: usize = 256;
/// How much of the URI and the user agent is kept for logs and audit.
const URI_BYTES_MAX: usize = 4 << 10;
const USER_AGENT_BYTES_MAX: usize = 1 << 10;
const FORWARDED_MAX: usize = 8;
/// A streamed response is charged to its workspace whenever it has used this much time.
const CHARGE_INTERVAL: Duration = Duration::from_millis(1);

pub struct Exchange {
    pub context: RequestContext,
    pub pacer: Pacer,
    /// Accounts for the memory of a long request head, parts of which are copied into the context.
    pub long_head: Option<OverheadPermit>,
}

impl Exchange {
    /// Creates the context from those parts of the request head that cannot fail to parse.
    pub fn begin(head: &Parts, peer: &Peer, shard: Arc<Surface>) -> Box<Self> {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let truncate = |text: &str, max| text[..text.floor_char_boundary(max)].to_owned();
        let id = header(AUDIT_ID).filter(|id| (1..=AUDIT_ID_BYTES_MAX).contains(&id.len()));
        let id = id.map_or_else(context::new_id, str::to_owned);
        let unparsed = Action::Path { verb: path_verb(&head.method), path: String::new() };
        let mut context = RequestContext::new(id, shard, unparsed);
        context.uri = truncate(target(head), URI_BYTES_MAX);
        context.request.user_agent =
            truncate(header(USER_AGENT).unwrap_or(""), USER_AGENT_BYTES_MAX);
        context.source_ips = source_ips(&head.headers, peer.addr.ip().to_canonical());
        Box::new(Self { pacer: Pacer::unlimited(context.meter.clone()), context, long_head: None })
    }

    /// Finishes the request. For a streamed body, keeps the request alive and paced until the
    /// stream ends.
    pub fn attach_to_body(
        mut self: Box<Self>,
        body: Body,
        inflight_guard: Option<InflightGuard>,
    ) -> Body {
        let Body::Stream(mut frames) = body else { return body };
        Body::stream(stream::poll_fn(move |cx| {
            let (exchange, _keep_alive) = (&mut self, &inflight_guard);
            if exchange.context.meter.total() >= CHARGE_INTERVAL {
                exchange.context.charge(0);
            }
            std::task::ready!(exchange.pacer.poll_ready(cx));
            exchange.pacer.poll_measured(|| frames.as_mut().poll_next(cx))
        }))
    }
}

/// Returns the raw path and query of a request.
pub fn target(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/", |target| target.as_str())
}

/// Returns the verb of a non-resource request.
pub fn path_verb(method: &Method) -> &'static str {
    match *method {
        Method::GET => "get",
        Method::HEAD => "head",
        Method::POST => "post",
        Method::PUT => "put",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        Method::OPTIONS => "options",
        _ => UNKNOWN_VERB,
    }
}

/// Returns the addresses claimed by forwarding headers, followed by the peer address, as in
/// Kubernetes. Only the last one can be trusted.
fn source_ips(headers: &HeaderMap, peer: IpAddr) -> Vec<IpAddr> {
    let claimed = ["x-forwarded-for", "x-real-ip"].into_iter();
    let claimed = claimed
        .filter_map(|name| headers.get(name)?.to_str().ok())
        .flat_map(|list| list.split(','));
    let claimed = claimed.take(FORWARDED_MAX).filter_map(|ip| ip.trim().parse().ok());
    let mut ips: Vec<IpAddr> = claimed.chain([peer]).collect();
    ips.dedup();
    ips
}
