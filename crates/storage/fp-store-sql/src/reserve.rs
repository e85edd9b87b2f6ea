//! Disk space that is kept back for deletes.
//!
//! On a full disk a delete needs room too: for the row that says so, for the log, and for the
//! compaction that makes room in the end. So a file beside the database holds some, whoever else
//! fills the disk, and is removed when a write finds no space.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::place;

/// The log may have to be moved into the file (16 MiB, see the writer), and as much again is for
/// what is deleted until compaction has caught up.
pub(crate) const RESERVE_BYTES: u64 = 32 << 20;
/// A short run needs no reserve, and a start has better things to do.
const FIRST_TRY_AFTER: Duration = Duration::from_secs(1);
const TRY_EVERY: Duration = Duration::from_secs(10);

/// What the index of the log may take. It has 32 KiB for 4,096 pages, of which the log rarely has
/// more than 32,768.
const INDEX_BYTES: u64 = 512 << 10;

/// Allocates the disk space that the index of the database's log may need. Otherwise SQLite would
/// extend it during a commit, and if the disk was full, the commit's outcome would be unknown.
pub(crate) fn reserve_index(database: &Path) -> io::Result<()> {
    let path = place::beside(database, "-shm")?;
    let file = OpenOptions::new().write(true).open(path)?;
    let taken = fallocate(&file, FallocateFlags::empty(), 0, INDEX_BYTES);
    // If this process closed the file, it would lose the locks that SQLite holds on it.
    std::mem::forget(file);
    Ok(taken?)
}

pub(crate) struct Reserve {
    path: PathBuf,
    is_kept: bool,
    next_try: Instant,
}

impl Reserve {
    pub(crate) fn of(database: &Path) -> io::Result<Self> {
        let path = place::beside(database, ".reserve")?;
        let is_kept = path.metadata().is_ok_and(|found| found.len() >= RESERVE_BYTES);
        Ok(Self { path, is_kept, next_try: Instant::now() + FIRST_TRY_AFTER })
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// When it is to be made.
    pub(crate) fn next(&self) -> Option<Instant> {
        (!self.is_kept).then_some(self.next_try)
    }

    /// Makes it if it is time to, and if that does not fill the disk.
    pub(crate) fn make(&mut self, now: Instant) {
        if self.next().is_none_or(|at| at > now) {
            return;
        }
        self.next_try = now + TRY_EVERY;
        if self.free_bytes() < 2 * RESERVE_BYTES {
            return;
        }
        // Several processes may do this at once, to the same end.
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).mode(0o600).open(&self.path);
        let made = file.and_then(|file| {
            fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES).map_err(Into::into)
        });
        match made {
            Ok(()) => self.is_kept = true,
            // Without it the free space is looked at before each write.
            Err(e) => tracing::debug!(error = %e, "reserve space for deletes"),
        }
    }

    /// Gives the space back; whether there was any.
    pub(crate) fn give_up(&mut self) -> bool {
        self.is_kept = false;
        std::fs::remove_file(&self.path).is_ok()
    }

    /// What is free on the disk. Where that is not told, it counts as plenty.
    pub(crate) fn free_bytes(&self) -> u64 {
        let folder = self.path.parent().unwrap_or(Path::new("."));
        match statvfs(folder) {
            Ok(found) if found.f_blocks > 0 => found.f_bavail.saturating_mul(found.f_frsize),
            _ => u64::MAX,
        }
    }
}
