//! A store that uses kine's table on PostgreSQL. Other Ferroplane and kine servers may share the
//! table.
//!
//! A single task writes. It combines all queued transactions into one PostgreSQL transaction under
//! an advisory lock, and replies to their callers after the commit. The same task reads the commits
//! of other servers and publishes them in order once they are settled (see `settle`). Servers
//! announce commits with NOTIFY on a separate connection, and also poll.
//!
//! Invariants:
//! - A revision is a row id.
//! - Events are never published past a gap that a transaction could still fill.
//! - A write is only acknowledged once it is durable.
//! - Without a connection, reads fail instead of returning stale data.
//!
//! This store neither reads from standbys nor inserts rows to fill gaps.

mod dsn;
mod head_task;
mod heads;
mod load;
mod open;
mod plan;
mod schema;
mod session;
mod settle;
pub(crate) mod shared;
mod snapshot;
mod sql;
mod tls;
mod writer;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::{Revision, error_chain};
use fp_store::{
    Error, Key, Lease, LeaseId, ListQuery, Outcome, Page, Row, Store, Txn, Watcher, check_key,
    check_prefix,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;
use tokio_postgres::Notification;

pub use self::dsn::{Dsn, DsnError, TlsFiles, redact_dsn};
use self::heads::HeadReader;
pub use self::load::PostgresLoad;
use self::open::OpenDatabase;
pub use self::open::PostgresError;
use self::session::{ConnectionPurpose, ManagedConnection, OnNotification, OwnedTask, read_error};
use self::shared::{SETTLE_TIMEOUT, Shared, bound, check_compacted, newest_row, range_end};
pub use self::snapshot::PostgresSnapshot;
use self::sql::Sql;
use crate::hub::Hub;
use crate::queue::Queue;
use crate::watcher::{Log, SqlWatcher};
use crate::{Tuning, record};

/// The maximum number of concurrent reads, across all read connections.
const READS_MAX: usize = 64;
/// The maximum number of attempts to list the newest state when compaction removes the revision
/// being read.
const LIST_TRIES_MAX: usize = 3;
/// The channel for LISTEN and NOTIFY.
const CHANNEL: &str = "ferroplane_kine";

/// A store in a PostgreSQL database.
pub struct PostgresStore {
    shared: Arc<Shared>,
    writer: Mutex<Option<OwnedTask>>,
    /// The tasks that query the head and send notifications.
    _tasks: [OwnedTask; 2],
}

impl PostgresStore {
    /// Connects, and creates the database and tables if they are missing.
    pub async fn open(dsn: Dsn, tuning: Tuning) -> Result<Arc<Self>, PostgresError> {
        let OpenDatabase { dsn, tls, sequence, head, compacted, mark } = open::open(dsn).await?;
        let committed = Arc::new(Notify::new());
        // Notifications carry this id so that we can ignore our own.
        let server_id: Arc<str> = format!("{:016x}", RandomState::new().hash_one(0)).into();
        let shared = Arc::new_cyclic(|weak: &std::sync::Weak<Shared>| {
            let poke = {
                let weak = weak.clone();
                move || {
                    if let Some(shared) = weak.upgrade() {
                        shared.queue.poke();
                    }
                }
            };
            let on_session: Arc<dyn Fn() + Send + Sync> = Arc::new(poke.clone());
            let connect = |name, init_sql: String, listens: bool| {
                let (poke, on_session, server_id) =
                    (poke.clone(), on_session.clone(), server_id.clone());
                let handle = move |notification: &Notification| {
                    if notification.payload() != &*server_id {
                        poke();
                    }
                };
                let on_notification: Option<OnNotification> =
                    listens.then(|| Arc::new(handle) as OnNotification);
                let purpose = ConnectionPurpose { name, init_sql, on_notification, on_session };
                ManagedConnection::open(dsn.clone(), tls.clone(), purpose)
            };
            let n_readers = tuning.n_readers.max(1);
            Shared {
                hub: Hub::new(head, tuning.ring_bytes_max),
                queue: Queue::new(),
                head_reader: HeadReader::new(),
                write_conn: connect("write", String::new(), false),
                listen_conn: Arc::new(connect("listen", format!("LISTEN {CHANNEL}"), true)),
                readers: (0..n_readers).map(|_| connect("read", String::new(), false)).collect(),
                next_reader: AtomicUsize::new(0),
                read_permits: Semaphore::new(READS_MAX),
            }
        });
        // The server was reachable a moment ago. If it has gone down since, later calls report
        // that.
        let up = async {
            shared.write_conn.wait_connected().await;
            for reader in &shared.readers {
                reader.wait_connected().await;
            }
            shared.listen_conn.wait_connected().await;
        };
        let _ = timeout(SETTLE_TIMEOUT, up).await;
        let policy = tuning.compaction_policy();
        let init = writer::WriterInit {
            sequence,
            head,
            compacted,
            mark,
            policy,
            committed: committed.clone(),
        };
        let writer = OwnedTask::spawn(writer::run(shared.clone(), init));
        let tasks = [
            OwnedTask::spawn(head_task::serve(shared.clone())),
            OwnedTask::spawn(notify(shared.listen_conn.clone(), committed, server_id)),
        ];
        Ok(Arc::new(Self { shared, writer: Mutex::new(Some(writer)), _tasks: tasks }))
    }

    fn stop(&self) {
        let shared = &self.shared;
        shared.queue.abandon("it is closed");
        shared.hub.close();
        shared.head_reader.close();
        shared.write_conn.stop();
        shared.listen_conn.stop();
        shared.readers.iter().for_each(ManagedConnection::stop);
    }
}

impl Drop for PostgresStore {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Notifies other servers of commits. Commits made during a NOTIFY share the next one.
async fn notify(conn: Arc<ManagedConnection>, committed: Arc<Notify>, server_id: Arc<str>) {
    let sql = format!("NOTIFY {CHANNEL}, '{server_id}'");
    loop {
        committed.notified().await;
        if let Ok(session) = conn.session()
            && let Err(e) = session.client.batch_execute(&sql).await
        {
            // Not fatal, because the other servers also poll.
            tracing::debug!(error = %error_chain(&e), "cannot notify other servers");
        }
    }
}

#[async_trait]
impl Store for PostgresStore {
    async fn head(&self) -> Result<Revision, Error> {
        self.shared.hub.head()?;
        self.shared.head_reader.newest().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        self.shared.wait_readable(at).await?;
        let up_to = if at == Revision::ZERO { i64::MAX } else { at.0 };
        let (session, _permit) = self.shared.acquire_reader().await?;
        let row = session.client.query_one(session.sql(Sql::Get), &[&key, &up_to]).await;
        let row = row.map_err(read_error)?;
        check_compacted(at, Revision(row.get(0)))?;
        let found = row.get::<_, Option<i64>>(1).filter(|_| record::is_key(key));
        Ok(found.and_then(|_| newest_row(&row, 1).into_row(&key.into())))
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        check_prefix(query.prefix)?;
        for _ in 1..LIST_TRIES_MAX {
            match self.shared.list(&query).await {
                Err(Error::Compacted { .. }) if query.at == Revision::ZERO => {}
                result => return result,
            }
        }
        self.shared.list(&query).await
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        check_prefix(prefix)?;
        self.shared.count(prefix, &range_end(prefix), at).await
    }

    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        let end = end.map_or_else(|| range_end("").into(), bound);
        self.shared.count(&bound(from), &end, at).await
    }

    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        let (session, _permit) = self.shared.acquire_reader().await?;
        let size = "SELECT pg_total_relation_size('kine')";
        let row = session.client.query_one(size, &[]).await.map_err(read_error)?;
        Ok(Some(row.get::<_, i64>(0).unsigned_abs()))
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.shared.queue.commit(txn).await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        let (session, _permit) = self.shared.acquire_reader().await?;
        let found = session.client.query_opt(session.sql(Sql::Lease), &[&id]).await;
        let Some(row) = found.map_err(read_error)? else { return Ok(None) };
        let remaining_ms: i64 = row.get(1);
        let ttl_secs = u32::try_from(row.get::<_, i64>(0)).unwrap_or(u32::MAX);
        let remaining = Duration::from_millis(remaining_ms.unsigned_abs());
        Ok((remaining_ms > 0).then_some(Lease { ttl_secs, remaining }))
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        let (session, _permit) = self.shared.acquire_reader().await?;
        let found = session.client.query(session.sql(Sql::LeaseKeys), &[&vec![id]]).await;
        let found = found.map_err(read_error)?;
        let mut keys: Vec<_> = found.iter().map(|row| Key::from(row.get::<_, &str>(0))).collect();
        keys.sort_unstable();
        Ok(keys)
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let (session, _permit) = self.shared.acquire_reader().await?;
        let found = session.client.query(session.sql(Sql::LeaseIds), &[]).await;
        Ok(found.map_err(read_error)?.iter().map(|row| row.get(0)).collect())
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        let log = Log::Postgres(self.shared.clone());
        SqlWatcher::start(log, prefix, from, self.compacted().await?)
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.wait_settled(at).await?;
        self.shared.queue.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.hub.head()?;
        let (session, _permit) = self.shared.acquire_reader().await?;
        let row = session.client.query_one(session.sql(Sql::Compacted), &[]).await;
        Ok(Revision(row.map_err(read_error)?.get(0)))
    }

    async fn stopped(&self) -> String {
        self.shared.hub.closed().await;
        self.shared.queue.close_reason()
    }

    async fn close(&self) {
        self.shared.queue.close("it is closed");
        let writer = self.writer.lock().take();
        if let Some(mut writer) = writer {
            writer.join().await;
        }
        self.stop();
    }
}
