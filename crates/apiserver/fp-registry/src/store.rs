//! [`StoreBackend`], which holds a shard's objects.
//!
//! Reads are served from the informer once it is fresh enough, or from the store's history. Writes
//! go to the store and reach the informer through the pump.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, Gr, Revision};
use fp_informer::{Entry, Informer, ObjectKey, Table};
use fp_keyspace::Layout;
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_store::Store;

use crate::health::StoreHealth;
use crate::interner::Interner;
use crate::list::{informer_query, list_history, list_unchanged, new_page};
use crate::prepared::PreparedWrites;
use crate::pump::Pump;
use crate::shared::{Shared, SkippedRows};
use crate::unreadable::UnreadableObjects;
use crate::{
    Backend, Collection, Error, Freshness, Guard, ListQuery, Page, Watch, WatchFrom, mixed, watch,
    write,
};

/// A [`Backend`] on top of a store and an informer.
pub struct StoreBackend {
    pub(crate) shared: Arc<Shared>,
}

impl StoreBackend {
    pub fn new(store: Arc<dyn Store>, informer: Arc<Informer>, layout: Layout) -> Self {
        let shared = Shared {
            store,
            informer,
            layout,
            prepared: PreparedWrites::default(),
            interner: Interner::default(),
            skipped_rows: SkippedRows::default(),
            health: StoreHealth::default(),
            unreadable: UnreadableObjects::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Loads the whole store into the informer and returns the pump that keeps it up to date. There
    /// must only be one pump per backend.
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

    /// Returns the counters for rows that the pump has skipped.
    pub fn skipped_rows(&self) -> &SkippedRows {
        &self.shared.skipped_rows
    }

    /// Returns the number of stored objects that cannot be decoded.
    pub fn n_unreadable(&self) -> usize {
        self.shared.unreadable.len()
    }

    /// Returns the last known health of the store and the informer.
    pub fn health(&self) -> &StoreHealth {
        &self.shared.health
    }

    /// Returns a resource's table, creating it on first use.
    pub fn table(&self, info: &ResourceInfo) -> Arc<Table> {
        self.shared.table(info)
    }

    async fn read_page(
        &self,
        collection: &Collection<'_>,
        query: &ListQuery<'_>,
    ) -> Result<Page, Error> {
        let shared = &self.shared;
        if collection.mixed {
            return mixed::list(shared, collection, query).await;
        }
        let table = shared.table(collection.info);
        if let Freshness::Exact(at) = query.freshness {
            shared.wait_for_revision(at).await?;
            if at >= table.last_changed()
                && let Some(page) = list_unchanged(&table, collection, query, at)
            {
                return Ok(page);
            }
            return list_history(shared, collection, query, at).await;
        }
        shared.wait_until_fresh(query.freshness).await?;
        let listed = table.list(informer_query(collection, query));
        Ok(new_page(listed.entries, listed.revision, listed.more, listed.remaining))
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
            shared.wait_for_revision(at).await?;
            return shared.get_at(info, key, at).await;
        }
        shared.wait_until_fresh(freshness).await?;
        let found = shared.table(info).get(key);
        if found.is_none() && shared.unreadable.len() > 0 {
            let store_key = shared.key(info, key)?;
            shared.unreadable.check(&store_key)?;
            if shared.unreadable.is_full() {
                return shared.get_at(info, key, Revision::ZERO).await;
            }
        }
        Ok(found)
    }

    async fn list(&self, collection: Collection<'_>, query: ListQuery<'_>) -> Result<Page, Error> {
        let mut page = self.read_page(&collection, &query).await?;
        if query.start_after.is_none() {
            page.unreadable = self.shared.unreadable_in(&collection)?;
        }
        Ok(page)
    }

    fn reads_history(&self, collection: &Collection<'_>, freshness: Freshness) -> bool {
        let Freshness::Exact(at) = freshness else { return collection.mixed };
        collection.mixed || at < self.shared.table(collection.info).last_changed()
    }

    async fn revision(&self, freshness: Freshness) -> Result<Revision, Error> {
        self.shared.wait_until_fresh(freshness).await?;
        Ok(self.shared.informer.revision())
    }

    async fn count(&self, collection: Collection<'_>) -> Result<u64, Error> {
        Ok(self.shared.table(collection.info).count(collection.scope, collection.namespace))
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
        except: &Gr,
        guards: &[Guard],
    ) -> Result<usize, Error> {
        write::purge(&self.shared, cluster, except, guards).await
    }

    async fn watch(
        &self,
        collection: Collection<'_>,
        from: WatchFrom,
    ) -> Result<Box<dyn Watch>, Error> {
        Ok(Box::new(watch::start(&self.shared, collection, from).await?))
    }
}
