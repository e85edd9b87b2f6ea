//! Prunes, defaults and converts stored objects for a request.
//!
//! A stored custom resource may predate its schema. On read, it is pruned and defaulted with the
//! schema of the version it was stored in (apiextensions' `crdConversionRESTOptionsGetter`), which
//! may differ from the current storage version. It is then converted to the requested version.
//!
//! An entry that needs no changes is marked as clean, and its bytes are served directly from then
//! on.

use std::sync::Arc;

use fp_builtin::core_v1::event;
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::{Converter, ResourceInfo, VersionInfo};

use crate::conversion::cache::ConversionCache;
use crate::conversion::{self, version_of};
use crate::webhook_client::WebhookClient;

/// An object in the requested API version.
#[derive(Clone)]
pub struct ObjectView {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub body: ObjectBody,
}

#[derive(Clone)]
pub enum ObjectBody {
    /// An entry whose bytes can be served unchanged.
    Entry(Arc<Entry>),
    /// An object built for this response, for example by a conversion or a dry run.
    Object(Arc<Object>),
}

/// An event sent to a watcher.
#[derive(Clone)]
pub enum WatchEvent {
    Added(ObjectView),
    Modified(ObjectView),
    Deleted(ObjectView),
    /// If `initial_events_end` is set, the bookmark gets the `k8s.io/initial-events-end`
    /// annotation.
    Bookmark {
        revision: fp_base::Revision,
        initial_events_end: bool,
    },
    /// An error, which ends the watch.
    Error(Status),
}

/// Converts entries to `version`, reusing their bytes where possible. If there is a
/// `conversion_cache`, webhooks are only called on a cache miss.
pub async fn from_entries(
    webhook_client: &WebhookClient,
    conversion_cache: Option<&ConversionCache>,
    info: &Arc<ResourceInfo>,
    version: &VersionInfo,
    entries: Vec<Arc<Entry>>,
) -> Result<Vec<ObjectView>, Status> {
    let cache = conversion_cache.filter(|_| matches!(info.convert, Some(Converter::Webhook(_))));
    let mut bodies = Vec::with_capacity(entries.len());
    // Collect the objects that need conversion, along with their positions.
    let (mut indexes, mut to_convert) = (Vec::new(), Vec::new());
    for entry in entries {
        if let Some(object) = cache.and_then(|cache| cache.get(info, version, &entry)) {
            bodies.push(ObjectBody::Object(object));
            continue;
        }
        match read(info, version, &entry) {
            ReadOutcome::AsIs => bodies.push(ObjectBody::Entry(entry)),
            ReadOutcome::Object(object) => bodies.push(ObjectBody::Object(Arc::new(object))),
            ReadOutcome::NeedsConversion(object) => {
                indexes.push(bodies.len());
                to_convert.push(object);
                bodies.push(ObjectBody::Entry(entry));
            }
        }
    }
    if !to_convert.is_empty() {
        let converted = conversion::to_version(webhook_client, info, to_convert, version).await?;
        for (index, object) in indexes.into_iter().zip(converted) {
            let object = Arc::new(object);
            if let (Some(cache), ObjectBody::Entry(entry)) = (cache, &bodies[index]) {
                cache.insert(info, version, entry, object.clone());
            }
            bodies[index] = ObjectBody::Object(object);
        }
    }
    let view = |body| ObjectView { info: info.clone(), version: version.name.clone(), body };
    Ok(bodies.into_iter().map(view).collect())
}

/// Parses an entry and converts it to `version`, so that a write can modify it.
pub async fn in_version(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    version: &VersionInfo,
    entry: &Entry,
) -> Result<Object, Status> {
    match read(info, version, entry) {
        ReadOutcome::AsIs => Ok(entry.object()),
        ReadOutcome::Object(object) => Ok(object),
        ReadOutcome::NeedsConversion(object) => {
            conversion::convert_one(webhook_client, info, object, version).await
        }
    }
}

/// Converts an object from `version` to its stored form.
pub async fn to_storage(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    version: &VersionInfo,
    mut object: Object,
) -> Result<Object, Status> {
    if version.name != info.storage_version().name {
        object =
            conversion::convert_one(webhook_client, info, object, info.storage_version()).await?;
    }
    if is_alias(info) {
        event::to_core(&mut object);
    }
    Ok(object)
}

