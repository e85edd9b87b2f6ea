//! From a stored object to what a request sees: the requested version, pruned and defaulted.
//!
//! A custom resource's stored body may predate its schema; it is pruned and defaulted on reading
//! by the schema of the version it is stored in (apiextensions' `crdConversionRESTOptionsGetter`),
//! and converted from that version, which need not be the one that is stored today.
//! An entry that needs neither says so from then on, and is served by its bytes.

use std::sync::Arc;

use fp_builtin::core_v1::event;
use fp_informer::Entry;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_schema::{Convert, ResourceInfo, VersionInfo};

use crate::conversion::memo::Memo as Converted;
use crate::conversion::{self, version_of};
use crate::outbound::Outbound;

/// An object in the version that was asked for.
#[derive(Clone)]
pub struct View {
    pub info: Arc<ResourceInfo>,
    pub version: Arc<str>,
    pub content: Content,
}

#[derive(Clone)]
pub enum Content {
    /// An entry whose bytes are right as they are for this version.
    Entry(Arc<Entry>),
    /// A body made for this answer (converted, dry run, reviews, scale).
    Object(Arc<Object>),
}

/// What goes down a watch.
#[derive(Clone)]
pub enum WatchEvent {
    Added(View),
    Modified(View),
    Deleted(View),
    /// `initial_events_end` carries Kubernetes' annotation.
    Bookmark {
        revision: fp_base::Revision,
        initial_events_end: bool,
    },
    /// The last one: a Status.
    Error(Status),
}

/// The entries in `version`, by their bytes where they are right. `converted`: webhooks are asked
/// only for what it does not have.
pub async fn of_entries(
    outbound: &Outbound,
    converted: Option<&Converted>,
    info: &Arc<ResourceInfo>,
    version: &VersionInfo,
    entries: Vec<Arc<Entry>>,
) -> Result<Vec<View>, Status> {
    let memo = converted.filter(|_| matches!(info.convert, Some(Convert::Webhook(_))));
    let mut contents = Vec::with_capacity(entries.len());
    // The places and bodies of those that are of another version.
    let (mut places, mut foreign) = (Vec::new(), Vec::new());
    for entry in entries {
        if let Some(object) = memo.and_then(|memo| memo.get(info, version, &entry)) {
            contents.push(Content::Object(object));
            continue;
        }
        match read(info, version, &entry) {
            Read::AsIs => contents.push(Content::Entry(entry)),
            Read::Object(object) => contents.push(Content::Object(Arc::new(object))),
            Read::Foreign(object) => {
                places.push(contents.len());
                foreign.push(object);
                contents.push(Content::Entry(entry));
            }
        }
    }
    if !foreign.is_empty() {
        let converted = conversion::to_version(outbound, info, foreign, version).await?;
        for (at, object) in places.into_iter().zip(converted) {
            let object = Arc::new(object);
            if let (Some(memo), Content::Entry(entry)) = (memo, &contents[at]) {
                memo.keep(info, version, entry, object.clone());
            }
            contents[at] = Content::Object(object);
        }
    }
    let view = |content| View { info: info.clone(), version: version.name.clone(), content };
    Ok(contents.into_iter().map(view).collect())
}

/// The entry as an object of `version`, for a write to work on.
pub async fn in_version(
    outbound: &Outbound,
    info: &ResourceInfo,
    version: &VersionInfo,
    entry: &Entry,
) -> Result<Object, Status> {
    match read(info, version, entry) {
        Read::AsIs => Ok(entry.object()),
        Read::Object(object) => Ok(object),
        Read::Foreign(object) => conversion::one(outbound, info, object, version).await,
    }
}

/// An object of `version` in the form in which the resource is stored.
pub async fn to_storage(
    outbound: &Outbound,
    info: &ResourceInfo,
    version: &VersionInfo,
    mut object: Object,
) -> Result<Object, Status> {
    if version.name != info.storage_version().name {
        object = conversion::one(outbound, info, object, info.storage_version()).await?;
    }
    if is_alias(info) {
        event::to_core(&mut object);
    }
    Ok(object)
}

/// An object of `version` that is not stored, as if it had been and were read again.
pub async fn as_if_stored(
    outbound: &Outbound,
    info: &ResourceInfo,
    version: &VersionInfo,
    mut object: Object,
) -> Result<Object, Status> {
    let stored = info.storage_version();
    let default = |version: &VersionInfo, object: &mut Object| {
        if let Some(schema) = &version.schema {
            let _ = schema.default(object);
        }
    };
    if version.name == stored.name || info.strategy.is_some() {
        default(version, &mut object);
        return Ok(object);
    }
    object = conversion::one(outbound, info, object, stored).await?;
    default(stored, &mut object);
    conversion::one(outbound, info, object, version).await
}

/// What is to be done with an entry.
enum Read {
    /// Its bytes are right.
    AsIs,
    /// In the version that is asked for.
    Object(Object),
    /// Of another version.
    Foreign(Object),
}

fn read(info: &ResourceInfo, version: &VersionInfo, entry: &Entry) -> Read {
    if is_alias(info) {
        let mut object = entry.object();
        event::from_core(&mut object);
        return Read::Object(object);
    }
    let stored = info.storage_version();
    if info.strategy.is_some() {
        return if version.name == stored.name {
            Read::AsIs
        } else {
            Read::Foreign(entry.object())
        };
    }
    if entry.is_clean(info.content_hash) {
        return if version.name == stored.name {
            Read::AsIs
        } else {
            Read::Foreign(entry.object())
        };
    }
    let before = entry.object();
    let from = version_of(before.api_version());
    let mut object = before.clone();
    if let Some(schema) = info.version(from).and_then(|v| v.schema.as_ref()) {
        // Invalid metadata of an old body is dropped, so there is no error.
        let _ = schema.decode(&mut object, false, true);
        // If the defaults exceed their limit, serve the object without the rest of them.
        let _ = schema.default(&mut object);
    }
    if object.generation() == 0 {
        // Very old objects have none.
        object.set_meta("generation", 1);
    }
    if from != &*version.name {
        return Read::Foreign(object);
    }
    if object == before && from == &*stored.name {
        entry.mark_clean(info.content_hash);
        return Read::AsIs;
    }
    Read::Object(object)
}

/// The entry in `version`, when that takes no call to anyone.
pub fn without_calls(info: &ResourceInfo, version: &VersionInfo, entry: &Entry) -> Option<Object> {
    match read(info, version, entry) {
        Read::AsIs => Some(entry.object()),
        Read::Object(object) => Some(object),
        Read::Foreign(_) if matches!(info.convert, Some(Convert::Webhook(_))) => None,
        // What is selected by is the same in all versions.
        Read::Foreign(object) => Some(object),
    }
}

/// Whether the entry's bytes are of the version that is stored today.
pub fn is_current(info: &ResourceInfo, entry: &Entry) -> bool {
    entry.is_clean(info.content_hash)
        || version_of(entry.object().api_version()) == &*info.storage_version().name
}

/// Events of `events.k8s.io` are stored, and kept in memory, as core events.
pub fn is_alias(info: &ResourceInfo) -> bool {
    fp_builtin::stored_as(info).is_some()
}

/// An object made for this answer, which is in `version` already.
pub fn of_object(info: &Arc<ResourceInfo>, version: &VersionInfo, object: Object) -> View {
    View {
        info: info.clone(),
        version: version.name.clone(),
        content: Content::Object(Arc::new(object)),
    }
}

/// Writes the revision of a change into an object.
pub fn with_revision(mut object: Object, revision: fp_base::Revision) -> Object {
    object.set_meta("resourceVersion", revision.to_string());
    object
}
