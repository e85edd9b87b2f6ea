//! [`StoreBackend`]: a shard's objects. Reads are answered from memory, as fresh as they are asked
//! to be, or from the store's history; writes go to the store and come back through the pump.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, Gr, Revision};
use fp_informer::{Entry, Informer, ObjectKey, Table};
use fp_keyspace::Layout;
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_store::Store;

use crate::condition::Condition;
use crate::list::{list_history, list_unchanged, memory_query, page};
use crate::prepared::Prepared;
use crate::pump::Pump;
use crate::shared::{Counts, Shared};
use crate::strings::Strings;
use crate::unreadable::Unreadable;
use crate::{
    Backend, Error, Freshness, Guard, ListQuery, Page, Place, Watch, WatchFrom, mixed, watch, write,
};

/// The objects of one store.
pub struct StoreBackend {
    pub(crate) shared: Arc<Shared>,
}

impl StoreBackend {
    pub fn new(store: Arc<dyn Store>, informer: Arc<Informer>, layout: Layout) -> Self {
        let shared = Shared {
            store,
            informer,
            layout,
            prepared: Prepared::default(),
            strings: Strings::default(),
            counts: Counts::default(),
            condition: Condition::default(),
            unreadable: Unreadable::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Reads the whole store into the informer. The pump that is returned keeps it in step while
    /// it runs; there is one per backend.
    pub async fn load(&self) -> Result<Pump, Error> {
        let pump = Pump::new(self.shared.clone());
        pump.load().await?;
        Ok(pump)
    }

    pub fn informer(&self) -> &Arc<Informer> {
        &self.shared.informer
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.shared.store
    }

    /// What the pump could not take in.
    pub fn counts(&self) -> &Counts {
        &self.shared.counts
    }

    /// How many stored objects cannot be read.
    pub fn n_unreadable(&self) -> usize {
        self.shared.unreadable.len()
    }

    /// Whether the store serves and memory follows, as far as the pump knows.
    pub fn condition(&self) -> &Condition {
        &self.shared.condition
    }

    /// The table of a resource, made when it is asked for the first time.
    pub fn table(&self, info: &ResourceInfo) -> Arc<Table> {
        self.shared.table(info)
    }

    async fn read_page(&self, place: &Place<'_>, query: &ListQuery<'_>) -> Result<Page, Error> {
        let shared = &self.shared;
        if place.mixed {
            return mixed::list(shared, place, query).await;
        }
        let table = shared.table(place.info);
        if let Freshness::Exact(at) = query.freshness {
            shared.reach(at).await?;
            if at >= table.changed()
                && let Some(page) = list_unchanged(&table, place, query, at)
            {
                return Ok(page);
            }
            return list_history(shared, place, query, at).await;
        }
        shared.fresh(query.freshness).await?;
        let listed = table.list(memory_query(place, query));
        Ok(page(listed.entries, listed.revision, listed.more, listed.remaining))
    }
}

#[async_trait]
impl Backend for StoreBackend {
    async fn get(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        freshness: Freshness,
    ) -> Result<Option<Arc<Entry>>, Error> {
        let shared = &self.shared;
        if let Freshness::Exact(at) = freshness {
            shared.reach(at).await?;
            return shared.get_at(info, key, at).await;
        }
        shared.fresh(freshness).await?;
        let found = shared.table(info).get(key);
        if found.is_none() && shared.unreadable.len() > 0 {
            let at = shared.key(info, key)?;
            shared.unreadable.check(&at)?;
            if shared.unreadable.is_full() {
                return shared.get_at(info, key, Revision::ZERO).await;
            }
        }
        Ok(found)
    }

    async fn list(&self, place: Place<'_>, query: ListQuery<'_>) -> Result<Page, Error> {
        let mut page = self.read_page(&place, &query).await?;
        if query.start_after.is_none() {
            page.unreadable = self.shared.unreadable_in(&place)?;
        }
        Ok(page)
    }

    fn reads_history(&self, place: &Place<'_>, freshness: Freshness) -> bool {
        let Freshness::Exact(at) = freshness else { return place.mixed };
        place.mixed || at < self.shared.table(place.info).changed()
    }

    async fn revision(&self, freshness: Freshness) -> Result<Revision, Error> {
        self.shared.fresh(freshness).await?;
        Ok(self.shared.informer.revision())
    }

    async fn count(&self, place: Place<'_>) -> Result<u64, Error> {
        Ok(self.shared.table(place.info).count(place.scope, place.namespace))
    }

    async fn create(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        write::put(&self.shared, info, key, None, object, guards).await
    }

    async fn update(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        object: &Object,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        write::put(&self.shared, info, key, Some(expected), object, guards).await
    }

    async fn delete(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
        expected: Revision,
        guards: &[Guard],
    ) -> Result<Arc<Entry>, Error> {
        write::delete(&self.shared, info, key, expected, guards).await
    }

    async fn delete_unreadable(
        &self,
        info: &Arc<ResourceInfo>,
        key: &ObjectKey,
    ) -> Result<(), Error> {
        write::delete_unreadable(&self.shared, info, key).await
    }

    async fn purge(
        &self,
        cluster: &ClusterName,
        kept: &Gr,
        guards: &[Guard],
    ) -> Result<usize, Error> {
        write::purge(&self.shared, cluster, kept, guards).await
    }

    async fn watch(&self, place: Place<'_>, from: WatchFrom) -> Result<Box<dyn Watch>, Error> {
        Ok(Box::new(watch::start(&self.shared, place, from).await?))
    }
}
