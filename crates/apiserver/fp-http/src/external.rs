//! Forwards requests to an external backend, as kcp-front-proxy does.
//!
//! We authenticate the caller and pass the user on in headers. The backend is responsible for
//! authorization.
//!
//! Invariant: the backend never sees the client's credentials or any identity headers that the
//! client sent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fp_auth::{User, Verdict};
use fp_net::Upstream;
use fp_object::status::{Reason, Status};
use fp_verbs::limits::memory::MemoryReservation;
use fp_verbs::request::query_flag;
use fp_verbs::surface::Gate;
use fp_verbs::{RequestContext, Surface};
use futures_util::{StreamExt, TryStreamExt};
use http::header::{CONNECTION, UPGRADE};
use http::request::{Builder, Parts};
use http::{HeaderMap, HeaderName, Request, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::body::{self, Body, RequestBody};
use crate::drain::Drain;
use crate::exchange;
use crate::response::AUDIT_ID;

/// The memory reserved per backend connection. This also limits the number of connections per user.
const CONNECTION_BYTES: usize = 64 << 10;
/// How often an unreachable backend is logged. Anyone can cause that error.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The characters of an extra's key that are escaped in a header name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// Headers that only apply to one connection (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Prefixes of request headers that are dropped or overwritten.
const STRIPPED_HEADER_PREFIXES: [&str; 11] = [
    "forwarded",
    "authorization",
    "impersonate-",
    "x-remote-",
    "x-kcp-internal-",
    "x-forwarded-",
    "x-real-ip",
    "audit-id",
    "host",
    "expect",
    "content-length",
];

pub struct ExternalBackend {
    pub upstream: Upstream,
    pub user_header: HeaderName,
    pub group_header: HeaderName,
    pub extra_header_prefix: HeaderName,
}

impl ExternalBackend {
    /// Returns a surface whose gate allows all requests.
    pub(crate) fn surface(&self, shard: &Surface) -> Arc<Surface> {
        let gate: Gate =
            Arc::new(|_| Box::pin(async { Verdict::allow("delegated to an external backend") }));
        Arc::new(Surface { gate: Some(gate), ..shard.clone() })
    }

    pub(crate) async fn forward(
        &self,
        context: &RequestContext,
        head: &Parts,
        body: &mut impl RequestBody,
        reservation: &MemoryReservation,
        drain: &Drain,
    ) -> Result<Response<Body>, Status> {
        if head.headers.contains_key(UPGRADE) {
            return Err(Status::not_implemented("A protocol upgrade to an external backend"));
        }
        // Some servers read `..;` as `..`.
        if context.attributes().path.is_some_and(|path| path.contains("/..;")) {
            return Err(Status::bad_request("the request target has a dot segment"));
        }
        let body = body::read(body, reservation).await?;
        let request = self.build_request(context, head, body).map_err(|error| {
            Status::bad_request(format!("the request cannot be forwarded: {error}"))
        })?;
        let connection = reservation.for_watch(CONNECTION_BYTES).await?;
        let (mut response, body) =
            self.upstream.send(request).await.map_err(backend_unreachable)?.into_parts();
        remove_hop_by_hop(&mut response.headers);
        response.version = head.version;
        let frames = body.into_data_stream().map_err(move |error| {
            let _keep_alive = &connection;
            Status::internal(error)
        });
        let body = if query_flag(&context.request.query, "watch") == Some(true) {
            let mut shutdown = drain.for_watch(head);
            Body::stream(frames.take_until(async move { shutdown.wait().await }))
        } else {
            Body::stream(frames)
        };
        Ok(Response::from_parts(response, body))
    }

    fn build_request(
        &self,
        context: &RequestContext,
        head: &Parts,
        body: Bytes,
    ) -> http::Result<Request<Bytes>> {
        let base = self.upstream.url().path().trim_end_matches('/');
        let source_ips: Vec<_> = context.source_ips.iter().map(ToString::to_string).collect();
        let mut request = Request::builder()
            .method(&head.method)
            .uri(format!("{base}{}", exchange::target(head)))
            .header(AUDIT_ID, &context.id)
            .header("x-forwarded-for", source_ips.join(", "));
        let mut headers = head.headers.clone();
        remove_hop_by_hop(&mut headers);
        let identity = [&self.user_header, &self.group_header, &self.extra_header_prefix];
        let replaced = STRIPPED_HEADER_PREFIXES.into_iter().chain(identity.map(HeaderName::as_str));
        // Some servers treat an underscore in a header name as a dash.
        let replaced: Vec<_> = replaced.map(|prefix| prefix.replace('_', "-")).collect();
        for (name, value) in &headers {
            let dashed = name.as_str().replace('_', "-");
            if !replaced.iter().any(|prefix| dashed.starts_with(prefix)) {
                request = request.header(name, value);
            }
        }
        self.add_identity_headers(request, &context.user).body(body)
    }

    /// Adds the identity headers, even for an anonymous caller. Without a user header, a backend
    /// might mistake our client certificate for the caller's identity.
    fn add_identity_headers(&self, mut request: Builder, user: &User) -> Builder {
        request = request.header(&self.user_header, &user.name);
        for group in &user.groups {
            request = request.header(&self.group_header, group);
        }
        for (key, values) in &user.extra {
            let name = format!("{}{}", self.extra_header_prefix, utf8_percent_encode(key, ESCAPED));
            request = values.iter().fold(request, |request, value| request.header(&name, value));
        }
        request
    }
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let listed: Vec<_> = headers.get_all(CONNECTION).iter().cloned().collect();
    let listed =
        listed.iter().filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    for name in listed.chain(HOP_BY_HOP) {
        headers.remove(name.trim());
    }
}

fn backend_unreachable(error: fp_net::Error) -> Status {
    static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);
    let mut logged = LOGGED.lock();
    if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
        *logged = Some(Instant::now());
        tracing::warn!(%error, "could not reach an external backend");
    }
    Status::new(
        502,
        Reason::Unknown,
        "the backend cannot be reached; the reason is in the server's log",
    )
}
