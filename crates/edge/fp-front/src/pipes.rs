//! A pool of kernel pipes for splicing bulk transfers without copying them to user space.
//!
//! One direction of one connection has exclusive use of a pipe while data is flowing. Only empty
//! pipes return to the pool.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::limits;

/// The pool of pipes that all connections share.
pub struct PipePool {
    idle: std::sync::Mutex<Vec<PipeEnds>>,
    n_open: AtomicUsize,
    max: usize,
}

struct PipeEnds {
    read: OwnedFd,
    write: OwnedFd,
}

/// A pipe in use, with the number of bytes in it.
pub struct Pipe {
    ends: Option<PipeEnds>,
    filled: usize,
    pipes: Arc<PipePool>,
}

impl PipePool {
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { idle: std::sync::Mutex::default(), n_open: AtomicUsize::new(0), max })
    }

    /// Returns an empty pipe, or `None` if none is available. The caller then falls back to
    /// copying.
    pub fn take(self: &Arc<Self>) -> Option<Pipe> {
        let reused = self.lock().pop();
        let ends = match reused {
            Some(ends) => ends,
            None => self.create()?,
        };
        Some(Pipe { ends: Some(ends), filled: 0, pipes: self.clone() })
    }

    fn create(&self) -> Option<PipeEnds> {
        if self.n_open.fetch_add(1, Ordering::Relaxed) < self.max
            && let Ok((read, write)) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)
        {
            // The kernel rejects this if the user already has too many pipe pages. A smaller pipe
            // still works.
            let _ = fcntl_setpipe_size(&write, limits::PIPE_BYTES);
            return Some(PipeEnds { read, write });
        }
        self.n_open.fetch_sub(1, Ordering::Relaxed);
        None
    }

    /// Ignores poisoning, because the list of pipes is always in a valid state.
    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<PipeEnds>> {
        self.idle.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl Pipe {
    pub fn is_empty(&self) -> bool {
        self.filled == 0
    }

    /// Splices data from a socket into the pipe. Returns 0 at EOF, and `WouldBlock` if the socket
    /// has no data.
    ///
    /// The pipe must be empty. The kernel also returns `WouldBlock` for a full pipe, which would
    /// make the runtime wait for a socket that is already readable.
    pub fn fill(&mut self, from: &TcpStream) -> io::Result<usize> {
        assert!(self.is_empty(), "a pipe must be empty before it is filled");
        let Some(ends) = &self.ends else { return Ok(0) };
        let flags = SpliceFlags::NONBLOCK | SpliceFlags::MOVE;
        let n = from.try_io(Interest::READABLE, || {
            Ok(splice(from, None, &ends.write, None, limits::PIPE_BYTES, flags)?)
        })?;
        self.filled = n;
        Ok(n)
    }

    /// Splices as much of the pipe's content to a socket as the socket accepts.
    pub fn drain(&mut self, to: &TcpStream) -> io::Result<()> {
        let Some(ends) = &self.ends else { return Ok(()) };
        let flags = SpliceFlags::NONBLOCK | SpliceFlags::MOVE;
        while self.filled > 0 {
            let n = to.try_io(Interest::WRITABLE, || {
                Ok(splice(&ends.read, None, to, None, self.filled, flags)?)
            })?;
            if n == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.filled = self.filled.saturating_sub(n);
        }
        Ok(())
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        let Some(ends) = self.ends.take() else { return };
        if self.filled == 0 {
            let mut idle = self.pipes.lock();
            if idle.len() < limits::PIPES_IDLE_MAX {
                idle.push(ends);
                return;
            }
        }
        drop(ends);
        self.pipes.n_open.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_pipes_and_reuses_empty_ones() {
        let pipes = PipePool::new(2);
        let first = pipes.take();
        let second = pipes.take();
        assert!(first.is_some() && second.is_some());
        assert!(pipes.take().is_none(), "the limit is two pipes");
        drop(first);
        assert_eq!(pipes.lock().len(), 1);
        let again = pipes.take();
        assert!(again.is_some());
        let mut dirty = second.expect("a pipe");
        dirty.filled = 1;
        drop(dirty);
        assert_eq!(pipes.lock().len(), 0, "a non-empty pipe should be closed");
        assert_eq!(pipes.n_open.load(Ordering::Relaxed), 1);
    }
}
