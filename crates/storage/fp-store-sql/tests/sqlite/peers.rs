//! Tests with two stores on one file. Each must serve the writes that the other has acknowledged,
//! even with external writers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use expect_test::expect;
use fp_base::Revision;
use fp_store::{
    CachedStore, Error, EventKind, Lifetime, ListQuery, Op, Store, Txn, Watcher, conformance,
};
use fp_store_sql::{OpenError, SqliteLoad, SqliteStore, ToolError};
use parking_lot::Mutex;
use rusqlite::Connection;
use rustix::fs::{FlockOperation, flock};

use crate::pair::{self, Pair};
use crate::{TIMEOUT, events_up_to, format_events, format_rows, open, put, tuning, write};

fn open_two(dir: &Path) -> [Arc<SqliteStore>; 2] {
    [open(&dir.join("state.db")), open(&dir.join("state.db"))]
}

async fn conforms(ring_bytes_max: usize) {
    let dirs = Mutex::new(Vec::new());
    conformance::run_all(async || {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("state.db");
        dirs.lock().push(dir);
        let open = || SqliteStore::open(&path, tuning(ring_bytes_max)).expect("open");
        Pair::new([open(), open()]) as Arc<dyn Store>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alternating_stores_conform_with_ring() {
    conforms(64 << 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alternating_stores_conform_without_ring() {
    conforms(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_are_linearizable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [one, two] = open_two(dir.path());
    pair::histories_are_linearizable([one, two]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_through_caches_are_linearizable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let cached = |store: Arc<SqliteStore>| CachedStore::new(store, 64 << 20) as Arc<dyn Store>;
    pair::histories_are_linearizable(open_two(dir.path()).map(cached)).await;
}

/// A read on one store always sees the writes that the other has acknowledged. `STALE_READS` sets
/// the number of iterations.
#[tokio::test]
async fn reads_are_never_stale() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [one, two] = open_two(dir.path());
    let tries = std::env::var("STALE_READS").ok().map_or(2_000, |n| n.parse().expect("a number"));
    for i in 0..tries {
        let (writer, reader) = if i % 2 == 0 { (&one, &two) } else { (&two, &one) };
        let written = put(writer, "/a", &i.to_string()).await;
        match i % 3 {
            0 => assert!(reader.head().await.expect("head") >= written),
            1 => {
                let row =
                    reader.get("/a", Revision::ZERO).await.expect("get").expect("the key exists");
                assert_eq!(row.revision, written);
            }
            _ => {
                let page = reader.list(ListQuery::default()).await.expect("list");
                assert_eq!(page.rows[0].revision, written);
            }
        }
    }
}

/// Two writers running at full speed both get a fair share of the write lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_writer_starves() {
    const CALLERS: usize = 4;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let stores = open_two(dir.path());
    let written = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let end = Instant::now() + Duration::from_secs(1);
    let callers = (0..2 * CALLERS).map(|caller| {
        let (store, written) = (stores[caller % 2].clone(), written.clone());
        tokio::spawn(async move {
            while Instant::now() < end {
                put(&store, &format!("/{caller}"), "x").await;
                written[caller % 2].fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        caller.await.expect("join the caller");
    }
    let [one, two] = [0, 1].map(|i: usize| written[i].load(Ordering::Relaxed));
    println!("{one} and {two} writes");
    assert!(one.min(two) * 4 >= one + two, "{one} and {two} writes");
}

/// A store that stops receiving notifications still sees its peer's commits by polling.
#[tokio::test]
async fn tolerates_lost_notifications() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let one = open(&dir.path().join("state.db"));
    let first_sockets = sockets(dir.path());
    let two = open(&dir.path().join("state.db"));
    let second_socket =
        sockets(dir.path()).into_iter().find(|socket| !first_sockets.contains(socket));
    std::fs::remove_file(second_socket.expect("the second store's socket"))
        .expect("remove the socket");
    let mut watcher = two.watch("", Revision(2)).await.expect("watch");
    for _ in 0..3 {
        let last = put(&one, "/a", "1").await;
        events_up_to(&mut watcher, last).await;
    }
}

fn sockets(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("state.db.peers")).expect("read the directory");
    let paths = entries.map(|entry| entry.expect("read an entry").path());
    paths.filter(|path| path.extension().is_some_and(|e| e == "sock")).collect()
}

/// Unix socket paths are limited to 107 bytes.
#[tokio::test]
async fn supports_long_directory_names() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path().join("f".repeat(200));
    std::fs::create_dir(&dir).expect("create a directory");
    let [one, two] = open_two(&dir);
    assert_eq!(sockets(&dir).len(), 2);
    let mut watcher = two.watch("", Revision(2)).await.expect("watch");
    let last = put(&one, "/a", "1").await;
    events_up_to(&mut watcher, last).await;
    one.close().await;
    two.close().await;
    assert_eq!(sockets(&dir), [""; 0].map(PathBuf::from));
}

/// Stores are peers even if one opens the file through a symlink.
#[tokio::test]
async fn finds_peers_through_symlink() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let one = open(&dir.path().join("state.db"));
    let link = dir.path().join("link.db");
    std::os::unix::fs::symlink(dir.path().join("state.db"), &link).expect("create a symlink");
    let two = open(&link);
    for i in 0..50 {
        let written = put(&one, "/a", &i.to_string()).await;
        assert_eq!(two.head().await.expect("head"), written);
    }
}

/// kine sends no notifications. Watchers on both stores must still see its rows in order, without
/// any write from us, and its TTLs must expire.
#[tokio::test]
async fn watchers_see_external_writes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [one, two] = open_two(dir.path());
    put(&one, "/a", "1").await;
    let mut watchers = Vec::new();
    for store in [&one, &two] {
        watchers.push(store.watch("", Revision(3)).await.expect("watch"));
    }
    let conn = Connection::open(dir.path().join("state.db")).expect("open");
    conn.busy_timeout(TIMEOUT).expect("set the timeout");
    let insert = "INSERT INTO kine(name, created, deleted, create_revision, prev_revision, lease, \
                  value) VALUES (?1, 1, 0, 0, 0, ?2, 'x')";
    conn.execute(insert, ("/of/kine", 0)).expect("insert");
    conn.execute(insert, ("/leased", 1)).expect("insert");
    for mut watcher in watchers {
        expect![[r#"
            + /of/kine "x" 3..3 lease 0 before None
            + /leased "x" 4..4 lease 1 before None
            - /leased "x" 4..5 lease 0 before Some("x")
        "#]]
        .assert_eq(&format_events(&events_up_to(&mut watcher, Revision(5)).await));
    }
}

/// A key expires even after the store that wrote it has closed.
#[tokio::test]
async fn a_lease_outlives_its_writer() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [one, two] = open_two(dir.path());
    let value = Bytes::from_static(b"x");
    let revision =
        write(&one, Op::Put { key: "/l".into(), value, lifetime: Lifetime::secs(1) }).await;
    one.close().await;
    let mut watcher = two.watch("/l", revision.next()).await.expect("watch");
    let batch = next(&mut watcher).await;
    assert_eq!(batch.expect("next").events[0].kind, EventKind::Deleted);
}

async fn next(watcher: &mut Box<dyn Watcher>) -> Result<fp_store::Batch, Error> {
    tokio::time::timeout(TIMEOUT, watcher.next()).await.expect("the watcher should return in time")
}

/// A compaction by one store also applies to the other.
#[tokio::test]
async fn sees_compaction_by_peer() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let one = open(&path);
    let two = SqliteStore::open(&path, tuning(0)).expect("open");
    put(&one, "/a", "1").await;
    let mut behind = two.watch("", Revision(2)).await.expect("watch");
    let last = put(&one, "/a", "2").await;
    assert_eq!(one.compact(last).await.expect("compact"), last);
    assert_eq!(two.compacted().await.expect("compacted"), last);
    let error = next(&mut behind).await.expect_err("the revision is compacted");
    assert!(matches!(error, Error::Compacted { .. }), "{error}");
    assert!(two.watch("", last).await.is_err());
    assert_eq!(two.compact(last).await.expect("compact"), last);
    assert_eq!(format_rows(&two).await, "/a \"2\" 2..3 lease 0\n");
}

/// The WAL is checkpointed even while both stores read and write continuously.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wal_is_bounded() {
    const WRITES: usize = 90;
    const WAL_BYTES_MAX: u64 = 256 << 20;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let stores = open_two(dir.path());
    let done = Arc::new(AtomicUsize::new(0));
    let tasks = stores.clone().map(|store| {
        let done = done.clone();
        tokio::spawn(async move {
            while done.load(Ordering::Relaxed) < 2 {
                store.list(ListQuery::default()).await.expect("list");
            }
        })
    });
    let writers = stores.clone().map(|store| {
        let done = done.clone();
        tokio::spawn(async move {
            for n in 0..WRITES {
                put(&store, &format!("/{}", n % 3), &"v".repeat(1 << 20)).await;
            }
            done.fetch_add(1, Ordering::Relaxed);
        })
    });
    for task in writers.into_iter().chain(tasks) {
        task.await.expect("join the task");
    }
    let wal = std::fs::metadata(dir.path().join("state.db-wal")).expect("the WAL exists").len();
    println!("{} MiB of WAL after {} MiB of writes", wal >> 20, 2 * WRITES * 2);
    assert!(wal < WAL_BYTES_MAX, "{wal}");
}

/// If a process stalls during a write, other writers wait for it but eventually time out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_times_out_if_lock_is_never_released() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(&dir.path().join("state.db"));
    let before = put(&store, "/a", "1").await;
    let lock_file = dir.path().join("state.db.peers/turn");
    let lock_file = std::fs::OpenOptions::new().write(true).open(lock_file).expect("open");
    flock(&lock_file, FlockOperation::LockExclusive).expect("lock");
    let value = Bytes::from_static(b"x");
    let ops = vec![Op::Put { key: "/a".into(), value, lifetime: Lifetime::Forever }];
    let error = store.commit(Txn { compares: Vec::new(), ops }).await;
    expect!["store is unavailable: another process is stalled in the middle of a write"]
        .assert_eq(&error.expect_err("the write lock is never released").to_string());
    // Reads still work, and nothing has been written.
    assert_eq!(store.head().await.expect("head"), before);
    assert_eq!(format_rows(&store).await, "/a \"1\" 2..2 lease 0\n");
    let waiting = tokio::spawn(async move { put(&store, "/a", "2").await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!waiting.is_finished());
    flock(&lock_file, FlockOperation::Unlock).expect("unlock");
    assert_eq!(waiting.await.expect("the write succeeds"), before.next());
}

/// A bulk load needs exclusive access to the file, and reports the process that is using it.
#[tokio::test]
async fn load_requires_exclusive_access() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let [one, two] = open_two(dir.path());
    let error = SqliteLoad::begin(&path).err().expect("the file is in use");
    let pid = std::process::id();
    assert_eq!(
        error.to_string(),
        format!(
            "{} is in use by process {pid}: stop it or use another root directory",
            path.display()
        )
    );
    one.close().await;
    assert!(matches!(SqliteLoad::begin(&path), Err(ToolError::Sqlite(OpenError::Locked { .. }))));
    two.close().await;
    let load = SqliteLoad::begin(&path).expect("begin");
    assert!(matches!(SqliteStore::open(&path, tuning(0)), Err(OpenError::Locked { .. })));
    load.commit(Revision(7)).expect("commit");
    let store = open(&path);
    assert_eq!(store.head().await.expect("head"), Revision(7));
    assert_eq!(put(&store, "/a", "1").await, Revision(8));
}

/// A head file corrupted by power loss or manual editing is ignored.
#[tokio::test]
async fn ignores_corrupt_head_file() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let written = put(&open(&path), "/a", "1").await;
    for content in [&b""[..], &[0; 24], &[0xff; 24], b"far too short"] {
        std::fs::write(dir.path().join("state.db.peers/head"), content).expect("write");
        assert_eq!(open(&path).head().await.expect("head"), written);
    }
}
