//! The order in which a request is handled. Start reading at [`Server::respond`].

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use fp_net::Peer;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use fp_verbs::context::Stage;
use fp_verbs::limits::fairness::Seats;
use fp_verbs::limits::fairness::pacing::Pacer;
use fp_verbs::limits::memory::Share;
use fp_verbs::request::{Verb, flag};
use futures_util::FutureExt;
use http::header::{ACCEPT, EXPECT};
use http::request::Parts;
use http::{HeaderValue, Request, Response, Version};
use tracing::Instrument;

use crate::body::{self, Body, RequestBody};
use crate::exchange::Exchange;
use crate::mounts::Destination;
use crate::server::Server;
use crate::{answer, deadline, drain, identity, negotiate, resource, spare, unknown};

impl Server {
    /// Answers one request: the same for a connection and for a test without sockets.
    pub async fn handle(
        self: Arc<Self>,
        request: Request<impl RequestBody>,
        peer: Arc<Peer>,
    ) -> Response<Body> {
        let (head, mut body) = request.into_parts();
        let _counted = self.inflight.request(&head.method);
        let mut exchange = Exchange::begin(&head, &peer, self.mounts.shard());
        let outcome = {
            let work = pin!(self.respond(&mut exchange, &head, &peer, &mut body));
            AssertUnwindSafe(work).catch_unwind().await
        };
        let mut response = self.finish(exchange, &head, outcome.ok()).await;
        self.release(head, &peer, &mut body, &mut response).await;
        response
    }

    /// The filters, in order. Each one fills in its part of the context.
    async fn respond(
        &self,
        exchange: &mut Exchange,
        head: &Parts,
        peer: &Peer,
        body: &mut impl RequestBody,
    ) -> Result<Response<Body>, Status> {
        let Exchange { context, pacer, long_head } = exchange;
        // A long head is paid for before anything is copied out of it.
        *long_head = spare::cover_head(&self.memory, peer, head)?;
        // The surface and the cluster come first, because authentication may depend on them. If the
        // cluster does not exist, that error is held back until authorization has decided.
        let (destination, lookup) = self.mounts.locate(context, head)?;
        if let Some(refusal) = self.drain.refusal(head) {
            return Ok(refusal);
        }
        let deadline = deadline::of(context)?;
        let filters = pin!(async {
            identity::authenticate(context, &*self.authenticator, head, peer).await?;
            if long_head.is_some() {
                // From now on the connection's user pays for the head, not all anonymous callers.
                *long_head = spare::cover_head(&self.memory, peer, head)?;
            }
            // The audit policy applies to the caller, and must see a failed impersonation.
            let received = context.begin_audit();
            if let Some(asked) = identity::asked(&head.headers)? {
                Box::pin(self.impersonate(context, pacer, asked)).await?;
            }
            // The queue needs the user. It comes before authorization, which tenants can make
            // expensive because they write the rules.
            let (_seats, share) = self.enqueue(context, pacer, body.size_hint().lower()).await?;
            // Waiting for audit comes after the queue, which limits how many requests do so.
            context.await_audit(received).await?;
            let span = self.span(context, head);
            let handler = pin!(async {
                // Only an authorized caller can make the server read a body.
                let authorized = lookup.authorize(context).await?;
                match destination {
                    Destination::Resource => {
                        resource::respond(context, authorized, head, body, &share, &self.drain)
                            .await
                    }
                    Destination::Path => self.paths.respond(context, head, &share).await,
                    Destination::External(backend) => {
                        Box::pin(backend.forward(context, head, body, &share, &self.drain)).await
                    }
                }
            });
            // Long steps leave the request threads, and the flow pays for the time.
            share.work(pin!(pacer.measure(handler))).instrument(span).await
        });
        tokio::time::timeout(deadline, filters).await.map_err(|_| deadline::timed_out())?
    }

