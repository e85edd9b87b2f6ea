//! Coordinates the Ferroplane processes (peers) that share a SQLite file. They share a write lock
//! and the head revision, and notify each other after commits.
//!
//! All state is in the directory `<file>.peers`: the lock files `next` and `turn`, the `head` file,
//! and one socket per process, named `<pid>-<random>.sock`.
//!
//! Invariants:
//! - A peer holds the write lock from before it starts a transaction until after the commit.
//! - `head` always contains the revision of a commit. It is updated under the write lock before the
//!   commit is acknowledged or published, so no client can have seen a newer revision.
//! - A lost notification only causes a delay, because a store with peers also polls.
//!
//! External processes such as kine neither take the write lock nor send notifications. SQLite's own
//! locks isolate them from us.

mod dir;
mod head;
mod notify;
mod write_lock;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fp_base::Revision;

use crate::peers::dir::PeersDir;
pub(crate) use crate::peers::dir::pids;
pub(crate) use crate::peers::head::{HeadFile, HeadRecord};
pub(crate) use crate::peers::notify::{Listener, Notifier};
pub(crate) use crate::peers::write_lock::{WriteGuard, WriteLock};

/// A store's handles for coordinating with its peers.
pub(crate) struct Peers {
    pub(crate) write_lock: Arc<WriteLock>,
    pub(crate) head: HeadFile,
    pub(crate) notifier: Notifier,
    /// `None` if no socket could be created. The store then polls more often.
    pub(crate) listener: Option<Listener>,
}

pub(crate) enum JoinError {
    /// Timed out waiting for the write lock.
    Busy,
    Io(io::Error),
}

impl From<io::Error> for JoinError {
    fn from(e: io::Error) -> Self {
        Self::Io(e)
    }
}

impl Peers {
    /// Joins the database's peers and returns with the write lock held. The caller prepares and
    /// reads the database under that lock, then calls [`Peers::announce`].
    pub(crate) fn join(
        database: &Path,
        timeout: Duration,
    ) -> Result<(Self, WriteGuard), JoinError> {
        let dir = Arc::new(PeersDir::open(database)?);
        let write_lock = Arc::new(WriteLock::open(&dir)?);
        let head = HeadFile::open(&dir)?;
        let guard = write_lock.acquire(timeout)?.ok_or(JoinError::Busy)?;
        // While we hold the write lock, no other process can be halfway through binding its socket.
        dir.remove_dead_sockets();
        let listener = match Listener::bind(dir.clone()) {
            Ok(listener) => Some(listener),
            Err(e) => {
                tracing::warn!(error = %e, "cannot create a socket next to the database: polling for commits by other \
                     servers");
                None
            }
        };
        let own_socket = listener.as_ref().map(|listener| listener.name().to_owned());
        let notifier = Notifier::new(dir, own_socket);
        Ok((Self { write_lock, head, notifier, listener }, guard))
    }

    /// Announces this process. Peers notice when they get the notification, or at the latest when
    /// they next take the write lock.
    pub(crate) fn announce(&mut self, guard: &WriteGuard, newest: Revision) -> io::Result<()> {
        // The file may be corrupt after a power loss.
        let n_joins = self.head.read().map_or(1, |record| record.n_joins.wrapping_add(1));
        self.head.write(guard, HeadRecord { head: newest, n_joins })?;
        self.notifier.update(n_joins);
        self.notifier.notify();
        Ok(())
    }
}
