//! What an HTTP request holds from its head to the last byte of its response.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fp_net::Peer;
use fp_verbs::limits::fairness::pacing::Pacer;
use fp_verbs::limits::memory::Spare;
use fp_verbs::request::Action;
use fp_verbs::{RequestContext, Surface, context};
use futures_util::stream;
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderMap, Method};

use crate::answer::AUDIT_ID;
use crate::body::Body;
use crate::inflight::Counted;

/// The verb of a request whose method we do not serve.
pub const UNKNOWN_VERB: &str = "unknown";

/// If a client sends a longer `Audit-ID`, the server generates its own.
const AUDIT_ID_BYTES_MAX: usize = 256;
/// How much of the URI and the user agent is kept for logs and audit.
const URI_BYTES_MAX: usize = 4 << 10;
const USER_AGENT_BYTES_MAX: usize = 1 << 10;
const FORWARDED_MAX: usize = 8;
/// A streamed response is charged to its workspace whenever it has used this much time.
const CHARGE_EVERY: Duration = Duration::from_millis(1);

pub struct Exchange {
    pub context: RequestContext,
    pub pacer: Pacer,
    /// Covers the memory of a long head, parts of which stay in the context.
    pub long_head: Option<Spare>,
}

impl Exchange {
    /// Starts the context with what can be read from the head without failing.
    pub fn begin(head: &Parts, peer: &Peer, shard: Arc<Surface>) -> Box<Self> {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let cut = |text: &str, max| text[..text.floor_char_boundary(max)].to_owned();
        let id = header(AUDIT_ID).filter(|id| (1..=AUDIT_ID_BYTES_MAX).contains(&id.len()));
        let id = id.map_or_else(context::new_id, str::to_owned);
        let unparsed = Action::Path { verb: path_verb(&head.method), path: String::new() };
        let mut context = RequestContext::new(id, shard, unparsed);
        context.uri = cut(target(head), URI_BYTES_MAX);
        context.request.user_agent = cut(header(USER_AGENT).unwrap_or(""), USER_AGENT_BYTES_MAX);
        context.source_ips = source_ips(&head.headers, peer.addr.ip().to_canonical());
        Box::new(Self { pacer: Pacer::unlimited(context.meter.clone()), context, long_head: None })
    }

    /// Ends the request, or for a streamed body, keeps pacing it and ends it with the stream.
    pub fn follow(mut self: Box<Self>, body: Body, counted: Option<Counted>) -> Body {
        let Body::Stream(mut frames) = body else { return body };
        Body::stream(stream::poll_fn(move |cx| {
            let (exchange, _until_the_end) = (&mut self, &counted);
            if exchange.context.meter.total() >= CHARGE_EVERY {
                exchange.context.charge(0);
            }
            std::task::ready!(exchange.pacer.poll_ready(cx));
            exchange.pacer.poll_measured(|| frames.as_mut().poll_next(cx))
        }))
    }
}

/// The path and query of a request, as they were sent.
pub fn target(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/", |target| target.as_str())
}

/// The verb of a request that is not for a resource.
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

/// As in Kubernetes: the addresses that the headers claim, then the only one that can be trusted.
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
