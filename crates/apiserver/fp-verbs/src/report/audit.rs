//! Adds the objects of a request and its response to the audit record.

use fp_audit::Level;
use fp_builtin::tables::authentication::{TOKEN_REQUEST, TOKEN_REVIEW};
use fp_object::meta::Meta;
use fp_object::proto::Message;
use fp_object::status::Status;
use fp_object::{Value, json, yaml};
use fp_schema::ResourceInfo;

use crate::context::RequestContext;
use crate::limits::memory::{MemoryReservation, OBJECT_FACTOR};
use crate::read::list::List;
use crate::request::{Media, Request, Verb, body};
use crate::response::Response;
use crate::view::{ObjectBody, ObjectView};

pub fn record_request(context: &mut RequestContext, info: &ResourceInfo) {
    let is_token_request = context.attributes().subresource == "token";
    let info = if is_token_request { fp_builtin::token_request() } else { info };
    if context.audit_at(Level::Request).is_some()
        && let Some(object) = decode(&context.request, context.action.verb(), info)
        && let Some(record) = context.audit_at(Level::Request)
    {
        record.set_request_object(without_token(object, info.proto));
    }
}

/// Records the response. `result` is not modified, and is only `&mut` because a watch is not
/// `Sync`.
pub async fn record_response(
    context: &mut RequestContext,
    result: &mut Result<Response, Status>,
    reservation: &MemoryReservation,
) {
    if context.audit_at(Level::Metadata).is_some() && context.action.verb() == Some(Verb::Create) {
        context.created_name = created_name(result).filter(|name| !name.is_empty());
        if let (Some(id), Some(record)) = (issued_id(result), context.audit_at(Level::Metadata)) {
            record.annotate("authentication.kubernetes.io/issued-credential-id", &id);
        }
    }
    let (Some(record), Ok(response)) = (context.audit_at(Level::RequestResponse), result) else {
        return;
    };
    match response {
        Response::Object { view, .. } => record.set_response_object(to_value(view)),
        Response::Plain { object, proto, .. } => {
            record.set_response_object(without_token(object.clone().into(), *proto));
        }
        Response::Success { status, .. } => record.set_response_object(status.clone().into()),
        Response::List(list) => match Box::pin(list_to_value(list, reservation)).await {
            Some(list) => record.set_response_object(list),
            None => record.set_truncated(),
        },
        Response::Watch(_) => {}
    }
}

/// Returns the id of the token in a TokenRequest, which links its later uses to this request.
fn issued_id(result: &Result<Response, Status>) -> Option<String> {
    let Ok(Response::Plain { object, proto: Some(message), .. }) = result else { return None };
    let token = object.text(&["status", "token"]).filter(|_| message.name == TOKEN_REQUEST.name)?;
    fp_token::jwt::Jwt::parse(token)?.claims().credential_id()?.1.pop()
}

/// Hides the token in a TokenReview or TokenRequest, because readers of the log could use it.
fn without_token(mut object: Value, message: Option<&Message>) -> Value {
    let pointer = match message.map(|message| message.name) {
        Some(name) if name == TOKEN_REVIEW.name => "/spec/token",
        Some(name) if name == TOKEN_REQUEST.name => "/status/token",
        _ => return object,
    };
    if let Some(token) = object.pointer_mut(pointer) {
        *token = "[redacted]".into();
    }
    object
}

/// Returns `None` if there is no body or it is invalid.
fn decode(request: &Request, verb: Option<Verb>, info: &ResourceInfo) -> Option<Value> {
    let body = Some(&request.body).filter(|body| !body.is_empty())?;
    Some(match request.media {
        Some(Media::Protobuf) if matches!(verb?, Verb::Delete | Verb::DeleteCollection) => {
            body::delete_options(body).ok()?.into()
        }
        Some(Media::Protobuf) => {
            info.proto.and_then(|_| body::read_protobuf(info, body).ok())?.into()
        }
        _ => json::decode_value(body).ok().or_else(|| yaml::decode_value(body).ok())?.0,
    })
}

fn created_name(result: &Result<Response, Status>) -> Option<String> {
    match result {
        Ok(Response::Object { view, .. }) => Some(match &view.body {
            ObjectBody::Entry(entry) => entry.key.name.to_string(),
            ObjectBody::Object(object) => object.name().to_owned(),
        }),
        // A 404 names the missing namespace instead.
        Err(status) if status.code != 404 => Some(status.details.as_ref()?.name.clone()),
        _ => None,
    }
}

fn to_value(view: &ObjectView) -> Value {
    match &view.body {
        ObjectBody::Entry(entry) => entry.object().into(),
        ObjectBody::Object(object) => (**object).clone().into(),
    }
}

async fn list_to_value(list: &List, reservation: &MemoryReservation) -> Option<Value> {
    reservation
        .reserve(OBJECT_FACTOR * list.items.remaining_bytes_up_to(fp_audit::OBJECT_BYTES_MAX)?)
        .await
        .ok()?;
    let (views, _) = list.items.clone().next(usize::MAX).await.ok()?.unwrap_or_default();
    let mut value = serde_json::json!({
        "kind": &*list.info.list_kind,
        "apiVersion": list.info.api_version(&list.version),
        "metadata": {"resourceVersion": list.meta.resource_version},
    });
    value["items"] = views.iter().map(to_value).collect();
    Some(value)
}
