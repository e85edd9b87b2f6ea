//! Opens a SQLite database: takes the lock, checks the schema, joins the peers and sets pragmas.
//! Each failure is reported as a one-line error.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fp_base::Revision;
use rusqlite::ffi::SQLITE_IOERR_SHMSIZE;
use rusqlite::{Connection, ErrorCode, OpenFlags};
use rustix::fs::{Access, access};

use crate::expiry::ExpiryQueue;
use crate::file_identity::{DatabaseIdentity, sibling_path};
use crate::lock::{FileLock, LockError};
use crate::peers::{HeadFile, JoinError, Listener, Notifier, Peers, WriteLock};
use crate::reserve::{Reserve, reserve_index};
use crate::rows;
use crate::schema::{self, SchemaError};

/// Before 3.51.3, resetting the WAL while a second connection was open could corrupt the file.
const SQLITE_VERSION_MIN: i32 = 3_051_003;
/// How long a connection waits for an external process, such as kine or a backup, to unlock the
/// file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size that a larger WAL file is truncated to after a checkpoint.
const WAL_BYTES_KEPT: u32 = 64 << 20;
/// Page cache sizes. A reader's cache fits the interior B-tree pages of a 1 GiB file. A larger one
/// would not help lists, which read each row once.
const WRITER_CACHE_KIB: u32 = 8 << 10;
const READER_CACHE_KIB: u32 = 4 << 10;

/// An error opening the store, with advice on fixing it. Nothing has been changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{} is in use by {}: stop it or use another root directory", path.display(), holders(pids))]
    Locked { path: PathBuf, pids: Vec<u32> },
    #[error("{} is busy: another process holds a lock on it; stop kine or the backup", path.display())]
    Busy { path: PathBuf },
    #[error("{} is not a kine database: move it away or specify another file", path.display())]
    NotKine { path: PathBuf },
    #[error("{} has a kine table with an unknown layout ({what}): use the kine version that created it", path.display())]
    Schema { path: PathBuf, what: String },
    #[error("{} is damaged: restore it from a backup, or repair it with `sqlite3 .recover`", path.display())]
    Damaged { path: PathBuf },
    #[error("{} is missing, but its log {} exists: put the file back, restore a backup, or remove \
         the log to start with an empty store", path.display(), log.display())]
    Missing { path: PathBuf, log: PathBuf },
    #[error("no permission for {}: make it and its directory readable and writable for this user", path.display())]
    Permission { path: PathBuf },
    #[error("{} is on a read-only file system: mount it writable or use another directory", path.display())]
    ReadOnly { path: PathBuf },
    #[error("no space left for {}: free some space and restart", path.display())]
    Full { path: PathBuf },
    #[error("the directory of {} does not exist: create it", path.display())]
    NoDirectory { path: PathBuf },
    #[error("SQLite {found} can damage files: build with 3.51.3 or later")]
    Version { found: &'static str },
    #[error("cannot open {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot open {} as a database", path.display())]
    Sqlite { path: PathBuf, source: rusqlite::Error },
}

fn holders(pids: &[u32]) -> String {
    let ids: Vec<_> = pids.iter().map(u32::to_string).collect();
    match &ids[..] {
        [] => "another process".into(),
        [one] => format!("process {one}"),
        many => format!("processes {}", many.join(", ")),
    }
}

pub(crate) struct OpenDatabase {
    pub(crate) head: Revision,
    pub(crate) writer: WriterResources,
    pub(crate) readers: Vec<Connection>,
    pub(crate) head_file: HeadFile,
    pub(crate) listener: Option<Listener>,
    pub(crate) identity: DatabaseIdentity,
}

/// The resources that the writer thread owns. `lock` must be dropped last.
pub(crate) struct WriterResources {
    pub(crate) conn: Connection,
    pub(crate) expiry: ExpiryQueue,
    pub(crate) compacted: Revision,
    pub(crate) write_lock: Arc<WriteLock>,
    pub(crate) notifier: Notifier,
    pub(crate) reserve: Reserve,
    pub(crate) lock: FileLock,
}

/// Opens the database for a store, sharing it with any peers.
pub(crate) fn open(path: &Path, n_readers: usize) -> Result<OpenDatabase, OpenError> {
    match open_once(path, n_readers) {
        Err(OpenError::Full { .. })
            if Reserve::new(path).is_ok_and(|mut reserve| reserve.release()) =>
        {
            tracing::warn!(
                "no space is left on the store's disk: releasing the reserve for deletes"
            );
            open_once(path, n_readers)
        }
        opened => opened,
    }
}

fn open_once(path: &Path, n_readers: usize) -> Result<OpenDatabase, OpenError> {
    let (conn, lock) = connect(path, FileLock::shared)?;
    let sqlite = |e| sqlite_error(path, e);
    let (mut peers, guard) = Peers::join(path, BUSY_TIMEOUT).map_err(|e| match e {
        JoinError::Busy => OpenError::Busy { path: path.to_owned() },
        JoinError::Io(source) => io_error(path, source),
    })?;
    let prepare = || {
        set_up_writer(&conn)?;
        schema::prepare(&conn)?;
        let head = rows::head(&conn)?;
        Ok((head, ExpiryQueue::load(&conn, head)?, rows::compact_revision(&conn)?))
    };
    let (head, expiry, compacted) = prepare().map_err(sqlite)?;
    let readers = (0..n_readers.max(1)).map(|_| open_reader(path)).collect::<Result<_, _>>();
    let readers = readers.map_err(sqlite)?;
    let io = |source| io_error(path, source);
    let identity = DatabaseIdentity::record(path).map_err(io)?;
    peers.announce(&guard, head).map_err(io)?;
    let Peers { write_lock, head: head_file, notifier, listener } = peers;
    let reserve = Reserve::new(path).map_err(io)?;
    match reserve_index(path) {
        // Fail so that `open` releases the reserve and retries.
        Err(e) if e.kind() == io::ErrorKind::StorageFull && reserve.is_allocated() => {
            return Err(io(e));
        }
        Err(e) => tracing::warn!(error = %e, "cannot preallocate the WAL index"),
        Ok(()) => {}
    }
    let writer = WriterResources { conn, expiry, compacted, write_lock, notifier, reserve, lock };
    Ok(OpenDatabase { head, writer, readers, head_file, listener, identity })
}

