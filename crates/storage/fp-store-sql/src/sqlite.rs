//! Implements [`Store`] on a SQLite file, with one writer thread and a pool of readers.

pub(crate) mod shared;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use async_trait::async_trait;
use fp_base::Revision;
use fp_store::{
    Error, IndexedRow, Key, Lease, LeaseId, ListQuery, Outcome, Page, Row, Store, Txn, Watcher,
    check_key, check_prefix,
};
use parking_lot::Mutex;
use rusqlite::Connection;
use tokio::sync::mpsc::Sender;

use self::shared::Shared;
use crate::hub::Hub;
use crate::open::{self, OpenDatabase, OpenError};
use crate::peers::Listener;
use crate::queue::Queue;
use crate::readers::Readers;
use crate::rows::{self, ReadAt};
use crate::watcher::{Log, SqlWatcher};
use crate::writer::low_space::NO_SPACE;
use crate::{Tuning, writer};

/// A store in a SQLite file, which other Ferroplane processes on this host may share.
pub struct SqliteStore {
    shared: Arc<Shared>,
    /// Joined on close or drop, whichever comes first. That releases the file lock.
    threads: Mutex<Option<Threads>>,
}

struct Threads {
    writer: JoinHandle<()>,
    listener_thread: Option<(Arc<Listener>, JoinHandle<()>)>,
}

impl SqliteStore {
    /// Opens the file, creating it if necessary. Its directory must exist. Blocks while SQLite
    /// recovers and checks the file.
    pub fn open(path: &Path, tuning: Tuning) -> Result<Arc<Self>, OpenError> {
        Self::start(open::open(path, tuning.n_readers)?, path, tuning)
    }

    fn start(opened: OpenDatabase, path: &Path, tuning: Tuning) -> Result<Arc<Self>, OpenError> {
        let shared = Arc::new(Shared {
            hub: Hub::new(opened.head, tuning.ring_bytes_max),
            queue: Queue::new(),
            readers: Readers::new(opened.readers),
            head_file: opened.head_file,
            identity: opened.identity,
            is_low_on_space: AtomicBool::new(false),
        });
        let io_error = |source| OpenError::Io { path: path.to_owned(), source };
        let policy = tuning.compaction_policy();
        let writer = writer::spawn(shared.clone(), opened.writer, policy).map_err(io_error)?;
        // From here on, dropping the store joins the threads.
        let threads = Mutex::new(Some(Threads { writer, listener_thread: None }));
        let store = Arc::new(Self { shared, threads });
        if let Some(listener) = opened.listener.map(Arc::new) {
            let listener_thread =
                spawn_listener(listener.clone(), store.shared.clone()).map_err(io_error)?;
            if let Some(threads) = &mut *store.threads.lock() {
                threads.listener_thread = Some((listener, listener_thread));
            }
        }
        Ok(store)
    }

    /// Runs `f` on a read connection at revision `at`. Zero means the newest revision.
    async fn read_at<T: Send + 'static>(
        &self,
        at: Revision,
        f: impl FnOnce(&Connection, ReadAt) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        if at != Revision::ZERO {
            return self.shared.readers.read(move |conn| f(conn, ReadAt::Revision(at))).await;
        }
        let (shared, announced) = (self.shared.clone(), self.shared.newest()?);
        let read = move |conn: &Connection| {
            let found = f(conn, ReadAt::Newest { announced })?;
            // There are unannounced rows, written by an external process or by a peer that died
            // right after its commit.
            if rows::newest(conn)? > announced {
                shared.queue.poke();
            }
            Ok(found)
        };
        self.shared.readers.read(read).await
    }

    fn stop(shared: &Shared, threads: Option<Threads>) {
        shared.queue.close("it is closed");
        shared.readers.close();
        let Some(Threads { writer, listener_thread: hearing }) = threads else { return };
        if let Some((listener, listener_thread)) = hearing {
            listener.stop();
            if listener_thread.join().is_err() {
                tracing::error!("the store's listener panicked");
            }
        }
        if writer.join().is_err() {
            tracing::error!("the store's writer panicked");
        }
    }
}

/// Spawns a thread that wakes the writer whenever a peer announces a commit.
fn spawn_listener(listener: Arc<Listener>, shared: Arc<Shared>) -> std::io::Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("fp-store-peers".into());
    thread.spawn(move || {
        while listener.recv() {
            shared.queue.poke();
        }
    })
}

impl Drop for SqliteStore {
    fn drop(&mut self) {
        Self::stop(&self.shared, self.threads.get_mut().take());
    }
}

#[async_trait]
impl Store for SqliteStore {
    async fn head(&self) -> Result<Revision, Error> {
        self.shared.newest()
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        let key = key.to_owned();
        self.read_at(at, move |conn, at| rows::get(conn, &key, at)).await
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        check_prefix(query.prefix)?;
        let range = rows::Range::new(query.prefix, query.start_after);
        let limit = query.limit;
        self.read_at(query.at, move |conn, at| rows::list(conn, &range, limit, at)).await
    }

