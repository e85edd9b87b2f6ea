//! The state that the backend shares with the pump and with watches.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use fp_base::Revision;
use fp_informer::{Entry, Informer, ObjectKey, Table, TableId};
use fp_keyspace::{Layout, Parts, Spot};
use fp_schema::ResourceInfo;
use fp_store::{Key, Outcome, Row, Store, Txn};

use crate::condition::{Condition, FRESHNESS_WAIT};
use crate::convert::{codec_error, entry, store_error};
use crate::metrics::observe;
use crate::prepared::Prepared;
use crate::strings::Strings;
use crate::unreadable::Unreadable;
use crate::{Error, Freshness, Place};

/// What the backend, its watches and the pump share.
pub(crate) struct Shared {
    pub store: Arc<dyn Store>,
    pub informer: Arc<Informer>,
    pub layout: Layout,
    pub prepared: Prepared,
    pub strings: Strings,
    pub counts: Counts,
    pub condition: Condition,
    pub unreadable: Unreadable,
}

impl Shared {
    pub fn table(&self, info: &ResourceInfo) -> Arc<Table> {
        let segment = info.segment.clone();
        self.informer.table(&TableId { gr: fp_keyspace::stored_gr(info).clone(), segment })
    }

    /// Every write goes through here, so that its outcome is known to [`Condition`].
    pub async fn commit(&self, txn: Txn) -> Result<Outcome, fp_store::Error> {
        let outcome = observe("txn", self.store.commit(txn)).await;
        self.condition.wrote(&outcome);
        outcome
    }

    /// The beginning of the keys of a place.
    pub fn prefix(&self, place: &Place<'_>) -> Result<String, Error> {
        if place.mixed {
            return Ok(self.layout.prefix_of_all(place.info));
        }
        self.layout.prefix(place.info, place.scope, place.namespace).map_err(codec_error)
    }

    pub fn key(&self, info: &ResourceInfo, key: &ObjectKey) -> Result<Key, Error> {
        let spot = Spot { cluster: &key.cluster, namespace: &key.namespace, name: &key.name };
        self.layout.key(info, spot).map_err(codec_error)
    }

    /// Waits until memory is as fresh as asked.
    pub async fn fresh(&self, freshness: Freshness) -> Result<(), Error> {
        match freshness {
            Freshness::Any => Ok(()),
            Freshness::AtLeast(at) | Freshness::Exact(at) => self.reach(at).await,
            Freshness::Newest => {
                let head = self.store.head().await.map_err(store_error)?;
                self.reach(head).await
            }
        }
    }

    pub async fn reach(&self, asked: Revision) -> Result<(), Error> {
        let reached = self.informer.wait_for(asked, FRESHNESS_WAIT).await;
        reached.map_err(|newest| Error::TooNew { asked, newest })
    }

    /// An object from the store, as it was at a revision; zero is the newest.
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

    /// The entry of a row.
    pub fn decode_row(&self, row: &Row) -> Result<Arc<Entry>, Error> {
        let decoded = self.decode(&self.split(&row.key)?, &row.value, row.revision);
        decoded.map_err(|error| match error {
            Error::Codec(why) => Error::Unreadable { key: row.key.clone(), why },
            other => other,
        })
    }

    /// The objects of a place that cannot be read.
    pub(crate) fn unreadable_in(&self, place: &Place<'_>) -> Result<Vec<ObjectKey>, Error> {
        if self.unreadable.len() == 0 {
            return Ok(Vec::new());
        }
        let keys = self.unreadable.under(&self.prefix(place)?);
        let keys = keys.iter().filter_map(|key| Some(self.object_key(&self.layout.split(key)?)));
        // A namespace over all clusters is no prefix.
        let is_in = |key: &ObjectKey| place.namespace.is_none_or(|ns| *key.namespace == *ns);
        Ok(keys.filter(is_in).collect())
    }

    pub fn split<'a>(&self, key: &'a str) -> Result<Parts<'a>, Error> {
        self.layout.split(key).ok_or_else(|| Error::Codec(format!("{key:?} is no object's key")))
    }

    /// The entry of a value stored at `parts`.
    pub fn decode(
        &self,
        parts: &Parts<'_>,
        value: &Bytes,
        revision: Revision,
    ) -> Result<Arc<Entry>, Error> {
        // One value that sets off a fault of ours must not stop the pump, nor each start after it.
        let decode = AssertUnwindSafe(|| self.layout.decode(parts, value, revision));
        let panicked = |_| Err(Error::Codec("the decoder panicked".into()));
        let served = catch_unwind(decode).map_or_else(panicked, |it| it.map_err(codec_error))?;
        Ok(entry(self.object_key(parts), served, revision))
    }

    /// The key within its table, in shared strings.
    pub fn object_key(&self, parts: &Parts<'_>) -> ObjectKey {
        self.strings.key(parts.cluster.clone(), parts.namespace, parts.name)
    }
}

/// Rows that could not be taken in, since the start.
#[derive(Default)]
pub struct Counts {
    pub(crate) undecodable: AtomicU64,
    pub(crate) foreign: AtomicU64,
}

impl Counts {
    /// Values that could not be read: encrypted, broken, of an unknown version.
    pub fn undecodable(&self) -> u64 {
        self.undecodable.load(Ordering::Relaxed)
    }

    /// Keys of another layout than kcp's.
    pub fn foreign(&self) -> u64 {
        self.foreign.load(Ordering::Relaxed)
    }
}