/// Opens the database exclusively, for a bulk load.
pub(crate) fn open_exclusive(path: &Path) -> Result<(Connection, FileLock), OpenError> {
    let (conn, lock) = connect(path, FileLock::exclusive)?;
    set_up_writer(&conn)
        .and_then(|()| schema::prepare(&conn))
        .map_err(|e| sqlite_error(path, e))?;
    Ok((conn, lock))
}

/// Takes the lock and connects. Fails unless the file is a kine database or empty.
fn connect(
    path: &Path,
    lock: impl FnOnce(&Path) -> Result<FileLock, LockError>,
) -> Result<(Connection, FileLock), OpenError> {
    if rusqlite::version_number() < SQLITE_VERSION_MIN {
        return Err(OpenError::Version { found: rusqlite::version() });
    }
    let lock = lock(path).map_err(|e| match e {
        LockError::Held { pids } => OpenError::Locked { path: path.to_owned(), pids },
        LockError::Io(source) => io_error(path, source),
    })?;
    if let Some(log) = orphaned_wal(path).map_err(|source| io_error(path, source))? {
        return Err(OpenError::Missing { path: path.to_owned(), log });
    }
    ensure_file(path).map_err(|source| io_error(path, source))?;
    let conn = open_writer(path).map_err(|e| sqlite_error(path, e))?;
    // Check this first, because an unrelated database must not even be switched to WAL mode.
    schema::check(&conn).map_err(|e| match e {
        SchemaError::NotKine => OpenError::NotKine { path: path.to_owned() },
        SchemaError::UnknownLayout(what) => OpenError::Schema { path: path.to_owned(), what },
        SchemaError::Sqlite(e) => sqlite_error(path, e),
    })?;
    Ok((conn, lock))
}

/// Returns the path of a non-empty WAL whose database is missing. SQLite would delete it and lose
/// the commits in it.
fn orphaned_wal(path: &Path) -> io::Result<Option<PathBuf>> {
    if path.exists() {
        return Ok(None);
    }
    let log = sibling_path(path, "-wal")?;
    Ok(log.metadata().is_ok_and(|metadata| metadata.len() > 0).then_some(log))
}

/// Creates the file if it is missing. An existing file is not opened, because closing it would
/// release the locks that SQLite holds on it in this process.
fn ensure_file(path: &Path) -> io::Result<()> {
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
        result => return result.map(drop),
    }
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    Ok(access(path, Access::READ_OK | Access::WRITE_OK)?)
}

fn open_writer(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags(path, flags)?;
    conn.busy_timeout(BUSY_TIMEOUT)?;
    Ok(conn)
}

fn set_up_writer(conn: &Connection) -> rusqlite::Result<()> {
    // Lets the file shrink (`compact::shrink_file`). SQLite applies this only to a new database.
    conn.pragma_update(None, "auto_vacuum", "INCREMENTAL")?;
    conn.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(()))?;
    conn.pragma_update(None, "synchronous", "FULL")?;
    conn.pragma_update(None, "cache_size", -i64::from(WRITER_CACHE_KIB))?;
    // The writer runs checkpoints explicitly, because SQLite's automatic ones ignore sync errors.
    conn.pragma_update_and_check(None, "wal_autocheckpoint", 0, |_| Ok(()))?;
    conn.pragma_update_and_check(None, "journal_size_limit", WAL_BYTES_KEPT, |_| Ok(()))?;
    Ok(())
}

pub(crate) fn open_reader(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = Connection::open_with_flags(path, flags)?;
    conn.busy_timeout(BUSY_TIMEOUT)?;
    conn.pragma_update(None, "cache_size", -i64::from(READER_CACHE_KIB))?;
    Ok(conn)
}

fn io_error(path: &Path, source: io::Error) -> OpenError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied => OpenError::Permission { path },
        io::ErrorKind::ReadOnlyFilesystem => OpenError::ReadOnly { path },
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => OpenError::Full { path },
        io::ErrorKind::NotFound => OpenError::NoDirectory { path },
        _ => OpenError::Io { path, source },
    }
}

pub(crate) fn sqlite_error(path: &Path, source: rusqlite::Error) -> OpenError {
    let path = path.to_owned();
    // SQLite allocates the WAL index when it opens the file, which fails on a full disk.
    if source.sqlite_error().is_some_and(|e| e.extended_code == SQLITE_IOERR_SHMSIZE) {
        return OpenError::Full { path };
    }
    match source.sqlite_error_code() {
        Some(ErrorCode::NotADatabase) => OpenError::NotKine { path },
        Some(ErrorCode::DatabaseCorrupt) => OpenError::Damaged { path },
        Some(ErrorCode::DiskFull) => OpenError::Full { path },
        Some(ErrorCode::ReadOnly) => OpenError::ReadOnly { path },
        Some(ErrorCode::PermissionDenied | ErrorCode::CannotOpen) => OpenError::Permission { path },
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => OpenError::Busy { path },
        _ => OpenError::Sqlite { path, source },
    }
}