    async fn read_all(
        &self,
        prefix: &str,
        sender: Sender<Vec<IndexedRow>>,
    ) -> Result<Revision, Error> {
        check_prefix(prefix)?;
        let range = rows::Range::new(prefix, None);
        let (revision, ids) =
            self.read_at(Revision::ZERO, move |conn, at| rows::ids(conn, &range, at)).await?;
        let (ids, mut n) = (Arc::new(ids), 0);
        while n < ids.len() {
            let (ids, at) = (ids.clone(), ReadAt::Revision(revision));
            let read = move |conn: &Connection| rows::by_ids(conn, &ids[n..], at);
            let (rows, n_read) = self.shared.readers.read(read).await?;
            n += n_read;
            if sender.send(rows).await.is_err() {
                break;
            }
        }
        Ok(revision)
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        check_prefix(prefix)?;
        let range = rows::Range::new(prefix, None);
        self.read_at(at, move |conn, at| rows::count(conn, &range, at)).await
    }

    async fn count_range(&self, from: &str, end: Option<&str>, at: Revision) -> Result<u64, Error> {
        let range = rows::Range::between(from, end);
        self.read_at(at, move |conn, at| rows::count(conn, &range, at)).await
    }

    async fn size_bytes(&self) -> Result<Option<u64>, Error> {
        self.shared.readers.read(rows::size_bytes).await.map(Some)
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        self.shared.queue.commit(txn).await
    }

    async fn check_writable(&self) -> Result<(), Error> {
        let unavailable = |reason| Error::Unavailable { reason, source: None };
        self.shared.identity.check_writable().map_err(unavailable)?;
        if self.shared.is_low_on_space.load(Ordering::Relaxed) {
            // Space may have been freed, but the writer only checks when it wakes up.
            self.shared.queue.poke();
            return Err(unavailable(NO_SPACE.into()));
        }
        Ok(())
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.shared.readers.read(move |conn| rows::lease(conn, id)).await
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.shared.readers.read(move |conn| rows::lease_keys(conn, id)).await
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.shared.readers.read(rows::leases).await
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        let log = Log::Sqlite(self.shared.clone());
        SqlWatcher::start(log, prefix, from, self.compacted().await?)
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.queue.compact(at).await
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.readers.read(rows::compacted).await
    }

    async fn stopped(&self) -> String {
        self.shared.hub.closed().await;
        self.shared.queue.close_reason()
    }

    async fn close(&self) {
        let (shared, threads) = (self.shared.clone(), self.threads.lock().take());
        // Joining the writer can wait for an fsync. `stop` does not panic, so the join error can be
        // ignored.
        let _ = tokio::task::spawn_blocking(move || Self::stop(&shared, threads)).await;
    }
}

#[cfg(test)]
mod tests {
    //! Simulates a full or failing disk with SQLite's page limit and commit hook.

    use bytes::Bytes;
    use fp_store::{Lifetime, Op};

    use super::*;

    const TUNING: Tuning = Tuning {
        n_readers: 1,
        ring_bytes_max: 1 << 20,
        compact_interval: None,
        compact_keep_revisions: 1000,
    };

    async fn put(store: &SqliteStore, key: &str, n_bytes: usize) -> Result<Outcome, Error> {
        let value = Bytes::from(vec![b'v'; n_bytes]);
        let ops = vec![Op::Put { key: key.into(), value, lifetime: Lifetime::Forever }];
        store.commit(Txn { compares: Vec::new(), ops }).await
    }

    fn committed(outcome: Result<Outcome, Error>) -> Revision {
        match outcome {
            Ok(Outcome::Committed(revisions)) => revisions[0],
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn full_disk_rejects_write_and_recovers() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        let opened = open::open(&path, 1).expect("open");
        let limit = |row: &rusqlite::Row<'_>| row.get::<_, i64>(0);
        let set = "PRAGMA max_page_count = 64";
        opened.writer.conn.query_row(set, [], limit).expect("limit the pages");
        let store = SqliteStore::start(opened, &path, TUNING).expect("start");
        let before = committed(put(&store, "/a", 1).await);
        let large = put(&store, "/large", 1 << 20);
        let (large, small) = tokio::join!(large, put(&store, "/small", 1));
        assert!(matches!(large, Err(Error::Unavailable { .. })), "{large:?}");
        // The small write fails too if it was in the same commit.
        let n_small = i64::from(small.is_ok());
        assert_eq!(store.get("/large", Revision::ZERO).await.expect("get"), None);
        let next = committed(put(&store, "/a", 1).await);
        assert_eq!(
            next,
            Revision(before.0 + n_small + 1),
            "a rolled back write consumes no revision"
        );
    }

    #[tokio::test]
    async fn failed_commit_is_unknown_and_stops_store() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        let mut opened = open::open(&path, 1).expect("open");
        let failing = Arc::new(AtomicBool::new(false));
        let fails = failing.clone();
        let hook = move || fails.load(Ordering::Relaxed);
        opened.writer.conn.commit_hook(Some(hook)).expect("set the hook");
        let store = SqliteStore::start(opened, &path, TUNING).expect("start");
        let written = committed(put(&store, "/a", 1).await);
        failing.store(true, Ordering::Relaxed);
        let unknown = put(&store, "/a", 2).await;
        assert!(matches!(unknown, Err(Error::Unknown(_))), "{unknown:?}");
        failing.store(false, Ordering::Relaxed);
        let error = put(&store, "/b", 1).await;
        assert!(matches!(error, Err(Error::Unavailable { .. })), "{error:?}");
        drop(store);
        let store = SqliteStore::open(&path, TUNING).expect("open again");
        assert_eq!(store.head().await.expect("head"), written);
        committed(put(&store, "/a", 3).await);
    }
}
