//! Metadata-only updates for deletion and garbage collection.
//!
//! These never call a conversion webhook, because an object must be deletable even if its webhook
//! is down. Such an object stays in its stored version.

use fp_admission::Operation;
use fp_base::Revision;
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_registry::Error;
use fp_schema::{Converter, ResourceInfo};

use super::retry::{Attempt, RetryLoop};
use super::steps::WriteContext;
use super::update;
use crate::resolved_request::ResolvedRequest;
use crate::status::from_registry;

fn has_webhook(info: &ResourceInfo) -> bool {
    matches!(info.convert, Some(Converter::Webhook(_)))
}

/// Parses an entry, and converts it to the request's version unless that requires a webhook.
pub async fn read(resolved: ResolvedRequest<'_>, entry: &Entry) -> Result<Object, Status> {
    if !has_webhook(resolved.info) {
        return resolved.object(entry).await;
    }
    resolved.reserve_for_object(entry).await?;
    Ok(entry.object())
}

/// Converts an object returned by [`read`] back to its stored form.
pub async fn to_storage(write: &WriteContext<'_>, object: Object) -> Result<Object, Status> {
    if has_webhook(write.resolved.info) { Ok(object) } else { write.to_storage(object).await }
}

/// Modifies the object if it still has this uid. Removing the last finalizer from a terminating
/// object deletes it.
pub async fn change(
    write: &mut WriteContext<'_>,
    uid: &str,
    rewrite_before: Revision,
    change: impl Fn(&mut Object),
) -> Result<(), Status> {
    let mut retry = RetryLoop::begin(write.resolved).await?;
    loop {
        let Some(entry) = retry.entry.clone() else { return Ok(()) };
        let outcome = attempt(write, uid, rewrite_before, &change, &entry).await;
        if let Some(result) = retry.handle_outcome(outcome).await {
            return result;
        }
    }
}

async fn attempt(
    write: &WriteContext<'_>,
    uid: &str,
    rewrite_before: Revision,
    change: impl Fn(&mut Object),
    entry: &Entry,
) -> Result<Attempt<()>, Status> {
    let resolved = write.resolved;
    let old = read(resolved, entry).await?;
    let mut new = old.clone();
    change(&mut new);
    if old.uid() != uid || (new == old && entry.revision >= rewrite_before) {
        return Ok(Attempt::NotWritten(()));
    }
    let attributes = write.attributes(Operation::Update, resolved.name, Some(&old));
    resolved.surface.admission.validate(&attributes, Some(&new)).await?;
    let (backend, key) = (&resolved.surface.backend, resolved.key());
    let written = if update::should_delete_during_update(resolved, &new, &old) {
        backend.delete(resolved.info, &key, entry.revision, write.guards).await
    } else {
        let new = to_storage(write, new).await?;
        backend.update(resolved.info, &key, entry.revision, &new, write.guards).await
    };
    match written {
        Ok(_) => Ok(Attempt::Written(())),
        Err(Error::NotFound) => Ok(Attempt::Conflict(None)),
        Err(Error::Conflict(current)) => Ok(Attempt::Conflict(current)),
        Err(error) => Err(from_registry(&error, resolved.subject())),
    }
}
