//! kine's table on PostgreSQL, shared with other servers, ours and kine's.
//!
//! One task writes: it takes every transaction that has queued, makes them one PostgreSQL
//! transaction behind an advisory lock, and answers them all after its commit. The same task
//! follows what others commit, and shows it in order once it is settled (`settle`). Others are told
//! by NOTIFY on a connection of its own after the commit, and poll besides.
//!
//! Invariants: revision = row id; what is shown to watchers has no gap that could still be filled;
//! nothing is answered before its commit is durable; without a connection nothing is answered as if
//! it were fresh.
//! Deliberately absent: reading from a standby; rows that fill gaps.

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

pub use self::dsn::{Dsn, DsnError, TlsFiles, shown_dsn};
use self::heads::Heads;
pub use self::load::PostgresLoad;
use self::open::Opened;
pub use self::open::PostgresError;
use self::session::{Link, OnNotification, Owned, Purpose, unread};
use self::shared::{SETTLE_PATIENCE, Shared, bound, check_compacted, newest, range_end};
pub use self::snapshot::PostgresSnapshot;
use self::sql::Sql;
use crate::hub::Hub;
use crate::queue::Queue;
use crate::watcher::{Log, SqlWatcher};
use crate::{Tuning, record};

/// Reads that run at the same time; they share the connections.
const READS_MAX: usize = 64;
/// How often a list of the newest state starts over when compaction overtakes it.
const LIST_TRIES_MAX: usize = 3;
/// The channel of NOTIFY.
const CHANNEL: &str = "ferroplane_kine";

/// kine's table in a PostgreSQL database.
pub struct PostgresStore {
    shared: Arc<Shared>,
    writer: Mutex<Option<Owned>>,
    /// The task that answers for the newest revision, and the one that notifies.
    _tasks: [Owned; 2],
}

impl PostgresStore {
    /// Connects, and makes what is missing.
    pub async fn open(dsn: Dsn, tuning: Tuning) -> Result<Arc<Self>, PostgresError> {
        let Opened { dsn, tls, sequence, head, compacted } = open::open(dsn).await?;
        let committed = Arc::new(Notify::new());
        // What is told to others names us, so that we need not listen to ourselves.
        let me: Arc<str> = format!("{:016x}", RandomState::new().hash_one(0)).into();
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
            let link = |name, opening: String, listens: bool| {
                let (poke, on_session, me) = (poke.clone(), on_session.clone(), me.clone());
                let hear = move |told: &Notification| {
                    if told.payload() != &*me {
                        poke();
                    }
                };
                let on_notification: Option<OnNotification> =
                    listens.then(|| Arc::new(hear) as OnNotification);
                let purpose = Purpose { name, opening, on_notification, on_session };
                Link::open(dsn.clone(), tls.clone(), purpose)
            };
            let n_readers = tuning.n_readers.max(1);
            Shared {
                hub: Hub::new(head, tuning.ring_bytes_max),
                queue: Queue::new(),
                heads: Heads::new(),
                writing: link("write", String::new(), false),
                listening: Arc::new(link("listen", format!("LISTEN {CHANNEL}"), true)),
                readers: (0..n_readers).map(|_| link("read", String::new(), false)).collect(),
                next_reader: AtomicUsize::new(0),
                turns: Semaphore::new(READS_MAX),
            }
        });
        // The server has just answered; if it is gone by now, calls say so.
        let up = async {
            shared.writing.up().await;
            for reader in &shared.readers {
                reader.up().await;
            }
            shared.listening.up().await;
        };
        let _ = timeout(SETTLE_PATIENCE, up).await;
        let window = tuning.window();
        let seed = writer::Seed { sequence, head, compacted, window, committed: committed.clone() };
        let writer = Owned::spawn(writer::run(shared.clone(), seed));
        let tasks = [
            Owned::spawn(head_task::answer(shared.clone())),
            Owned::spawn(notify(shared.listening.clone(), committed, me)),
        ];
        Ok(Arc::new(Self { shared, writer: Mutex::new(Some(writer)), _tasks: tasks }))
    }

    fn stop(&self) {
        let shared = &self.shared;
        shared.queue.abandon("it is closed");
        shared.hub.close();
        shared.heads.close();
        shared.writing.stop();
        shared.listening.stop();
        shared.readers.iter().for_each(Link::stop);
    }
}

