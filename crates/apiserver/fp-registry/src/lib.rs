//! Object storage: get, list, watch and guarded writes behind the [`Backend`] trait, plus the pump
//! that feeds the informer from the store.
//!
//! This crate is independent of admission, HTTP and RBAC.

mod convert;
pub mod health;
mod interner;
mod list;
mod log;
mod metrics;
mod mixed;
mod monitor;
mod prepared;
pub mod pump;
mod shared;
pub mod store;
mod unreadable;
mod watch;
mod write;

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, ClusterScope, Gr, Revision};
use fp_informer::{ClusterSource, Entry, ObjectKey};
use fp_object::Object;
use fp_schema::ResourceInfo;

pub use fp_informer::{Change, ChangeKind};
pub use store::StoreBackend;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("object does not exist")]
    NotFound,
    #[error("object already exists")]
    Exists,
    /// The expected revision is not the current one. Holds the current object, or `None` if it has
    /// been deleted.
    #[error("object has changed")]
    Conflict(Option<Arc<Entry>>),
    /// A guard's object has changed, which typically means that the writer has lost leadership.
    #[error("guard does not hold")]
    Guard,
    #[error("revision {requested} is compacted, oldest is {oldest}")]
    Compacted { requested: Revision, oldest: Revision },
    /// The informer did not reach the revision within 3 s.
    #[error("revision {requested} has not been reached, newest is {newest}")]
    TooNew { requested: Revision, newest: Revision },
    #[error("stored object is too large: {bytes} bytes")]
    TooLarge { bytes: usize },
    #[error("cannot encode or decode object: {0}")]
    Codec(String),
    /// The object exists but cannot be decoded. It can only be deleted.
    #[error("object stored at {key} cannot be read: {reason}")]
    Unreadable { key: fp_store::Key, reason: String },
    #[error("outcome of the write is unknown")]
    Unknown(#[source] fp_store::Error),
    #[error("store")]
    Store(#[source] fp_store::Error),
}

/// The objects of a resource in one cluster or in all clusters.
#[derive(Clone)]
pub struct Collection<'a> {
    pub info: &'a Arc<ResourceInfo>,
    pub scope: &'a ClusterScope,
    /// Lets a list skip clusters. A watch still reports the changes in all of them.
    pub clusters: Option<ClusterSource<'a>>,
    /// `None` for all namespaces or for a cluster-scoped resource.
    pub namespace: Option<&'a str>,
    /// Includes the objects of all definitions of the resource (every export identity and
    /// `customresources`), not just `info`. Used for metadata reads across all clusters.
    pub mixed: bool,
}

/// How fresh a read must be (`resourceVersion` and `resourceVersionMatch`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// At least as new as the store was when the call started.
    Newest,
    /// Whatever the informer currently holds.
    Any,
    AtLeast(Revision),
    /// Exactly this revision, from the store's history.
    Exact(Revision),
}

/// A page of a list, in key order (cluster, namespace, name).
pub struct Page {
    pub entries: Vec<Arc<Entry>>,
    pub revision: Revision,
    /// More entries follow the last one.
    pub more: bool,
    /// The number of entries after the last one, if known.
    pub remaining: Option<u64>,
    /// The objects that are omitted because they cannot be decoded. Only set on the first page.
    pub unreadable: Vec<ObjectKey>,
}

/// The parameters of a list. `filter` is applied before `limit`, and a limit of 0 means unlimited.
pub struct ListQuery<'a> {
    pub freshness: Freshness,
    pub start_after: Option<&'a ObjectKey>,
    pub limit: usize,
    pub filter: Option<&'a (dyn Fn(&Entry) -> bool + Send + Sync)>,
}

/// The starting point of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchFrom {
    /// Changes after this revision.
    After(Revision),
    /// All existing objects, followed by changes. If `fresh` is set, the objects are at least as
    /// new as the call.
    Start { fresh: bool },
}

/// An item produced by a watch.
#[derive(Clone, Debug)]
pub enum WatchItem {
    Change(Change),
    /// The initial objects of `WatchFrom::Start` are complete at this revision.
    Synced(Revision),
}

impl WatchItem {
    /// Returns the approximate memory usage of the item's object.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Change(change) => change.entry.bytes(),
            Self::Synced(_) => 0,
        }
    }
}

/// A running watch. Dropping it cancels the watch.
#[async_trait]
pub trait Watch: Send {
    /// Waits for the next items. Fails with `Compacted` if the history is no longer available.
    async fn next(&mut self) -> Result<Vec<WatchItem>, Error>;
    /// Returns whether the next items have been evicted from the informer and must be read from the
    /// store. Reading them allocates up to [`fp_store::BATCH_BYTES_MAX`] plus one change.
    fn is_behind(&self) -> bool;
    /// Allows a watch of all clusters to skip a change unless the old or new object has one of
    /// these terms as a label's key or value. Other tenants' writes then cost it nothing.
    fn wake_only_for(&mut self, _label_terms: Vec<Arc<str>>) {}

    /// Returns the revision up to which `next` has delivered everything.
    fn delivered(&self) -> Revision;
    /// Advances `delivered` to the informer's revision if nothing is pending, and returns it for
    /// use in a bookmark.
    fn progress(&mut self) -> Revision;
}

/// A precondition for a write: the object identified by `info` and `key` must still have this
/// revision.
#[derive(Clone)]
pub struct Guard {
    pub info: Arc<ResourceInfo>,
    pub key: ObjectKey,
    pub revision: Revision,
}

/// The storage behind a surface. The shard uses [`store::StoreBackend`], while caches and virtual
/// workspaces provide their own implementations.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    async fn get(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        freshness: Freshness,
    ) -> Result<Option<Arc<Entry>>, Error>;
    async fn list(&self, collection: Collection<'_>, query: ListQuery<'_>) -> Result<Page, Error>;
    /// Returns whether a list may have to read the store's history, which allocates memory for all
    /// results.
    fn reads_history(&self, collection: &Collection<'_>, freshness: Freshness) -> bool;
    /// Returns the revision that a read with this freshness would see.
    async fn revision(&self, freshness: Freshness) -> Result<Revision, Error>;
    async fn count(&self, collection: Collection<'_>) -> Result<u64, Error>;
    /// Stores `object`, which must be in the storage version. Returns the entry with its new
    /// revision.
    async fn create(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error>;
    async fn update(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error>;
    /// Deletes an object. Returns its last state with the revision of the delete.
    async fn delete(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error>;
    /// Deletes an object that cannot be decoded. Fails if the object is readable.
    async fn delete_unreadable(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
    ) -> Result<(), Error>;
    /// Deletes the remaining objects in a cluster, apart from those of the resource `except`. This
    /// includes unreadable objects and objects without a definition.
    ///
    /// Returns the number of objects found, which can be more than one call deletes.
    async fn purge(
        &self,
        cluster: &ClusterName,
        except: &Gr,
        guards: &[Guard],
    ) -> Result<usize, Error>;
    async fn watch(
        &self,
        collection: Collection<'_>,
        from: WatchFrom,
    ) -> Result<Box<dyn Watch>, Error>;
}

/// Returns the TTL for a resource's objects, or 0 if they do not expire. Only events have a TTL.
pub fn ttl_secs(info: &ResourceInfo) -> u32 {
    if &*info.gr.resource == "events" && matches!(&*info.gr.group, "" | "events.k8s.io") {
        3600
    } else {
        0
    }
}

/// Builds an object key.
pub fn key(cluster: &ClusterName, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { cluster: cluster.clone(), namespace: namespace.into(), name: name.into() }
}

#[cfg(test)]
mod tests;
