//! The request pipeline. Start reading at [`Server::respond`].

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use fp_auth::login::Origin;
use fp_base::ClusterName;
use fp_net::Peer;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use fp_verbs::context::Stage;
use fp_verbs::limits::fairness::Seats;
use fp_verbs::limits::fairness::pacing::Pacer;
use fp_verbs::limits::memory::MemoryReservation;
use fp_verbs::request::{Verb, query_flag};
use futures_util::FutureExt;
use http::header::{ACCEPT, EXPECT};
use http::request::Parts;
use http::{HeaderValue, Request, Response, Version};
use tracing::Instrument;

use crate::body::{self, Body, RequestBody};
use crate::exchange::Exchange;
use crate::mounts::Destination;
use crate::server::Server;
use crate::{deadline, drain, impersonate, negotiate, not_found, overhead, resource, response};

impl Server {
    /// Handles one request. Tests call this directly, without a socket.
    pub async fn handle(
        self: Arc<Self>,
        request: Request<impl RequestBody>,
        peer: Arc<Peer>,
    ) -> Response<Body> {
        let (head, mut body) = request.into_parts();
        let _inflight_guard = self.inflight.request(&head.method);
        let mut exchange = Exchange::begin(&head, &peer, self.mounts.shard());
        let outcome = {
            let work = pin!(self.respond(&mut exchange, &head, &peer, &mut body));
            AssertUnwindSafe(work).catch_unwind().await
        };
        let mut response = self.finish(exchange, &head, outcome.ok()).await;
        self.prepare_connection(head, &peer, &mut body, &mut response).await;
        response
    }

    /// Runs the steps in order. Each one fills in its part of the context.
    async fn respond(
        &self,
        exchange: &mut Exchange,
        head: &Parts,
        peer: &Peer,
        body: &mut impl RequestBody,
    ) -> Result<Response<Body>, Status> {
        let Exchange { context, pacer, long_head } = exchange;
        // Reserve memory for a long request head before copying anything out of it.
        *long_head = overhead::reserve_for_head(&self.memory, peer, head)?;
        // The surface and the cluster come first, because authentication may depend on them. If the
        // cluster does not exist, that error is held back until authorization has decided.
        let (destination, mut lookup) = self.mounts.locate(context, head, None)?;
        if let Some(rejection) = self.drain.rejection(head) {
            return Ok(rejection);
        }
        let deadline = deadline::for_request(context)?;
        let filters = pin!(async {
            let source = self.pending_logins.source(peer.addr.ip(), &context.workspace);
            self.pending_logins.run(source, self.authentication.run(context, head, peer)).await?;
            if let Some(home) = implied_cluster(context) {
                (_, lookup) = self.mounts.locate(context, head, Some(&home))?;
            }
            if long_head.is_some() {
                // Charge the head to the authenticated user instead of the shared anonymous budget.
                *long_head = overhead::reserve_for_head(&self.memory, peer, head)?;
            }
            // The audit policy applies to the caller, and must see a failed impersonation.
            let pending_audit = context.begin_audit();
            if let Some(requested) = impersonate::parse_impersonation(&head.headers)? {
                Box::pin(self.impersonate(context, pacer, requested)).await?;
            }
            // Queue after authentication, because queues are per user. Queue before authorization,
            // because tenants can write expensive RBAC rules.
            let (_seats, reservation) =
                self.enqueue(context, pacer, body.size_hint().lower()).await?;
            // Wait for the audit backend while holding seats, which limit the waiting requests.
            context.await_audit(pending_audit).await?;
            let span = self.span(context, head);
            let handler = pin!(async {
                // Only an authorized caller can make the server read a body.
                let authorized = lookup.authorize(context).await?;
                match destination {
                    Destination::Resource => {
                        resource::respond(
                            context,
                            authorized,
                            head,
                            body,
                            &reservation,
                            &self.drain,
                        )
                        .await
                    }
                    Destination::Path => self.paths.respond(context, head, &reservation).await,
                    Destination::External(backend) => {
                        Box::pin(backend.forward(context, head, body, &reservation, &self.drain))
                            .await
                    }
                }
            });
            // Move long steps off the request threads, and charge the time to the flow.
            reservation.run_steps(pin!(pacer.measure(handler))).instrument(span).await
        });
        tokio::time::timeout(deadline, filters).await.map_err(|_| deadline::timed_out())?
    }

    /// Authorizes an impersonation. The checks need seats, because tenants can make them expensive.
    async fn impersonate(
        &self,
        context: &mut RequestContext,
        pacer: &mut Pacer,
        requested: impersonate::ImpersonationRequest,
    ) -> Result<(), Status> {
        context.is_health_check = false;
        let (surface, cluster) = (context.surface.clone(), context.cluster.clone());
        let checks = pin!(impersonate::impersonate(
            &*surface.authorizer,
            requested,
            context.caller.clone(),
            cluster.as_ref()
        ));
        // A member of `system:masters` can be a proxy, whose users must not share one queue.
        context.user = if context.caller.is_master() {
            checks.await?
        } else {
            let (_seats, reservation) = self.enqueue(context, pacer, 0).await?;
            reservation.run_steps(pin!(pacer.measure(checks))).await?
        };
        Ok(())
    }

