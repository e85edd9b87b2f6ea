//! Resource requests: negotiates the formats, reads the body, calls the verbs and encodes the result.

use bytes::Bytes;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use fp_verbs::context::Authorized;
use fp_verbs::limits::memory::Share;
use fp_verbs::request::{Method, Verb};
use fp_verbs::{RequestContext, response};
use http::request::Parts;
use http::{HeaderMap, Response};

use crate::body::{self, Body, RequestBody};
use crate::drain::Drain;
use crate::negotiate::{self, Accepted, Format, Offer, Shape};
use crate::{answer, encode, list, table, unknown, watch};

/// kcp's header of a SubjectAccessReview that skips what only concerns its own cluster; honoured
/// for `system:masters`.
const DEEP_SAR: &str = "x-kcp-internal-deep-subjectaccessreview";

/// The method of a resource request; others are no verb of Kubernetes.
pub fn method(method: &http::Method) -> Option<Method> {
    Some(match *method {
        http::Method::GET | http::Method::HEAD => Method::Get,
        http::Method::POST => Method::Post,
        http::Method::PUT => Method::Put,
        http::Method::PATCH => Method::Patch,
        http::Method::DELETE => Method::Delete,
        _ => return None,
    })
}

pub async fn respond(
    context: &mut RequestContext,
    authorized: Authorized,
    head: &Parts,
    body: &mut impl RequestBody,
    share: &Share,
    drain: &Drain,
) -> Result<Response<Body>, Status> {
    let (accepted, include) = match read(context, head, body, share).await {
        Ok(form) => form,
        Err(status) if is_served(context) => return Err(status),
        Err(_) => return Err(Status::no_such_resource()),
    };
    let served = fp_verbs::serve(context, share, authorized).await?;
    let mut response =
        encode_response(context, served, accepted, include, head, share, drain).await?;
    if matches!(context.action.verb(), Some(Verb::Get | Verb::List)) {
        return answer::finish_read(response, head, share).await;
    }
    answer::prettify(&mut response, &head.headers, head.uri.query());
    // The memory reserved for the request also covers its response.
    Ok(response.map(|body| body.until_sent(share.clone())))
}

/// Fills in the body and its media type, and returns the form of the response.
async fn read(
    context: &mut RequestContext,
    head: &Parts,
    body: &mut impl RequestBody,
    share: &Share,
) -> Result<(Accepted, table::Include), Status> {
    // Checked before the verb runs: a write that has happened must not be reported as rejected.
    let form = (accepted(context, &head.headers)?, table::include(&context.request.query)?);
    let method = method(&head.method).ok_or_else(unknown::method_not_allowed)?;
    // The type of a delete's body matters only when there is one.
    if method == Method::Get || (method == Method::Delete && body.is_end_stream()) {
        return Ok(form);
    }
    context.request.deep_sar =
        context.user.is_master() && head.headers.get(DEEP_SAR).is_some_and(|v| v == "true");
    context.request.media = match negotiate::content_type(&head.headers, method) {
        Err(_) if method == Method::Patch && is_builtin(context) => {
            return Err(negotiate::no_patch_type());
        }
        media => media?,
    };
    context.request.body = body::read(body, share).await?;
    // The client decides how long its body takes, and access through a gate can end meanwhile.
    if context.surface.gate.is_some() {
        context.authorize().await?;
    }
    Ok(form)
}

/// Negotiates the form of the response.
fn accepted(context: &mut RequestContext, headers: &HeaderMap) -> Result<Accepted, Status> {
    let verb = context.action.verb();
    let offer = Offer { protobuf: true, tables: true, watch: verb == Some(Verb::Watch) };
    let preferred = negotiate::accept(headers, offer);
    if preferred.is_err() && is_builtin(context) {
        negotiate::check_route(headers, verb.is_some_and(Verb::is_collection_read))?;
    }
    let mut accepted = preferred?;
    // Not every resource has these forms. If it does not exist, the verbs report that.
    if matches!(
        (accepted.shape, accepted.format),
        (Shape::Table, _) | (Shape::Full, Format::Protobuf)
    ) {
        let Ok(info) = context.resource() else { return Ok(Accepted::JSON) };
        let possible = Offer { protobuf: info.proto.is_some(), tables: has_table(&info), ..offer };
        if possible != offer {
            accepted = negotiate::accept(headers, possible)?;
        }
    }
    context.request.partial = accepted.shape == Shape::Partial;
    Ok(accepted)
}

fn is_builtin(context: &mut RequestContext) -> bool {
    context.resource().is_ok_and(|info| info.is_builtin())
}

fn is_served(context: &mut RequestContext) -> bool {
    match context.resource() {
        Ok(info) => info.version(context.attributes().version).is_some_and(|v| v.served),
        Err(status) => !unknown::is_no_such_resource(&status),
    }
}

/// What is only asked and never stored, as a review, is in no table
/// (`endpoints/handlers/rest.go`: `TableConvertor`).
fn has_table(info: &ResourceInfo) -> bool {
    info.verbs != ["create"]
}

async fn encode_response(
    context: &RequestContext,
    response: response::Response,
    accepted: Accepted,
    include: table::Include,
    head: &Parts,
    share: &Share,
    drain: &Drain,
) -> Result<Response<Body>, Status> {
    let content_type = accepted.format.content_type();
    Ok(match response {
        response::Response::Watch(watch) => {
            watch::stream(watch, accepted, include, drain.of_watch(head), context.recheck())
        }
        response::Response::Object { code, view } => {
            let body = match accepted.shape {
                Shape::Table => one_row(&view, accepted, include),
                _ => encode::object(&view, accepted)?,
            };
            answer::whole(code, content_type, body)
        }
        response::Response::List(list) => list::answer(list, accepted, include, share).await?,
        response::Response::Plain { code, object, proto } => {
            let encoded = encode::plain(&object, proto, accepted.format)?;
            answer::whole(code, encoded.format.content_type(), encoded.bytes)
        }
        response::Response::Success { code, status } => {
            let proto = Some(&fp_builtin::tables::meta::STATUS);
            let encoded = encode::plain(&status, proto, accepted.format)?;
            answer::whole(code, encoded.format.content_type(), encoded.bytes)
        }
    })
}

fn one_row(view: &fp_verbs::view::View, accepted: Accepted, include: table::Include) -> Bytes {
    let options = table::Options { include, columns: true, api_version: accepted.meta_version() };
    write(&table::of_one(view, options), accepted)
}

fn write(table: &fp_object::Value, accepted: Accepted) -> Bytes {
    match accepted.format {
        Format::Yaml => encode::yaml(table),
        Format::Json | Format::Protobuf => fp_object::json::to_vec(table).into(),
    }
}