impl Drop for PostgresStore {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Tells the other servers that something is committed. Commits during a NOTIFY share the next one.
async fn notify(link: Arc<Link>, committed: Arc<Notify>, me: Arc<str>) {
    let tell = format!("NOTIFY {CHANNEL}, '{me}'");
    loop {
        committed.notified().await;
        if let Ok(session) = link.session()
            && let Err(e) = session.client.batch_execute(&tell).await
        {
            // The others poll.
            tracing::debug!(error = %error_chain(&e), "notify");
        }
    }
}

#[async_trait]
impl Store for PostgresStore {
    async fn head(&self) -> Result<Revision, Error> {
        self.shared.hub.head()?;
        self.shared.heads.newest().await
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        self.shared.readable(at).await?;
        let upto = if at == Revision::ZERO { i64::MAX } else { at.0 };
        let (session, _turn) = self.shared.reading().await?;
        let row = session.client.query_one(session.sql(Sql::Get), &[&key, &upto]).await;
        let row = row.map_err(unread)?;
        check_compacted(at, Revision(row.get(0)))?;
        let found = row.get::<_, Option<i64>>(1).filter(|_| record::is_key(key));
        Ok(found.and_then(|_| newest(&row, 1).into_row(&key.into())))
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
        let (session, _turn) = self.shared.reading().await?;
        let size = "SELECT pg_total_relation_size('kine')";
        let row = session.client.query_one(size, &[]).await.map_err(unread)?;
        Ok(Some(row.get::<_, i64>(0).unsigned_abs()))
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.shared.queue.commit(txn).await
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        let (session, _turn) = self.shared.reading().await?;
        let found = session.client.query_opt(session.sql(Sql::Lease), &[&id]).await;
        let Some(row) = found.map_err(unread)? else { return Ok(None) };
        let left_ms: i64 = row.get(1);
        let ttl_secs = u32::try_from(row.get::<_, i64>(0)).unwrap_or(u32::MAX);
        let left = Duration::from_millis(left_ms.unsigned_abs());
        Ok((left_ms > 0).then_some(Lease { ttl_secs, left }))
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        let (session, _turn) = self.shared.reading().await?;
        let found = session.client.query(session.sql(Sql::Under), &[&vec![id]]).await;
        let found = found.map_err(unread)?;
        let mut keys: Vec<_> = found.iter().map(|row| Key::from(row.get::<_, &str>(0))).collect();
        keys.sort_unstable();
        Ok(keys)
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let (session, _turn) = self.shared.reading().await?;
        let found = session.client.query(session.sql(Sql::LeaseIds), &[]).await;
        Ok(found.map_err(unread)?.iter().map(|row| row.get(0)).collect())
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        let log = Log::Postgres(self.shared.clone());
        SqlWatcher::start(log, prefix, from, self.compacted().await?)
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.settled(at).await?;
        self.shared.queue.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.hub.head()?;
        let (session, _turn) = self.shared.reading().await?;
        let row = session.client.query_one(session.sql(Sql::Compacted), &[]).await;
        Ok(Revision(row.map_err(unread)?.get(0)))
    }

    async fn ended(&self) -> String {
        self.shared.hub.closed().await;
        self.shared.queue.refusal()
    }

    async fn close(&self) {
        self.shared.queue.close("it is closed");
        let writer = self.writer.lock().take();
        if let Some(mut writer) = writer {
            writer.ended().await;
        }
        self.stop();
    }
}