    /// Returns the request's span. Only authenticated callers may attach it to a trace, because
    /// that overrides the sampling rate.
    fn span(&self, context: &RequestContext, head: &Parts) -> tracing::Span {
        if let Some(join) = self.join_trace
            && context.caller.name != fp_auth::ANONYMOUS
            && let Some(Ok(parent)) = head.headers.get("traceparent").map(HeaderValue::to_str)
        {
            join(&context.span, parent);
        }
        context.span.clone()
    }

    /// Waits for seats and for one of the user's response permits. The request holds the seats
    /// until its response starts, and the permit until the response has been sent.
    async fn enqueue(
        &self,
        context: &mut RequestContext,
        pacer: &mut Pacer,
        body_bytes: u64,
    ) -> Result<(Option<Seats>, MemoryReservation), Status> {
        if context.is_health_check {
            return Ok((None, self.memory.new_reservation(context.payer())));
        }
        let seats = match &self.fairness {
            Some(fairness) => Some(fairness.admit(context, pacer, body_bytes as usize).await?),
            None => None,
        };
        Ok((seats, self.memory.admit(context.payer()).await?))
    }

    /// Turns the outcome into a response and records it. `None` means that the handler panicked.
    async fn finish(
        &self,
        mut exchange: Box<Exchange>,
        head: &Parts,
        outcome: Option<Result<Response<Body>, Status>>,
    ) -> Response<Body> {
        let context = &mut exchange.context;
        // A request to an external backend has no verb.
        let is_watch = context.action.verb().map_or_else(
            || query_flag(&context.request.query, "watch") == Some(true),
            |verb| verb == Verb::Watch,
        );
        let stage = match &outcome {
            None => Stage::Panic,
            Some(Ok(response)) if is_watch && response.status().is_success() => {
                Stage::ResponseStarted
            }
            Some(_) => Stage::ResponseComplete,
        };
        let outcome = outcome.unwrap_or_else(|| {
            // The panic hook has logged where it happened.
            self.inflight.panics.inc();
            Err(Status::internal("the request's handler failed"))
        });
        let (mut response, error) = match outcome {
            Ok(response) => (response, None),
            Err(status) => (error_response(context, head, &status), Some(status)),
        };
        if error.is_some() || context.is_health_check {
            response = overhead::mark_without_permit(response);
        }
        response::add_warnings(response.headers_mut(), &context.warnings);
        let id = HeaderValue::from_str(&context.id).expect("the audit ID is a valid header value");
        response.headers_mut().insert(response::AUDIT_ID, id);
        context.finish(stage, response.status().as_u16(), error).await;
        response.map(|body| {
            exchange.attach_to_body(body, is_watch.then(|| self.inflight.long_running()))
        })
    }

    /// Prepares the connection for the response: bounds the memory of unread errors, and discards
    /// an unread request body.
    async fn prepare_connection(
        &self,
        head: Parts,
        peer: &Peer,
        body: &mut impl RequestBody,
        response: &mut Response<Body>,
    ) {
        let is_multiplexed = head.version == Version::HTTP_2;
        // With `Expect: 100-continue`, the client does not send the body unless we ask for it.
        let is_sending = !body.is_end_stream() && !head.headers.contains_key(EXPECT);
        drop(head);
        if is_multiplexed {
            overhead::reserve_for_response(&self.memory, peer, response);
            drain::maybe_send_goaway(response, self.goaway_chance);
        }
        if is_sending && response.status() != http::StatusCode::GATEWAY_TIMEOUT {
            let permit = is_multiplexed.then(|| overhead::try_reserve(&self.memory, peer, 0));
            // On HTTP/2, only discard the body if memory could be reserved.
            if permit.as_ref().is_none_or(Option::is_some) {
                body::discard(body).await;
            }
        }
    }
}

/// Returns the cluster for a request that names none. In-cluster clients cannot add
/// `/clusters/<name>` to their URLs, so they get the cluster of their service account.
fn implied_cluster(context: &RequestContext) -> Option<ClusterName> {
    match &context.login.as_ref()?.origin {
        Origin::ServiceAccount(home)
            if context.cluster.is_none() && context.workspace.is_empty() =>
        {
            (!context.is_health_check).then(|| home.clone())
        }
        _ => None,
    }
}

/// Converts an error into a response. All errors from the pipeline go through here.
fn error_response(context: &RequestContext, head: &Parts, status: &Status) -> Response<Body> {
    if not_found::is_no_such_resource(status) && !not_found::is_under_builtin_route(&context.action)
    {
        return not_found::page();
    }
    let mut response =
        response::from_status(status, negotiate::error_format(head.headers.get(ACCEPT)));
    response::prettify(&mut response, &head.headers, head.uri.query());
    response
}
