//! Resource requests: negotiates the formats, reads the body, calls the verbs and encodes the result.

use bytes::Bytes;
use fp_object::status::Status;
use fp_schema::ResourceInfo;
use fp_verbs::RequestContext;
use fp_verbs::context::Authorized;
use fp_verbs::limits::memory::MemoryReservation;
use fp_verbs::request::{Method, Verb};
use fp_verbs::response::Response as VerbResponse;
use http::request::Parts;
use http::{HeaderMap, Response};

use crate::body::{self, Body, RequestBody};
use crate::drain::Drain;
use crate::negotiate::{self, Format, NegotiatedMedia, Representation, SupportedMedia};
use crate::{encode, list, not_found, response, table, watch};

/// The header that requests a kcp "deep" SubjectAccessReview, which skips the checks for access to
/// the workspace itself. It is only honoured for `system:masters`.
const DEEP_SAR: &str = "x-kcp-internal-deep-subjectaccessreview";

/// Converts an HTTP method. Returns `None` if it does not correspond to a Kubernetes verb.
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
    reservation: &MemoryReservation,
    drain: &Drain,
) -> Result<Response<Body>, Status> {
    let (negotiated, include) = match read_request(context, head, body, reservation).await {
        Ok(output) => output,
        Err(status) if is_served(context) => return Err(status),
        Err(_) => return Err(Status::no_such_resource()),
    };
    let result = fp_verbs::serve(context, reservation, authorized).await?;
    let mut response =
        encode_response(context, result, negotiated, include, head, reservation, drain).await?;
    if matches!(context.action.verb(), Some(Verb::Get | Verb::List)) {
        return response::finish_read(response, head, reservation).await;
    }
    response::prettify(&mut response, &head.headers, head.uri.query());
    // The memory reserved for the request also covers its response.
    Ok(response.map(|body| body.hold_until_sent(reservation.clone())))
}

/// Reads the body and its media type into the context, and returns the negotiated response format.
async fn read_request(
    context: &mut RequestContext,
    head: &Parts,
    body: &mut impl RequestBody,
    reservation: &MemoryReservation,
) -> Result<(NegotiatedMedia, table::Include), Status> {
    // Negotiate before the verb runs, so that a successful write is never reported as rejected.
    let output = (
        negotiate_response(context, &head.headers)?,
        table::parse_include(&context.request.query)?,
    );
    let method = method(&head.method).ok_or_else(not_found::method_not_allowed)?;
    // A DELETE without a body needs no content type.
    if method == Method::Get || (method == Method::Delete && body.is_end_stream()) {
        return Ok(output);
    }
    context.request.deep_sar =
        context.user.is_master() && head.headers.get(DEEP_SAR).is_some_and(|v| v == "true");
    context.request.media = match negotiate::content_type(&head.headers, method) {
        Err(_) if method == Method::Patch && is_builtin(context) => {
            return Err(negotiate::unsupported_patch_type());
        }
        media => media?,
    };
    context.request.body = body::read(body, reservation).await?;
    // Authorize again. The client can delay its body, and the gate may have revoked access in the
    // meantime.
    if context.surface.gate.is_some() {
        context.authorize().await?;
    }
    Ok(output)
}

fn negotiate_response(
    context: &mut RequestContext,
    headers: &HeaderMap,
) -> Result<NegotiatedMedia, Status> {
    let verb = context.action.verb();
    let supported =
        SupportedMedia { protobuf: true, tables: true, watch: verb == Some(Verb::Watch) };
    let preferred = negotiate::accept(headers, supported);
    if preferred.is_err() && is_builtin(context) {
        negotiate::check_route(headers, verb.is_some_and(Verb::is_collection_read))?;
    }
    let mut negotiated = preferred?;
    // Not every resource supports tables and protobuf. If the resource does not exist, the verb
    // handler reports that later.
    if matches!(
        (negotiated.representation, negotiated.format),
        (Representation::Table, _) | (Representation::Full, Format::Protobuf)
    ) {
        let Ok(info) = context.resource() else { return Ok(NegotiatedMedia::JSON) };
        let possible = SupportedMedia {
            protobuf: info.proto.is_some(),
            tables: has_table(&info),
            ..supported
        };
        if possible != supported {
            negotiated = negotiate::accept(headers, possible)?;
        }
    }
    context.request.partial = negotiated.representation == Representation::Partial;
    Ok(negotiated)
}

fn is_builtin(context: &mut RequestContext) -> bool {
    context.resource().is_ok_and(|info| info.is_builtin())
}

fn is_served(context: &mut RequestContext) -> bool {
    match context.resource() {
        Ok(info) => info.version(context.attributes().version).is_some_and(|v| v.served),
        Err(status) => !not_found::is_no_such_resource(&status),
    }
}

/// Returns whether a resource can be shown as a table. Create-only resources such as reviews cannot
/// (`TableConvertor` in `endpoints/handlers/rest.go`).
fn has_table(info: &ResourceInfo) -> bool {
    info.verbs != ["create"]
}

async fn encode_response(
    context: &RequestContext,
    response: VerbResponse,
    negotiated: NegotiatedMedia,
    include: table::Include,
    head: &Parts,
    reservation: &MemoryReservation,
    drain: &Drain,
) -> Result<Response<Body>, Status> {
    let content_type = negotiated.format.content_type();
    Ok(match response {
        VerbResponse::Watch(watch) => {
            watch::stream(watch, negotiated, include, drain.for_watch(head), context.recheck())
        }
        VerbResponse::Object { code, view } => {
            let body = match negotiated.representation {
                Representation::Table => single_row_table(&view, negotiated, include),
                _ => encode::object(&view, negotiated)?,
            };
            response::from_bytes(code, content_type, body)
        }
        VerbResponse::List(list) => list::respond(list, negotiated, include, reservation).await?,
        VerbResponse::Plain { code, object, proto } => {
            let encoded = encode::plain(&object, proto, negotiated.format)?;
            response::from_bytes(code, encoded.format.content_type(), encoded.bytes)
        }
        VerbResponse::Success { code, status } => {
            let proto = Some(&fp_builtin::tables::meta::STATUS);
            let encoded = encode::plain(&status, proto, negotiated.format)?;
            response::from_bytes(code, encoded.format.content_type(), encoded.bytes)
        }
    })
}

fn single_row_table(
    view: &fp_verbs::view::ObjectView,
    negotiated: NegotiatedMedia,
    include: table::Include,
) -> Bytes {
    let options = table::Options { include, columns: true, api_version: negotiated.meta_version() };
    encode_table(&table::for_object(view, options), negotiated)
}

fn encode_table(table: &fp_object::Value, negotiated: NegotiatedMedia) -> Bytes {
    match negotiated.format {
        Format::Yaml => encode::yaml(table),
        Format::Json | Format::Protobuf => fp_object::json::to_vec(table).into(),
    }
}
