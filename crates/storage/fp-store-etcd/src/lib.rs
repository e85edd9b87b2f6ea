//! The store on an etcd: linearizable reads, guarded transactions, watches that resume, leases.
//!
//! Invariants: the revision is etcd's, so all writes of one transaction share it, and so do keys
//! that one lease takes with it; nothing is kept here that etcd has not acknowledged; a write whose
//! answer did not come is `Unknown`; the answers of another cluster are errors.
//! Deliberately absent: what a key means; a cache; kine behind an etcd address (it is refused: a
//! guard needs two keys in one transaction). A `ferroplane store` is refused too: its database is
//! the store. Only tests open one, to see the gRPC endpoint through this store.

mod client;
mod compact;
mod fault;
mod heads;
mod lease;
mod open;
mod rows;
mod servers;
mod shared;
mod tls;
mod txn;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::Revision;
use fp_etcd::proto::{Empty, StatusResponse};
use fp_store::{
    Error, Key, Lease, LeaseId, Limits, ListQuery, Outcome, Page, Row, Store, Txn, Watcher,
    check_prefix, prefix_end,
};
use parking_lot::Mutex;
use tokio::sync::watch as channel;
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::fault::Fault;
use crate::heads::Heads;
use crate::lease::Leases;
use crate::open::Wanted;
use crate::shared::Shared;
use crate::watch::EtcdWatcher;

pub use open::EtcdError;
pub use servers::{Servers, ServersError, TlsFiles};

/// etcd's default (`--max-txn-ops`), of compares and of writes.
const TXN_OPS_MAX: usize = 128;
/// How often a list of the newest state that compaction overtakes starts over.
const LIST_TRIES_MAX: usize = 3;

/// A store whose rows are an etcd's keys.
pub struct EtcdStore {
    shared: Arc<Shared>,
    compactor: Mutex<Option<JoinHandle<()>>>,
}

impl EtcdStore {
    /// Connects, waits a little for a cluster that is not up yet, and refuses what cannot be a
    /// store. With an interval, history older than that is compacted in the background.
    pub async fn open(
        servers: Servers,
        compact_interval: Option<Duration>,
    ) -> Result<Arc<Self>, EtcdError> {
        Self::open_a(Wanted::Etcd, servers, compact_interval).await
    }

    /// Opens what [`EtcdStore::open`] refuses, a `ferroplane store`, and nothing else. It is for
    /// tests alone, which run the conformance suite through its endpoint: a server takes the
    /// database behind it for its store.
    pub async fn open_ferroplane_store(servers: Servers) -> Result<Arc<Self>, EtcdError> {
        Self::open_a(Wanted::FerroplaneStore, servers, None).await
    }

    async fn open_a(
        wanted: Wanted,
        servers: Servers,
        compact_interval: Option<Duration>,
    ) -> Result<Arc<Self>, EtcdError> {
        let shown = servers.to_string();
        let client =
            Client::new(servers).map_err(|why| EtcdError::Tls { servers: shown.clone(), why })?;
        let cluster_id = open::look(&client, wanted).await?;
        let shared = Arc::new(Shared {
            client,
            cluster_id,
            txn_takes_one_revision: wanted == Wanted::Etcd,
            leases: Leases::new(),
            heads: Heads::new(),
            newest: channel::Sender::new(Revision::ZERO),
            closing: channel::Sender::new(false),
            compacted: Mutex::new(Revision::ZERO),
        });
        if let Err(error) = shared.head().await {
            return Err(EtcdError::Connect { servers: shown, why: error.to_string() });
        }
        let compactor =
            compact_interval.map(|interval| tokio::spawn(compact::run(shared.clone(), interval)));
        Ok(Arc::new(Self { shared, compactor: Mutex::new(compactor) }))
    }

    fn stop(&self) {
        self.shared.closing.send_replace(true);
        if let Some(compactor) = self.compactor.lock().take() {
            compactor.abort();
        }
        self.shared.client.close();
    }
}

impl Drop for EtcdStore {
    fn drop(&mut self) {
        self.stop();
    }
}

#[async_trait]
impl Store for EtcdStore {
    fn limits(&self) -> Limits {
        Limits {
            txn_ops_max: TXN_OPS_MAX,
            txn_takes_one_revision: self.shared.txn_takes_one_revision,
            txn_keys_are_distinct: true,
        }
    }

    async fn head(&self) -> Result<Revision, Error> {
        self.shared.head().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        self.shared.get(key, at).await
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        for _ in 1..LIST_TRIES_MAX {
            match self.shared.list(query.clone()).await {
                Err(Error::Compacted { .. }) if query.at == Revision::ZERO => {}
                other => return other,
            }
        }
        self.shared.list(query).await
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        check_prefix(prefix)?;
        self.shared.count(prefix, prefix_end(prefix).as_deref(), at).await
    }

    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        self.shared.count(from, end, at).await
    }

    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        self.shared.open()?;
        let status = self.shared.client.read::<StatusResponse>(open::STATUS, &Empty {}).await;
        Ok(Some(status.map_err(Fault::of_read)?.db_size.unsigned_abs()))
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.shared.open()?;
        self.shared.commit(txn).await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.shared.open()?;
        self.shared.lease(id).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.shared.open()?;
        self.shared.lease_keys(id).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.shared.open()?;
        self.shared.lease_ids().await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        Ok(Box::new(EtcdWatcher::start(self.shared.clone(), prefix, from).await?))
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.open()?;
        self.shared.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.open()?;
        self.shared.compacted().await
    }

    async fn close(&self) {
        self.stop();
    }
}
