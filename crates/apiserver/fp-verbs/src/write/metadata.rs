//! Changes of metadata alone, as deletion and garbage collection make them.
//!
//! They don't convert an object whose CRD has a conversion webhook: the webhook may never answer,
//! and the object has to go all the same. It stays in the version in which it is stored.

use fp_admission::Operation;
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_registry::Error;
use fp_schema::{Convert, ResourceInfo};

use super::rounds::{Round, Rounds};
use super::steps::Write;
use super::update;
use crate::status::from_registry;
use crate::target::Target;

fn has_webhook(info: &ResourceInfo) -> bool {
    matches!(info.convert, Some(Convert::Webhook(_)))
}

/// The object, in the version of the request unless that takes a webhook.
pub async fn read(target: Target<'_>, entry: &Entry) -> Result<Object, Status> {
    if !has_webhook(target.info) {
        return target.object(entry).await;
    }
    target.cover_object(entry).await?;
    Ok(entry.object())
}

/// An object of [`read`] in the form in which it is stored.
pub async fn to_storage(write: &Write<'_>, object: Object) -> Result<Object, Status> {
    if has_webhook(write.target.info) { Ok(object) } else { write.to_storage(object).await }
}

/// Changes the object if it still has this uid. Taking the last finalizer from an object that is
/// being deleted removes it.
pub async fn change(
    write: &mut Write<'_>,
    uid: &str,
    change: impl Fn(&mut Object),
) -> Result<(), Status> {
    let mut rounds = Rounds::begin(write.target).await?;
    loop {
        let Some(entry) = rounds.entry.clone() else { return Ok(()) };
        let outcome = round(write, uid, &change, &entry).await;
        if let Some(result) = rounds.after(outcome).await {
            return result;
        }
    }
}

async fn round(
    write: &Write<'_>,
    uid: &str,
    change: impl Fn(&mut Object),
    entry: &Entry,
) -> Result<Round<()>, Status> {
    let target = write.target;
    let old = read(target, entry).await?;
    let mut new = old.clone();
    change(&mut new);
    if old.uid() != uid || new == old {
        return Ok(Round::Kept(()));
    }
    let attributes = write.attributes(Operation::Update, target.name, Some(&old));
    target.surface.admission.validate(&attributes, Some(&new)).await?;
    let (backend, key) = (&target.surface.backend, target.key());
    let written = if update::goes_with_update(target, &new, &old) {
        backend.delete(target.info, &key, entry.revision, write.guards).await
    } else {
        let new = to_storage(write, new).await?;
        backend.update(target.info, &key, entry.revision, &new, write.guards).await
    };
    match written {
        Ok(_) => Ok(Round::Written(())),
        Err(Error::NotFound) => Ok(Round::Again(None)),
        Err(Error::Conflict(now)) => Ok(Round::Again(now)),
        Err(error) => Err(from_registry(&error, target.about())),
    }
}
