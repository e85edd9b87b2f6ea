//! The `token` subresource of a ServiceAccount, which issues a token and stores nothing.
//!
//! Source: Kubernetes' `registry/core/serviceaccount/storage/token.go`.

use std::sync::Arc;

use fp_admission::Operation;
use fp_go::time::format;
use fp_informer::{Entry, ObjectKey};
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value};
use fp_registry::Freshness;
use fp_schema::ResourceInfo;
use fp_token::service_account::{Account, BoundToken, ObjectId};
use serde_json::json;
use time::{Duration, OffsetDateTime};

use crate::request::Request;
use crate::request::body::{self, ExpectedType};
use crate::request::options::{WriteKind, WriteOptions};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::{self, from_registry};
use crate::write::steps::WriteContext;

const GROUP: &str = "authentication.k8s.io";
const KIND: &str = "TokenRequest";
const EXPIRATION_SECS_DEFAULT: i64 = 3600;
const EXPIRATION_SECS_MIN: i64 = 600;
const EXPIRATION_SECS_MAX: i64 = 1 << 32;
/// The token must stay below the length that the server accepts.
const AUDIENCES_BYTES_MAX: usize = 8 << 10;

pub async fn create(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Create)?;
    let info = fp_builtin::token_request();
    let expected = ExpectedType { info, version: info.storage_version() };
    let mut object =
        body::decode(expected, request.media, &request.body, options.fields, warnings)?;
    validate_names(resolved, &object)?;
    let key = resolved.key();
    let uid = uid_of(&*get(resolved, resolved.info, &key).await?);
    if !["", &uid].contains(&object.uid()) {
        let detail = format!(
            "the UID in the token request ({}) does not match the UID of the service account ({uid})",
            object.uid()
        );
        return Err(Status::conflict(
            StatusSubject { group: GROUP, resource: KIND, name: resolved.name },
            detail,
        ));
    }
    let now = OffsetDateTime::now_utc();
    object.set_meta("name", resolved.name);
    object.set_meta("namespace", resolved.namespace);
    object.set_meta("uid", uid.as_str());
    object.set_meta("creationTimestamp", format(now));
    let (audiences, expiration_secs) = complete_spec(resolved, &mut object, warnings)?;
    let write = WriteContext::new(resolved, options.dry_run, warnings);
    let attributes = write.attributes(Operation::Create, resolved.name, None);
    resolved.surface.admission.validate(&attributes, Some(&object)).await?;

    let expires = now + Duration::seconds(expiration_secs);
    let claims = BoundToken {
        account: &Account { key, uid },
        secret: bound_secret(resolved, &object).await?,
        audiences: &audiences,
        issued_secs: now.unix_timestamp(),
        expires_secs: expires.unix_timestamp(),
    };
    let token = resolved.surface.token_issuer.bound_token(&claims).map_err(Status::internal)?;
    object.insert("status".into(), json!({"token": token, "expirationTimestamp": format(expires)}));
    Ok(Response::Plain { code: 201, object, proto: info.proto })
}

fn validate_names(resolved: ResolvedRequest<'_>, object: &Object) -> Result<(), Status> {
    let detail = |field| format!("must match the service account {field} if specified");
    let error = if !["", resolved.name].contains(&object.name()) {
        FieldError::invalid("metadata.name", object.name(), detail("name"))
    } else if !["", resolved.namespace].contains(&object.namespace()) {
        FieldError::invalid("metadata.namespace", object.namespace(), detail("namespace"))
    } else {
        return Ok(());
    };
    Err(Status::invalid(GROUP, KIND, resolved.name, &[error]))
}

/// Applies the defaults and limits, and returns the audiences and the lifetime.
fn complete_spec(
    resolved: ResolvedRequest<'_>,
    object: &mut Object,
    warnings: &mut Vec<String>,
) -> Result<(Vec<String>, i64), Status> {
    let spec = object.map_mut(&["spec"]);
    let requested = spec.get("audiences").and_then(Value::as_array).into_iter().flatten();
    let mut audiences: Vec<String> = requested.filter_map(Value::as_str).map(Into::into).collect();
    if audiences.is_empty() {
        audiences = resolved.surface.authenticators.audiences().to_vec();
    }
    let mut secs =
        spec.get("expirationSeconds").and_then(Value::as_i64).unwrap_or(EXPIRATION_SECS_DEFAULT);
    let invalid_secs = |detail| FieldError::invalid("spec.expirationSeconds", secs, detail);
    let error = if secs < EXPIRATION_SECS_MIN {
        Some(invalid_secs("may not specify a duration less than 10 minutes"))
    } else if secs > EXPIRATION_SECS_MAX {
        Some(invalid_secs("may not specify a duration larger than 2^32 seconds"))
    } else {
        (json!(audiences).to_string().len() > AUDIENCES_BYTES_MAX)
            .then(|| FieldError::too_long("spec.audiences", AUDIENCES_BYTES_MAX))
    };
    if let Some(error) = error {
        return Err(Status::invalid(GROUP, KIND, "", &[error]));
    }
    let max = resolved.surface.token_issuer.config.expiration_max.map(|max| max.as_secs() as i64);
    if let Some(max) = max.filter(|max| secs > *max) {
        warnings.push(format!("requested expiration of {secs} seconds shortened to {max} seconds"));
        secs = max;
    }
    spec.insert("audiences".into(), json!(audiences));
    spec.insert("expirationSeconds".into(), secs.into());
    Ok((audiences, secs))
}

async fn bound_secret(
    resolved: ResolvedRequest<'_>,
    object: &Object,
) -> Result<Option<ObjectId>, Status> {
    let Some(reference) = object.at(&["spec", "boundObjectRef"]).and_then(Value::as_object) else {
        return Ok(None);
    };
    let field = |name| reference.text(&[name]).unwrap_or_default();
    let (api_version, kind, name) = (field("apiVersion"), field("kind"), field("name"));
    if kind != "Secret" || api_version.contains('/') {
        return Err(Status::bad_request(format!(
            "cannot bind token to object of type {kind:?} in {api_version:?}: only Secrets are supported"
        )));
    }
    let secrets = fp_builtin::resource("", "secrets").expect("Secrets are built in");
    let uid =
        uid_of(&*get(resolved, secrets, &ObjectKey { name: name.into(), ..resolved.key() }).await?);
    if !["", &uid].contains(&field("uid")) {
        let detail = format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been deleted and then recreated",
            field("uid")
        );
        return Err(Status::conflict(StatusSubject { group: "", resource: kind, name }, detail));
    }
    Ok(Some(ObjectId { name: name.to_owned(), uid }))
}

async fn get(
    resolved: ResolvedRequest<'_>,
    info: &Arc<ResourceInfo>,
    key: &ObjectKey,
) -> Result<Arc<Entry>, Status> {
    let subject = status::subject(info, &key.name);
    let found = resolved.surface.backend.get(info, key, Freshness::Newest).await;
    found.map_err(|error| from_registry(&error, subject))?.ok_or_else(|| Status::not_found(subject))
}

fn uid_of(entry: &Entry) -> String {
    entry.pick(&[&["metadata", "uid"]]).uid().to_owned()
}
