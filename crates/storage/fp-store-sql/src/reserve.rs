//! Reserves disk space for deletes.
//!
//! Deletes need space too: for their rows, for the WAL, and for the compaction that finally frees
//! space. A file next to the database reserves that space, even if another process fills the disk.
//! The file is removed when a write runs out of space.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::file_identity;

/// 16 MiB for checkpointing the WAL (see the writer), plus 16 MiB for deletes until compaction
/// catches up.
pub(crate) const RESERVE_BYTES: u64 = 32 << 20;
/// Allocation is delayed to keep startup fast, and because short runs do not need a reserve.
const FIRST_TRY_AFTER: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The space for the WAL index. It needs 32 KiB per 4,096 pages, and the WAL rarely exceeds 32,768
/// pages.
const INDEX_BYTES: u64 = 512 << 10;

/// Preallocates the WAL index. Otherwise SQLite would extend it during a commit, and on a full disk
/// the commit's outcome would be unknown.
pub(crate) fn reserve_index(database: &Path) -> io::Result<()> {
    let path = file_identity::sibling_path(database, "-shm")?;
    let file = OpenOptions::new().write(true).open(path)?;
    let result = fallocate(&file, FallocateFlags::empty(), 0, INDEX_BYTES);
    // If this process closed the file, it would lose the locks that SQLite holds on it.
    std::mem::forget(file);
    Ok(result?)
}

pub(crate) struct Reserve {
    path: PathBuf,
    is_allocated: bool,
    next_try: Instant,
}

impl Reserve {
    pub(crate) fn new(database: &Path) -> io::Result<Self> {
        let path = file_identity::sibling_path(database, ".reserve")?;
        let is_allocated = path.metadata().is_ok_and(|stats| stats.len() >= RESERVE_BYTES);
        Ok(Self { path, is_allocated, next_try: Instant::now() + FIRST_TRY_AFTER })
    }

    pub(crate) fn is_allocated(&self) -> bool {
        self.is_allocated
    }

    /// Returns when to try allocating the reserve, or `None` if it exists.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        (!self.is_allocated).then_some(self.next_try)
    }

    /// Allocates the reserve if an attempt is due and the disk has enough space.
    pub(crate) fn allocate_if_due(&mut self, now: Instant) {
        if self.next_deadline().is_none_or(|at| at > now) {
            return;
        }
        self.next_try = now + RETRY_INTERVAL;
        if self.free_bytes() < 2 * RESERVE_BYTES {
            return;
        }
        // This is idempotent, so several processes can do it concurrently.
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).mode(0o600).open(&self.path);
        let result = file.and_then(|file| {
            fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES).map_err(Into::into)
        });
        match result {
            Ok(()) => self.is_allocated = true,
            // Without a reserve, the writer checks the free space before each write.
            Err(e) => tracing::debug!(error = %e, "cannot reserve space for deletes"),
        }
    }

    /// Removes the reserve file. Returns whether it existed.
    pub(crate) fn release(&mut self) -> bool {
        self.is_allocated = false;
        std::fs::remove_file(&self.path).is_ok()
    }

    /// Returns the free disk space, or `u64::MAX` if it is unknown.
    pub(crate) fn free_bytes(&self) -> u64 {
        let dir = self.path.parent().unwrap_or(Path::new("."));
        match statvfs(dir) {
            Ok(stats) if stats.f_blocks > 0 => stats.f_bavail.saturating_mul(stats.f_frsize),
            _ => u64::MAX,
        }
    }
}
