//! A backend that exposes a subset of another backend's objects. Callers cannot tell that the other
//! objects exist.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, ClusterScope, Gr, Revision};
use fp_informer::{Change, ChangeKind, Entry, ObjectKey};
use fp_object::{Object, json};
use fp_registry::{
    Backend, Collection, Error, Freshness, Guard, ListQuery, Page, Watch, WatchFrom, WatchItem,
};
use fp_schema::ResourceInfo;

/// Decides which objects a [`FilteredBackend`] exposes.
pub trait Filter: Send + Sync + 'static {
    fn is_visible(&self, entry: &Entry) -> bool;

    /// Translates a change for a watch.
    fn translate(&self, change: Change) -> Option<Change> {
        visible_change(change, &|entry| self.is_visible(entry))
    }

    /// See [`Watch::wake_only_for`].
    fn label_terms(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    /// Returns the revision before which a watch cannot resume, because the filter was different.
    fn valid_since(&self) -> Revision {
        Revision::ZERO
    }

    /// Returns where the object that a request names is stored.
    fn locate(&self, key: &ObjectKey) -> ObjectKey {
        key.clone()
    }
}

pub type Clusters = Box<dyn Fn() -> Vec<ClusterName> + Send + Sync>;

/// Where a list looks for objects.
pub enum Search {
    /// In the request's scope.
    Scope,
    /// In these clusters, limited to the request's scope.
    Within(Clusters),
    /// In these clusters, whatever the request's scope. Such a list has a single page, because a
    /// continue token must stay within the scope.
    Elsewhere(Clusters),
}

pub struct FilteredBackend {
    pub inner: Arc<dyn Backend>,
    pub filter: Arc<dyn Filter>,
    pub search: Search,
}

struct FilteredWatch {
    inner: Box<dyn Watch>,
    filter: Arc<dyn Filter>,
}

impl FilteredBackend {
    fn searched<'a>(&'a self, collection: Collection<'a>) -> Collection<'a> {
        match &self.search {
            Search::Scope => collection,
            Search::Within(clusters) => Collection { clusters: Some(&**clusters), ..collection },
            Search::Elsewhere(clusters) => {
                Collection { scope: &ClusterScope::All, clusters: Some(&**clusters), ..collection }
            }
        }
    }

    /// Removes hidden objects from an error. A conflict includes the current object, which would be
    /// used to retry the write.
    fn filter_error(&self, error: Error) -> Error {
        match error {
            Error::Conflict(current) => {
                Error::Conflict(current.filter(|entry| self.filter.is_visible(entry)))
            }
            Error::Unreadable { .. } => Error::NotFound,
            other => other,
        }
    }
}

/// Updates and deletes need no check, because they require the revision of an object that `get`
/// returned.
#[async_trait]
impl Backend for FilteredBackend {
    async fn get(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        freshness: Freshness,
    ) -> Result<Option<Arc<Entry>>, Error> {
        let found = self
            .inner
            .get(info, &self.filter.locate(key), freshness)
            .await
            .map_err(|e| self.filter_error(e))?;
        Ok(found.filter(|entry| self.filter.is_visible(entry)))
    }

    async fn list(&self, collection: Collection<'_>, query: ListQuery<'_>) -> Result<Page, Error> {
        let both = |entry: &Entry| {
            self.filter.is_visible(entry) && query.filter.is_none_or(|selects| selects(entry))
        };
        let limit = if matches!(self.search, Search::Elsewhere(_)) { 0 } else { query.limit };
        let page = self
            .inner
            .list(self.searched(collection), ListQuery { filter: Some(&both), limit, ..query })
            .await?;
        Ok(Page { remaining: None, unreadable: Vec::new(), ..page })
    }

    fn reads_history(&self, collection: &Collection<'_>, freshness: Freshness) -> bool {
        self.inner.reads_history(collection, freshness)
    }

    async fn revision(&self, freshness: Freshness) -> Result<Revision, Error> {
        self.inner.revision(freshness).await
    }

    async fn count(&self, collection: Collection<'_>) -> Result<u64, Error> {
        let all =
            ListQuery { freshness: Freshness::Any, start_after: None, limit: 0, filter: None };
        Ok(self.list(collection, all).await?.entries.len() as u64)
    }

    async fn create(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        self.inner.create(info, key, object, guards).await
    }

    async fn update(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        self.inner
            .update(info, key, expected, object, guards)
            .await
            .map_err(|e| self.filter_error(e))
    }

    async fn delete(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        self.inner.delete(info, key, expected, guards).await.map_err(|e| self.filter_error(e))
    }

    /// An unreadable object never passes the filter.
    async fn delete_unreadable(&self, _: &Arc<ResourceInfo>, _: &ObjectKey) -> Result<(), Error> {
        Err(Error::NotFound)
    }

    /// Purging is not supported, because a filtered backend never exposes a whole cluster.
    async fn purge(&self, _: &ClusterName, _: &Gr, _: &[Guard]) -> Result<usize, Error> {
        Err(Error::NotFound)
    }

    async fn watch(
        &self,
        collection: Collection<'_>,
        from: WatchFrom,
    ) -> Result<Box<dyn Watch>, Error> {
        let oldest = self.filter.valid_since();
        if let WatchFrom::After(requested) = from
            && requested < oldest
        {
            return Err(Error::Compacted { requested, oldest });
        }
        let mut inner = self.inner.watch(self.searched(collection), from).await?;
        inner.wake_only_for(self.filter.label_terms());
        Ok(Box::new(FilteredWatch { inner, filter: self.filter.clone() }))
    }
}

#[async_trait]
impl Watch for FilteredWatch {
    async fn next(&mut self) -> Result<Vec<WatchItem>, Error> {
        // A long run of hidden changes must not occupy the thread.
        tokio::task::consume_budget().await;
        let items = self.inner.next().await?.into_iter().filter_map(|item| match item {
            WatchItem::Change(change) => self.filter.translate(change).map(WatchItem::Change),
            other => Some(other),
        });
        Ok(items.collect())
    }

    fn is_behind(&self) -> bool {
        self.inner.is_behind()
    }

    fn delivered(&self) -> Revision {
        self.inner.delivered()
    }

    fn progress(&mut self) -> Revision {
        self.inner.progress()
    }
}

/// Translates a change for a filtered watch. An object that starts matching the filter is reported
/// as added. An object that stops matching is reported as deleted, with its last visible state.
pub fn visible_change(change: Change, is_visible: &dyn Fn(&Entry) -> bool) -> Option<Change> {
    let Some(old) = change.old.as_ref().filter(|_| change.kind == ChangeKind::Modified) else {
        return is_visible(&change.entry).then_some(change);
    };
    match (is_visible(old), is_visible(&change.entry)) {
        (false, false) => None,
        (true, true) => Some(change),
        (false, true) => Some(Change { kind: ChangeKind::Added, old: None, ..change }),
        (true, false) => Some(deletion(old, old.object(), change.revision())),
    }
}

/// Reports the deletion of `last` at `revision`, with `object` as its content.
pub fn deletion(last: &Arc<Entry>, object: Object, revision: Revision) -> Change {
    let json = json::to_vec(&fp_verbs::view::with_revision(object, revision));
    let entry =
        Entry::new(last.key.clone(), revision, json.into(), last.labels.clone(), last.deleting);
    Change { kind: ChangeKind::Deleted, entry: Arc::new(entry), old: Some(last.clone()) }
}
