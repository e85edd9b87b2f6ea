//! A fair write lock between processes, built from two file locks.
//!
//! A process holds `next` while it waits for `turn`, so the process that just released `turn`
//! cannot take it again first. With two processes, neither waits for more than one of the other's
//! transactions. The kernel releases both locks when a process exits.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::peers::dir::PeersDir;

/// `flock` has no timeout, so we poll. The delay is an eighth of the time waited so far, clamped to
/// these bounds.
const RETRY_MIN: Duration = Duration::from_micros(50);
const RETRY_MAX: Duration = Duration::from_millis(5);

pub(crate) struct WriteLock {
    next: File,
    turn: File,
}

/// Releases the write lock when dropped.
pub(crate) struct WriteGuard {
    lock: Arc<WriteLock>,
    /// Whether we had to wait for the lock.
    pub(crate) waited: bool,
}

impl WriteLock {
    pub(crate) fn open(dir: &PeersDir) -> io::Result<Self> {
        Ok(Self { next: dir.file("next")?, turn: dir.file("turn")? })
    }

    /// Acquires the lock. Returns `None` on timeout.
    pub(crate) fn acquire(self: &Arc<Self>, timeout: Duration) -> io::Result<Option<WriteGuard>> {
        let started = Instant::now();
        let Some(next) = wait_for(&self.next, started, timeout)? else { return Ok(None) };
        let turn = wait_for(&self.turn, started, timeout);
        flock(&self.next, FlockOperation::Unlock)?;
        Ok(turn?.map(|turn| WriteGuard { lock: self.clone(), waited: next || turn }))
    }

    /// Acquires the lock unless another process holds it or is waiting for it.
    pub(crate) fn try_acquire(self: &Arc<Self>) -> io::Result<Option<WriteGuard>> {
        self.acquire(Duration::ZERO)
    }
}

/// Locks `file` and returns whether that required waiting. Returns `None` on timeout.
fn wait_for(file: &File, started: Instant, timeout: Duration) -> io::Result<Option<bool>> {
    let mut waited = false;
    loop {
        match flock(file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(Some(waited)),
            Err(Errno::WOULDBLOCK | Errno::INTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        waited = true;
        let elapsed = started.elapsed();
        if elapsed >= timeout {
            return Ok(None);
        }
        std::thread::sleep((elapsed / 8).clamp(RETRY_MIN, RETRY_MAX));
    }
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        if let Err(errno) = flock(&self.lock.turn, FlockOperation::Unlock) {
            tracing::error!(error = %io::Error::from(errno), "cannot release the write lock");
        }
    }
}
