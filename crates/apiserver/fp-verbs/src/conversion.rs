//! Objects between the versions of a custom resource: by name alone, by a function of ours, or by
//! the CRD's webhook (apiextensions `apiserver/conversion`).
//!
//! What a webhook sends back is checked before anyone sees it: it may change what an object says,
//! not which one it is.

pub mod memo;
mod review;

use std::sync::Arc;

use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, Value, json, uid};
use fp_schema::resource::Webhook;
use fp_schema::{Convert, ResourceInfo, VersionInfo};
use futures_util::FutureExt;

use crate::outbound::Outbound;
use review::Review;

/// What the objects of one review weigh at most, before it is closed.
const REVIEW_BYTES_MAX: usize = 4 << 20;

/// The objects, each of any version of the resource, in version `to`, pruned by its schema.
pub async fn to_version(
    outbound: &Outbound,
    info: &ResourceInfo,
    mut objects: Vec<Object>,
    to: &VersionInfo,
) -> Result<Vec<Object>, Status> {
    let wanted = info.api_version(&to.name);
    let foreign: Vec<usize> =
        (0..objects.len()).filter(|at| objects[*at].api_version() != wanted).collect();
    for at in &foreign {
        check_version(info, objects[*at].api_version())?;
    }
    match &info.convert {
        None => {
            for at in &foreign {
                objects[*at].insert("apiVersion".into(), wanted.as_str().into());
            }
        }
        Some(Convert::Function(convert)) => {
            for at in &foreign {
                let object = &mut objects[*at];
                let from = version_of(object.api_version()).to_owned();
                convert(object, &from, &to.name).map_err(|e| {
                    Status::internal(format_args!("conversion of {} to {}: {e}", info.gr, to.name))
                })?;
                object.insert("apiVersion".into(), wanted.as_str().into());
            }
        }
        Some(Convert::Webhook(webhook)) => {
            let taken = foreign.iter().map(|at| std::mem::take(&mut objects[*at])).collect();
            let converted = by_webhook(outbound, info, webhook, taken, &wanted).await?;
            for (at, object) in foreign.iter().zip(converted) {
                objects[*at] = object;
            }
        }
    }
    if let Some(schema) = &to.schema {
        for at in foreign {
            let _ = schema.decode(&mut objects[at], false, true);
        }
    }
    Ok(objects)
}

/// One object in version `to`, for a caller that cannot wait. `None`: a webhook must be asked.
pub fn at_once(
    outbound: &Outbound,
    info: &ResourceInfo,
    object: Object,
    to: &VersionInfo,
) -> Option<Result<Object, Status>> {
    if matches!(info.convert, Some(Convert::Webhook(_))) {
        return None;
    }
    one(outbound, info, object, to).now_or_never()
}

/// One object in version `to`.
pub async fn one(
    outbound: &Outbound,
    info: &ResourceInfo,
    object: Object,
    to: &VersionInfo,
) -> Result<Object, Status> {
    let converted = to_version(outbound, info, vec![object], to).await;
    Ok(converted?.pop().expect("as many come back as were given"))
}

/// The version within `group/version`.
pub fn version_of(api_version: &str) -> &str {
    api_version.rsplit_once('/').map_or(api_version, |(_, version)| version)
}

/// A stored object may be of a version that its definition no longer has.
fn check_version(info: &ResourceInfo, api_version: &str) -> Result<(), Status> {
    let version = version_of(api_version);
    if info.version(version).is_some() && info.api_version(version) == api_version {
        return Ok(());
    }
    Err(failed(format!("request to convert CR from an invalid group/version: {api_version}")))
}

/// An error that is no Status of its own, as Kubernetes answers it.
fn failed(message: String) -> Status {
    Status::new(500, Reason::Unknown, message)
}

async fn by_webhook(
    outbound: &Outbound,
    info: &ResourceInfo,
    webhook: &Arc<Webhook>,
    objects: Vec<Object>,
    to: &str,
) -> Result<Vec<Object>, Status> {
    let Some(version) = webhook.review_version else {
        return Err(failed("no supported conversion review versions".to_owned()));
    };
    let mut converted = Vec::with_capacity(objects.len());
    for batch in batches(objects) {
        let subject = format!("{}, Kind={}", batch[0].api_version(), info.kind);
        let review = Review { version, uid: uid::new(), to };
        let body = json::to_vec(&review.request(&batch));
        let answer = outbound(webhook.clone(), body.into()).await;
        let answer = answer.and_then(|reply| review.answer(reply.code, &reply.body));
        let answered: Vec<Value> = answer
            .map_err(|why| failed(format!("conversion webhook for {subject} failed: {why}")))?;
        let told = |why: String| failed(format!("conversion webhook for {subject} {why}"));
        converted.extend(review.accept(batch, answered).map_err(told)?);
    }
    Ok(converted)
}

/// The objects in runs of about [`REVIEW_BYTES_MAX`], at least one in each.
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
