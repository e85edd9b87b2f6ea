//! Opening the file: the lock, the checks, the peers, the pragmas; and one line for each thing in
//! the way.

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

use crate::expiry::Expiry;
use crate::lock::{FileLock, LockError};
use crate::peers::{HeadFile, JoinError, Listener, Notifier, Peers, Turns};
use crate::place::{Place, beside};
use crate::reserve::{Reserve, reserve_index};
use crate::rows;
use crate::schema::{self, Unfit};

/// Before 3.51.3 a WAL reset beside a second connection could corrupt the file.
const SQLITE_VERSION_MIN: i32 = 3_051_003;
/// How long a connection waits for another program (kine, a backup) to let go of the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// After a checkpoint a longer WAL file is cut to this.
const WAL_BYTES_KEPT: u32 = 64 << 20;
/// Page caches, in KiB. A reader's holds the inner pages of the B-trees of a file of 1 GiB; a
/// larger one would not help lists, which read each row once.
const WRITER_CACHE_KIB: u32 = 8 << 10;
const READER_CACHE_KIB: u32 = 4 << 10;

/// Why the store did not open, and what to do about it. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{} is in use by {}: stop it or use another root directory", path.display(), holders(pids))]
    Locked { path: PathBuf, pids: Vec<u32> },
    #[error("{} is busy: another program holds a lock on it; stop kine or the backup", path.display())]
    Busy { path: PathBuf },
    #[error("{} is not a kine database: move it away or name another file", path.display())]
    Foreign { path: PathBuf },
    #[error("{} has a kine table of an unknown layout ({what}): use the kine that made it", path.display())]
    Schema { path: PathBuf, what: String },
    #[error("{} is damaged: restore it from a backup, or repair it with `sqlite3 .recover`", path.display())]
    Damaged { path: PathBuf },
    #[error("{} is missing, but its log {} is there: put the file back or restore a backup, or remove the log to begin with an empty store", path.display(), log.display())]
    Missing { path: PathBuf, log: PathBuf },
    #[error("no permission for {}: make it and its folder readable and writable for this user", path.display())]
    Permission { path: PathBuf },
    #[error("{} is on a read-only file system: mount it writable or use another directory", path.display())]
    ReadOnly { path: PathBuf },
    #[error("no space left for {}: free some and start again", path.display())]
    Full { path: PathBuf },
    #[error("the folder of {} does not exist: create it", path.display())]
    NoFolder { path: PathBuf },
    #[error("SQLite {found} can damage files: build with 3.51.3 or later")]
    Version { found: &'static str },
    #[error("open {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("open {} as a database", path.display())]
    Sqlite { path: PathBuf, source: rusqlite::Error },
}

fn holders(pids: &[u32]) -> String {
    let shown: Vec<_> = pids.iter().map(u32::to_string).collect();
    match &shown[..] {
        [] => "another process".into(),
        [one] => format!("process {one}"),
        many => format!("processes {}", many.join(", ")),
    }
}

pub(crate) struct Opened {
    pub(crate) head: Revision,
    pub(crate) writing: Writing,
    pub(crate) readers: Vec<Connection>,
    pub(crate) told: HeadFile,
    pub(crate) listener: Option<Listener>,
    pub(crate) place: Place,
}

/// What the writer's thread owns. The lock goes last.
pub(crate) struct Writing {
    pub(crate) conn: Connection,
    pub(crate) expiry: Expiry,
    pub(crate) compacted: Revision,
    pub(crate) turns: Arc<Turns>,
    pub(crate) notifier: Notifier,
    pub(crate) reserve: Reserve,
    pub(crate) lock: FileLock,
}

/// Opens the file for a store, beside others of ours.
pub(crate) fn open(path: &Path, n_readers: usize) -> Result<Opened, OpenError> {
    match open_once(path, n_readers) {
        Err(OpenError::Full { .. }) if Reserve::of(path).is_ok_and(|mut kept| kept.give_up()) => {
            tracing::warn!("no space is left on the store's disk: the reserve for deletes is used");
            open_once(path, n_readers)
        }
        opened => opened,
    }
}

