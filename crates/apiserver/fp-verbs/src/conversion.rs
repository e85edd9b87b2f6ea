//! Converts custom resources between versions by rewriting `apiVersion`, calling a built-in
//! function, or calling the CRD's webhook (apiextensions' `apiserver/conversion`).
//!
//! Webhook responses are validated before use. A webhook may change an object's content but not its
//! identity.

pub mod cache;
mod review;

use std::sync::Arc;

use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, Value, json, uid};
use fp_schema::resource::Webhook;
use fp_schema::{Converter, ResourceInfo, VersionInfo};
use futures_util::FutureExt;

use crate::webhook_client::WebhookClient;
use review::Review;

/// A ConversionReview takes no further objects once it reaches this size.
const REVIEW_BYTES_MAX: usize = 4 << 20;

/// Converts objects from any version to version `to`, and prunes them with that version's schema.
pub async fn to_version(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    mut objects: Vec<Object>,
    to: &VersionInfo,
) -> Result<Vec<Object>, Status> {
    let desired = info.api_version(&to.name);
    let to_convert: Vec<usize> =
        (0..objects.len()).filter(|index| objects[*index].api_version() != desired).collect();
    for index in &to_convert {
        check_version(info, objects[*index].api_version())?;
    }
    match &info.convert {
        None => {
            for index in &to_convert {
                objects[*index].insert("apiVersion".into(), desired.as_str().into());
            }
        }
        Some(Converter::Function(convert)) => {
            for index in &to_convert {
                let object = &mut objects[*index];
                let from = version_of(object.api_version()).to_owned();
                convert(object, &from, &to.name).map_err(|e| {
                    Status::internal(format_args!("conversion of {} to {}: {e}", info.gr, to.name))
                })?;
                object.insert("apiVersion".into(), desired.as_str().into());
            }
        }
        Some(Converter::Webhook(webhook)) => {
            let taken =
                to_convert.iter().map(|index| std::mem::take(&mut objects[*index])).collect();
            let converted =
                convert_with_webhook(webhook_client, info, webhook, taken, &desired).await?;
            for (index, object) in to_convert.iter().zip(converted) {
                objects[*index] = object;
            }
        }
    }
    if let Some(schema) = &to.schema {
        for index in to_convert {
            let _ = schema.decode(&mut objects[index], false, true);
        }
    }
    Ok(objects)
}

/// Converts an object synchronously. Returns `None` if the resource uses a webhook.
pub fn try_convert_sync(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    object: Object,
    to: &VersionInfo,
) -> Option<Result<Object, Status>> {
    if matches!(info.convert, Some(Converter::Webhook(_))) {
        return None;
    }
    convert_one(webhook_client, info, object, to).now_or_never()
}

/// Converts a single object to version `to`.
pub async fn convert_one(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    object: Object,
    to: &VersionInfo,
) -> Result<Object, Status> {
    let converted = to_version(webhook_client, info, vec![object], to).await;
    Ok(converted?.pop().expect("conversion returns one object per input"))
}

/// Extracts the version from `group/version`.
pub fn version_of(api_version: &str) -> &str {
    api_version.rsplit_once('/').map_or(api_version, |(_, version)| version)
}

/// Rejects a stored object whose version has been removed from its definition.
fn check_version(info: &ResourceInfo, api_version: &str) -> Result<(), Status> {
    let version = version_of(api_version);
    if info.version(version).is_some() && info.api_version(version) == api_version {
        return Ok(());
    }
    Err(conversion_error(format!(
        "request to convert CR from an invalid group/version: {api_version}"
    )))
}

/// Builds a 500 without a reason, as Kubernetes does for a plain Go error.
fn conversion_error(message: String) -> Status {
    Status::new(500, Reason::Unknown, message)
}

async fn convert_with_webhook(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    webhook: &Arc<Webhook>,
    objects: Vec<Object>,
    to: &str,
) -> Result<Vec<Object>, Status> {
    let Some(version) = webhook.review_version else {
        return Err(conversion_error("no supported conversion review versions".to_owned()));
    };
    let mut converted = Vec::with_capacity(objects.len());
    for batch in batches(objects) {
        let subject = format!("{}, Kind={}", batch[0].api_version(), info.kind);
        let review = Review { version, uid: uid::new(), to };
        let body = json::to_vec(&review.request(&batch));
        let response = webhook_client(webhook.clone(), body.into()).await;
        let response = response.and_then(|reply| review.parse_response(reply.code, &reply.body));
        let returned: Vec<Value> = response.map_err(|reason| {
            conversion_error(format!("conversion webhook for {subject} failed: {reason}"))
        })?;
        let invalid_response =
            |reason: String| conversion_error(format!("conversion webhook for {subject} {reason}"));
        converted.extend(review.validate_objects(batch, returned).map_err(invalid_response)?);
    }
    Ok(converted)
}

/// Splits the objects into non-empty batches of about [`REVIEW_BYTES_MAX`].
fn batches(objects: Vec<Object>) -> Vec<Vec<Object>> {
    let mut out: Vec<Vec<Object>> = Vec::new();
    let mut n_bytes = REVIEW_BYTES_MAX;
    for object in objects {
        if n_bytes >= REVIEW_BYTES_MAX {
            out.push(Vec::new());
            n_bytes = 0;
        }
        n_bytes += json::to_vec(&object).len();
        if let Some(last) = out.last_mut() {
            last.push(object);
        }
    }
    out
}
