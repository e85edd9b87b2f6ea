//! A backend that shows some of another one's objects. The others do not exist for its callers.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, Gr, Revision};
use fp_informer::{Change, ChangeKind, Entry, ObjectKey};
use fp_object::{Object, json};
use fp_registry::{
    Backend, Error, Freshness, Guard, ListQuery, Page, Place, Step, Watch, WatchFrom,
};
use fp_schema::ResourceInfo;

pub type Filter = Arc<dyn Fn(&Entry) -> bool + Send + Sync>;

pub struct Filtered {
    pub inner: Arc<dyn Backend>,
    pub filter: Filter,
}

struct FilteredWatch {
    inner: Box<dyn Watch>,
    filter: Filter,
}

impl Filtered {
    /// A conflict carries the current object, on which the write is retried.
    fn hide(&self, error: Error) -> Error {
        match error {
            Error::Conflict(current) => {
                Error::Conflict(current.filter(|entry| (self.filter)(entry)))
            }
            Error::Unreadable { .. } => Error::NotFound,
            other => other,
        }
    }
}

/// Updates and deletes need no check: they name the revision of an object that `get` has shown.
#[async_trait]
impl Backend for Filtered {
    async fn get(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        freshness: Freshness,
    ) -> Result<Option<Arc<Entry>>, Error> {
        let found = self.inner.get(info, key, freshness).await.map_err(|e| self.hide(e))?;
        Ok(found.filter(|entry| (self.filter)(entry)))
    }

    async fn list(&self, place: Place<'_>, query: ListQuery<'_>) -> Result<Page, Error> {
        let both = |entry: &Entry| {
            (self.filter)(entry) && query.filter.is_none_or(|selects| selects(entry))
        };
        let page = self.inner.list(place, ListQuery { filter: Some(&both), ..query }).await?;
        Ok(Page { remaining: None, unreadable: Vec::new(), ..page })
    }

    fn reads_history(&self, place: &Place<'_>, freshness: Freshness) -> bool {
        self.inner.reads_history(place, freshness)
    }

    async fn revision(&self, freshness: Freshness) -> Result<Revision, Error> {
        self.inner.revision(freshness).await
    }

    async fn count(&self, place: Place<'_>) -> Result<u64, Error> {
        let all =
            ListQuery { freshness: Freshness::Any, start_after: None, limit: 0, filter: None };
        Ok(self.list(place, all).await?.entries.len() as u64)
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
        self.inner.update(info, key, expected, object, guards).await.map_err(|e| self.hide(e))
    }

    async fn delete(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        self.inner.delete(info, key, expected, guards).await.map_err(|e| self.hide(e))
    }

    /// An unreadable object never passes the filter.
    async fn delete_unreadable(&self, _: &Arc<ResourceInfo>, _: &ObjectKey) -> Result<(), Error> {
        Err(Error::NotFound)
    }

    /// A whole cluster is never visible here.
    async fn purge(&self, _: &ClusterName, _: &Gr, _: &[Guard]) -> Result<usize, Error> {
        Err(Error::NotFound)
    }

    async fn watch(&self, place: Place<'_>, from: WatchFrom) -> Result<Box<dyn Watch>, Error> {
        let inner = self.inner.watch(place, from).await?;
        Ok(Box::new(FilteredWatch { inner, filter: self.filter.clone() }))
    }
}

#[async_trait]
impl Watch for FilteredWatch {
    async fn next(&mut self) -> Result<Vec<Step>, Error> {
        let steps = self.inner.next().await?.into_iter().filter_map(|step| match step {
            Step::Change(change) => visible_change(change, &*self.filter).map(Step::Change),
            other => Some(other),
        });
        Ok(steps.collect())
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

/// An object that starts to pass the filter is added. One that stops is deleted, in its last visible
/// state.
fn visible_change(change: Change, is_visible: &dyn Fn(&Entry) -> bool) -> Option<Change> {
    let Some(old) = change.old.as_ref().filter(|_| change.kind == ChangeKind::Modified) else {
        return is_visible(&change.entry).then_some(change);
    };
    match (is_visible(old), is_visible(&change.entry)) {
        (false, false) => None,
        (true, true) => Some(change),
        (false, true) => Some(Change { kind: ChangeKind::Added, old: None, ..change }),
        (true, false) => {
            let revision = change.revision();
            let json = json::to_vec(&fp_verbs::view::with_revision(old.object(), revision));
            let last = Entry::new(
                old.key.clone(),
                revision,
                json.into(),
                old.labels.clone(),
                old.deleting,
            );
            Some(Change { kind: ChangeKind::Deleted, entry: Arc::new(last), old: None })
        }
    }
}