    /// Tenants can make the checks of an impersonation expensive, so they pass through the queue too.
    async fn impersonate(
        &self,
        context: &mut RequestContext,
        pacer: &mut Pacer,
        asked: identity::Asked,
    ) -> Result<(), Status> {
        context.is_health_check = false;
        let (surface, cluster) = (context.surface.clone(), context.cluster.clone());
        let checks = pin!(identity::act_as(
            &*surface.authorizer,
            asked,
            context.caller.clone(),
            cluster.as_ref()
        ));
        // A member of `system:masters` can be a proxy, whose users must not share one queue.
        context.user = if context.caller.is_master() {
            checks.await?
        } else {
            let (_seats, share) = self.enqueue(context, pacer, 0).await?;
            share.work(pin!(pacer.measure(checks))).await?
        };
        Ok(())
    }

    /// The request's span. Only an authenticated caller may make it part of a trace, because that
    /// overrides the sampling rate.
    fn span(&self, context: &RequestContext, head: &Parts) -> tracing::Span {
        if let Some(join) = self.join_trace
            && context.caller.name != fp_auth::ANONYMOUS
            && let Some(Ok(parent)) = head.headers.get("traceparent").map(HeaderValue::to_str)
        {
            join(&context.span, parent);
        }
        context.span.clone()
    }

    /// Waits for seats, which the request holds until its response begins, and for one of the
    /// user's slots, which it holds until the response has been sent.
    async fn enqueue(
        &self,
        context: &mut RequestContext,
        pacer: &mut Pacer,
        body_bytes: u64,
    ) -> Result<(Option<Seats>, Share), Status> {
        if context.is_health_check {
            return Ok((None, self.memory.share(context.payer())));
        }
        let seats = match &self.fairness {
            Some(fairness) => Some(fairness.admit(context, pacer, body_bytes as usize).await?),
            None => None,
        };
        Ok((seats, self.memory.enter(context.payer()).await?))
    }

    /// Turns the outcome into a response and records it. `None` stands for a panic.
    async fn finish(
        &self,
        mut exchange: Box<Exchange>,
        head: &Parts,
        outcome: Option<Result<Response<Body>, Status>>,
    ) -> Response<Body> {
        let context = &mut exchange.context;
        // A request to an external backend has no verb.
        let is_watch = context.action.verb().map_or_else(
            || flag(&context.request.query, "watch") == Some(true),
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
            response = spare::without_slot(response);
        }
        answer::warn(response.headers_mut(), &context.warnings);
        let id =
            HeaderValue::from_str(&context.id).expect("it was generated or read from a header");
        response.headers_mut().insert(answer::AUDIT_ID, id);
        context.finish(stage, response.status().as_u16(), error).await;
        response.map(|body| exchange.follow(body, is_watch.then(|| self.inflight.long_running())))
    }

    /// Prepares the connection for the response: bounds the memory of unread errors, and discards
    /// an unread request body.
    async fn release(
        &self,
        head: Parts,
        peer: &Peer,
        body: &mut impl RequestBody,
        response: &mut Response<Body>,
    ) {
        let is_multiplexed = head.version == Version::HTTP_2;
        // With `Expect: 100-continue` the client only sends a body that we ask for.
        let is_sending = !body.is_end_stream() && !head.headers.contains_key(EXPECT);
        drop(head);
        if is_multiplexed {
            spare::cover_response(&self.memory, peer, response);
            drain::send_away(response, self.goaway_chance);
        }
        if is_sending && response.status() != http::StatusCode::GATEWAY_TIMEOUT {
            let spare = is_multiplexed.then(|| spare::take(&self.memory, peer, 0));
            if spare.as_ref().is_none_or(Option::is_some) {
                body::discard(body).await;
            }
        }
    }
}

/// The only place where an error becomes a response.
fn error_response(context: &RequestContext, head: &Parts, status: &Status) -> Response<Body> {
    if unknown::is_no_such_resource(status) && !unknown::has_routes(&context.action) {
        return unknown::page();
    }
    let mut response = answer::refuse(status, negotiate::refusal(head.headers.get(ACCEPT)));
    answer::prettify(&mut response, &head.headers, head.uri.query());
    response
}
