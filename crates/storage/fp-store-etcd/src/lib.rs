//! A store backed by etcd, with linearizable reads, guarded transactions, resumable watches and
//! leases.
//!
//! Invariants:
//! - Revisions come from etcd. All writes of a transaction share one revision, and so do the
//!   deletes when a lease expires.
//! - This crate holds no data that etcd has not acknowledged.
//! - A write that gets no response fails with `Unknown`.
//! - A response from a different cluster is an error.
//!
//! kine is rejected as a server, because guards need transactions over two keys. So is `ferroplane
//! store`, whose database should be used directly. Only tests connect to it, to exercise its gRPC
//! endpoint.
//!
//! Out of scope: caching and the meaning of keys.

mod call_error;
mod client;
mod compact;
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

use crate::call_error::CallError;
use crate::client::Client;
use crate::heads::HeadReader;
use crate::lease::TtlLeases;
use crate::open::ServerKind;
use crate::shared::Shared;
use crate::watch::EtcdWatcher;

pub use crate::compact::COMPACTION_KEYS;
pub use open::EtcdError;
pub use servers::{Servers, ServersError, TlsFiles};

/// etcd's default `--max-txn-ops`, which limits compares and writes separately.
const TXN_OPS_MAX: usize = 128;
/// The maximum number of attempts to list the newest state when compaction removes the revision
/// being read.
const LIST_TRIES_MAX: usize = 3;

/// A store that keeps its rows in etcd.
pub struct EtcdStore {
    shared: Arc<Shared>,
    compactor: Mutex<Option<JoinHandle<()>>>,
}

impl EtcdStore {
    /// Connects to etcd, waiting briefly if it is not up yet, and rejects unsupported servers. If
    /// `compact_interval` is set, older history is compacted in the background.
    pub async fn open(
        servers: Servers,
        compact_interval: Option<Duration>,
    ) -> Result<Arc<Self>, EtcdError> {
        Self::open_kind(ServerKind::Etcd, servers, compact_interval).await
    }

    /// Connects to a `ferroplane store`, which [`EtcdStore::open`] rejects. This is only for tests,
    /// which run the conformance suite through the gRPC endpoint. Servers open the underlying
    /// database instead.
    pub async fn open_ferroplane_store(servers: Servers) -> Result<Arc<Self>, EtcdError> {
        Self::open_kind(ServerKind::FerroplaneStore, servers, None).await
    }

    async fn open_kind(
        expected: ServerKind,
        servers: Servers,
        compact_interval: Option<Duration>,
    ) -> Result<Arc<Self>, EtcdError> {
        let addresses = servers.to_string();
        let client = Client::new(servers)
            .map_err(|reason| EtcdError::Tls { servers: addresses.clone(), reason })?;
        let cluster_id = open::check_server(&client, expected).await?;
        let shared = Arc::new(Shared {
            client,
            cluster_id,
            txn_takes_one_revision: expected == ServerKind::Etcd,
            leases: TtlLeases::new(),
            head_reader: HeadReader::new(),
            newest: channel::Sender::new(Revision::ZERO),
            closing: channel::Sender::new(false),
            compacted: Mutex::new(Revision::ZERO),
        });
        if let Err(error) = shared.head().await {
            return Err(EtcdError::Connect { servers: addresses, reason: error.to_string() });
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
        self.shared.check_open()?;
        let status = self.shared.client.read::<StatusResponse>(open::STATUS, &Empty {}).await;
        Ok(Some(status.map_err(CallError::into_read_error)?.db_size.unsigned_abs()))
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.shared.check_open()?;
        self.shared.commit(txn).await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.shared.check_open()?;
        self.shared.lease(id).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.shared.check_open()?;
        self.shared.lease_keys(id).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.shared.check_open()?;
        self.shared.lease_ids().await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        Ok(Box::new(EtcdWatcher::start(self.shared.clone(), prefix, from).await?))
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.check_open()?;
        self.shared.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.check_open()?;
        self.shared.compacted().await
    }

    async fn close(&self) {
        self.stop();
    }
}
