//! The state that the backend shares with the pump and with watches.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use fp_base::Revision;
use fp_informer::{Entry, Informer, ObjectKey, Table, TableId};
use fp_keyspace::{KeyParts, Layout, ObjectLocation};
use fp_schema::ResourceInfo;
use fp_store::{Key, Outcome, Row, Store, Txn};

use crate::convert::{codec_error, new_entry, store_error};
use crate::health::{FRESHNESS_WAIT, StoreHealth};
use crate::interner::Interner;
use crate::metrics::observe;
use crate::prepared::PreparedWrites;
use crate::unreadable::UnreadableObjects;
use crate::{Collection, Error, Freshness};

/// The state shared by the backend, its watches and the pump.
pub(crate) struct Shared {
    pub store: Arc<dyn Store>,
    pub informer: Arc<Informer>,
    pub layout: Layout,
    pub prepared: PreparedWrites,
    pub interner: Interner,
    pub skipped_rows: SkippedRows,
    pub health: StoreHealth,
    pub unreadable: UnreadableObjects,
}

impl Shared {
    pub fn table(&self, info: &ResourceInfo) -> Arc<Table> {
        let segment = info.segment.clone();
        self.informer.table(&TableId { gr: fp_keyspace::stored_gr(info).clone(), segment })
    }

    /// Commits a transaction. All writes go through here, so that [`StoreHealth`] sees their
    /// outcomes.
    pub async fn commit(&self, txn: Txn) -> Result<Outcome, fp_store::Error> {
        let outcome = observe("txn", self.store.commit(txn)).await;
        self.health.record_write(&outcome);
        outcome
    }

    /// Returns the storage key prefix of a collection.
    pub fn prefix(&self, collection: &Collection<'_>) -> Result<String, Error> {
        if collection.mixed {
            return Ok(self.layout.prefix_across_definitions(collection.info));
        }
        self.layout
            .prefix(collection.info, collection.scope, collection.namespace)
            .map_err(codec_error)
    }

    pub fn key(&self, info: &ResourceInfo, key: &ObjectKey) -> Result<Key, Error> {
        let location =
            ObjectLocation { cluster: &key.cluster, namespace: &key.namespace, name: &key.name };
        self.layout.key(info, location).map_err(codec_error)
    }

    /// Waits until the informer satisfies `freshness`.
    pub async fn wait_until_fresh(&self, freshness: Freshness) -> Result<(), Error> {
        match freshness {
            Freshness::Any => Ok(()),
            Freshness::AtLeast(at) | Freshness::Exact(at) => self.wait_for_revision(at).await,
            Freshness::Newest => {
                let head = self.store.head().await.map_err(store_error)?;
                self.wait_for_revision(head).await
            }
        }
    }

    pub async fn wait_for_revision(&self, requested: Revision) -> Result<(), Error> {
        let reached = self.informer.wait_for(requested, FRESHNESS_WAIT).await;
        reached.map_err(|newest| Error::TooNew { requested, newest })
    }

    /// Reads an object from the store at revision `at`. Zero means the latest revision.
    pub async fn get_at(
        &self,
        info: &ResourceInfo,
        key: &ObjectKey,
        at: Revision,
    ) -> Result<Option<Arc<Entry>>, Error> {
        let row =
            observe("get", self.store.get(&self.key(info, key)?, at)).await.map_err(store_error)?;
        row.map(|row| self.decode_row(&row)).transpose()
    }

    pub fn decode_row(&self, row: &Row) -> Result<Arc<Entry>, Error> {
        let decoded = self.decode(&self.split(&row.key)?, &row.value, row.revision);
        decoded.map_err(|error| match error {
            Error::Codec(reason) => Error::Unreadable { key: row.key.clone(), reason },
            other => other,
        })
    }

    /// Returns the keys of the unreadable objects in a collection.
    pub(crate) fn unreadable_in(
        &self,
        collection: &Collection<'_>,
    ) -> Result<Vec<ObjectKey>, Error> {
        if self.unreadable.len() == 0 {
            return Ok(Vec::new());
        }
        let keys = self.unreadable.with_prefix(&self.prefix(collection)?);
        let keys = keys.iter().filter_map(|key| Some(self.object_key(&self.layout.split(key)?)));
        // Across all clusters, the prefix does not restrict the namespace.
        let is_in = |key: &ObjectKey| collection.namespace.is_none_or(|ns| *key.namespace == *ns);
        Ok(keys.filter(is_in).collect())
    }

    pub fn split<'a>(&self, key: &'a str) -> Result<KeyParts<'a>, Error> {
        self.layout
            .split(key)
            .ok_or_else(|| Error::Codec(format!("{key:?} is not a valid object key")))
    }

    /// Decodes a stored value into an entry.
    pub fn decode(
        &self,
        parts: &KeyParts<'_>,
        value: &Bytes,
        revision: Revision,
    ) -> Result<Arc<Entry>, Error> {
        // A value that triggers a decoder bug must not crash the pump, or it would do so again
        // after every restart.
        let decode = AssertUnwindSafe(|| self.layout.decode(parts, value, revision));
        let panicked = |_| Err(Error::Codec("the decoder panicked".into()));
        let served = catch_unwind(decode).map_or_else(panicked, |it| it.map_err(codec_error))?;
        Ok(new_entry(self.object_key(parts), served, revision))
    }

    /// Builds an object key from interned strings.
    pub fn object_key(&self, parts: &KeyParts<'_>) -> ObjectKey {
        self.interner.key(parts.cluster.clone(), parts.namespace, parts.name)
    }
}

/// Counts the rows that the pump has skipped since startup.
#[derive(Default)]
pub struct SkippedRows {
    pub(crate) undecodable: AtomicU64,
    pub(crate) foreign: AtomicU64,
}

impl SkippedRows {
    /// Returns the number of values that were encrypted, corrupt or of an unknown version.
    pub fn undecodable(&self) -> u64 {
        self.undecodable.load(Ordering::Relaxed)
    }

    /// Returns the number of keys that do not match kcp's layout.
    pub fn foreign(&self) -> u64 {
        self.foreign.load(Ordering::Relaxed)
    }
}