/// Returns the object as it would look after being stored and read back.
pub async fn simulate_round_trip(
    webhook_client: &WebhookClient,
    info: &ResourceInfo,
    version: &VersionInfo,
    mut object: Object,
) -> Result<Object, Status> {
    let stored = info.storage_version();
    let default = |version: &VersionInfo, object: &mut Object| {
        if let Some(schema) = &version.schema {
            let _ = schema.apply_defaults(object);
        }
    };
    if version.name == stored.name || info.strategy.is_some() {
        default(version, &mut object);
        return Ok(object);
    }
    object = conversion::convert_one(webhook_client, info, object, stored).await?;
    default(stored, &mut object);
    conversion::convert_one(webhook_client, info, object, version).await
}

/// The result of pruning and defaulting an entry.
enum ReadOutcome {
    /// The entry's bytes can be served unchanged.
    AsIs,
    /// The object is in the requested version.
    Object(Object),
    /// The object is in a different version.
    NeedsConversion(Object),
}

fn read(info: &ResourceInfo, version: &VersionInfo, entry: &Entry) -> ReadOutcome {
    if is_alias(info) {
        let mut object = entry.object();
        event::from_core(&mut object);
        return ReadOutcome::Object(object);
    }
    let stored = info.storage_version();
    if info.strategy.is_some() {
        return if version.name == stored.name {
            ReadOutcome::AsIs
        } else {
            ReadOutcome::NeedsConversion(entry.object())
        };
    }
    if entry.is_clean(info.content_hash) {
        return if version.name == stored.name {
            ReadOutcome::AsIs
        } else {
            ReadOutcome::NeedsConversion(entry.object())
        };
    }
    let before = entry.object();
    let from = version_of(before.api_version());
    let mut object = before.clone();
    if let Some(schema) = info.version(from).and_then(|v| v.schema.as_ref()) {
        // This cannot fail, because invalid metadata in stored objects is dropped.
        let _ = schema.decode(&mut object, false, true);
        // If the defaults exceed their limit, serve the object without the rest of them.
        let _ = schema.apply_defaults(&mut object);
    }
    if object.generation() == 0 {
        // Very old objects have no generation.
        object.set_meta("generation", 1);
    }
    if from != &*version.name {
        return ReadOutcome::NeedsConversion(object);
    }
    if object == before && from == &*stored.name {
        entry.mark_clean(info.content_hash);
        return ReadOutcome::AsIs;
    }
    ReadOutcome::Object(object)
}

/// Reads an entry for matching field selectors. Returns `None` if that requires a conversion
/// webhook.
pub fn read_without_webhook(
    info: &ResourceInfo,
    version: &VersionInfo,
    entry: &Entry,
) -> Option<Object> {
    match read(info, version, entry) {
        ReadOutcome::AsIs => Some(entry.object()),
        ReadOutcome::Object(object) => Some(object),
        ReadOutcome::NeedsConversion(_) if matches!(info.convert, Some(Converter::Webhook(_))) => {
            None
        }
        // Without a webhook, selectable fields are the same in all versions.
        ReadOutcome::NeedsConversion(object) => Some(object),
    }
}

/// Returns whether the entry is in the current storage version.
pub fn is_in_storage_version(info: &ResourceInfo, entry: &Entry) -> bool {
    entry.is_clean(info.content_hash)
        || version_of(entry.object().api_version()) == &*info.storage_version().name
}

/// Returns whether the resource is stored as another resource. `events.k8s.io` events are stored
/// and cached as core events.
pub fn is_alias(info: &ResourceInfo) -> bool {
    fp_builtin::stored_as(info).is_some()
}

/// Wraps an object that is already in `version`.
pub fn from_object(info: &Arc<ResourceInfo>, version: &VersionInfo, object: Object) -> ObjectView {
    ObjectView {
        info: info.clone(),
        version: version.name.clone(),
        body: ObjectBody::Object(Arc::new(object)),
    }
}

/// Sets an object's resourceVersion.
pub fn with_revision(mut object: Object, revision: fp_base::Revision) -> Object {
    object.set_meta("resourceVersion", revision.to_string());
    object
}