fn open_once(path: &Path, n_readers: usize) -> Result<Opened, OpenError> {
    let (conn, lock) = connect(path, FileLock::shared)?;
    let sqlite = |e| sqlite_error(path, e);
    let (mut peers, turn) = Peers::join(path, BUSY_TIMEOUT).map_err(|e| match e {
        JoinError::Busy => OpenError::Busy { path: path.to_owned() },
        JoinError::Io(source) => io_error(path, source),
    })?;
    let prepare = || {
        set_up_writer(&conn)?;
        schema::prepare(&conn)?;
        let head = rows::head(&conn)?;
        Ok((head, Expiry::load(&conn, head)?, rows::compact_revision(&conn)?))
    };
    let (head, expiry, compacted) = prepare().map_err(sqlite)?;
    let readers = (0..n_readers.max(1)).map(|_| open_reader(path)).collect::<Result<_, _>>();
    let readers = readers.map_err(sqlite)?;
    let io = |source| io_error(path, source);
    let place = Place::of(path).map_err(io)?;
    peers.arrived(&turn, head).map_err(io)?;
    let Peers { turns, head: told, notifier, listener } = peers;
    let reserve = Reserve::of(path).map_err(io)?;
    match reserve_index(path) {
        // Giving up the reserve will make room.
        Err(e) if e.kind() == io::ErrorKind::StorageFull && reserve.is_kept() => return Err(io(e)),
        Err(e) => tracing::warn!(error = %e, "take space for the index of the store's log"),
        Ok(()) => {}
    }
    let writing = Writing { conn, expiry, compacted, turns, notifier, reserve, lock };
    Ok(Opened { head, writing, readers, told, listener, place })
}

/// Opens the file for a tool that fills it while nobody else has it open.
pub(crate) fn open_alone(path: &Path) -> Result<(Connection, FileLock), OpenError> {
    let (conn, lock) = connect(path, FileLock::alone)?;
    set_up_writer(&conn)
        .and_then(|()| schema::prepare(&conn))
        .map_err(|e| sqlite_error(path, e))?;
    Ok((conn, lock))
}

/// A connection to a file that is kine's or empty, behind the lock.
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
    if let Some(log) = orphaned_log(path).map_err(|source| io_error(path, source))? {
        return Err(OpenError::Missing { path: path.to_owned(), log });
    }
    make_file(path).map_err(|source| io_error(path, source))?;
    let conn = open_writer(path).map_err(|e| sqlite_error(path, e))?;
    // First of all: a foreign file must not even be switched to WAL.
    schema::check(&conn).map_err(|e| match e {
        Unfit::Foreign => OpenError::Foreign { path: path.to_owned() },
        Unfit::Unknown(what) => OpenError::Schema { path: path.to_owned(), what },
        Unfit::Sqlite(e) => sqlite_error(path, e),
    })?;
    Ok((conn, lock))
}

/// The log of a database that is not there. SQLite would delete it, with all that it alone holds.
fn orphaned_log(path: &Path) -> io::Result<Option<PathBuf>> {
    if path.exists() {
        return Ok(None);
    }
    let log = beside(path, "-wal")?;
    Ok(log.metadata().is_ok_and(|found| found.len() > 0).then_some(log))
}

/// Makes the file where there is none. One that is there is not opened: closing it would let go of
/// the locks that SQLite holds on it in this process.
fn make_file(path: &Path) -> io::Result<()> {
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
        made => return made.map(drop),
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
    // Lets the file shrink (`compact::give_back`). SQLite applies this only to a new database.
    conn.pragma_update(None, "auto_vacuum", "INCREMENTAL")?;
    conn.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(()))?;
    conn.pragma_update(None, "synchronous", "FULL")?;
    conn.pragma_update(None, "cache_size", -i64::from(WRITER_CACHE_KIB))?;
    // The writer checkpoints itself, because SQLite's own way swallows the error of a failed sync.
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
        io::ErrorKind::NotFound => OpenError::NoFolder { path },
        _ => OpenError::Io { path, source },
    }
}

pub(crate) fn sqlite_error(path: &Path, source: rusqlite::Error) -> OpenError {
    let path = path.to_owned();
    // The index of the WAL gets its pages when the file is opened.
    if source.sqlite_error().is_some_and(|e| e.extended_code == SQLITE_IOERR_SHMSIZE) {
        return OpenError::Full { path };
    }
    match source.sqlite_error_code() {
        Some(ErrorCode::NotADatabase) => OpenError::Foreign { path },
        Some(ErrorCode::DatabaseCorrupt) => OpenError::Damaged { path },
        Some(ErrorCode::DiskFull) => OpenError::Full { path },
        Some(ErrorCode::ReadOnly) => OpenError::ReadOnly { path },
        Some(ErrorCode::PermissionDenied | ErrorCode::CannotOpen) => OpenError::Permission { path },
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => OpenError::Busy { path },
        _ => OpenError::Sqlite { path, source },
    }
}
