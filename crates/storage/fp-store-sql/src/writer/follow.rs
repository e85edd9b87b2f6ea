//! Follows the commits of peers and external processes.
//!
//! Invariant: commits are published whole and in order, and never beyond the revision in the `head`
//! file.

use std::time::{Duration, Instant};

use rusqlite::Transaction;
use rusqlite::TransactionBehavior::Deferred;

use super::SqliteWriter;
use super::error::{CommitError, FatalError};
use super::statements::Effects;
use crate::rows;

/// The poll interval for a store with peers. Polling is needed because a peer may be killed between
/// its commit and its notification, and kine sends none. A store without peers does not poll. It
/// notices kine's writes the next time it reads or writes the table.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The poll interval for a store that cannot receive notifications.
const POLL_INTERVAL_NO_LISTENER: Duration = Duration::from_millis(25);

impl SqliteWriter<'_> {
    pub(super) fn next_poll(&self) -> Option<Instant> {
        match (self.notifier.has_listener(), self.notifier.has_peers()) {
            (true, false) => None,
            (true, true) => Some(self.last_poll + POLL_INTERVAL),
            (false, _) => Some(self.last_poll + POLL_INTERVAL_NO_LISTENER),
        }
    }

    /// Polls for new commits if that was requested or a poll is due.
    pub(super) fn follow(&mut self, requested: bool, now: Instant) -> Result<(), FatalError> {
        let is_due = self.next_poll().is_some_and(|at| at <= now);
        if !requested && !is_due {
            return Ok(());
        }
        if is_due {
            self.notifier.remove_dead_peers();
        }
        self.last_poll = now;
        match self.poll() {
            Ok(()) => Ok(()),
            Err(CommitError::Unknown(e)) => Err(e),
            Err(failure) => {
                tracing::warn!(error = %failure.to_store_error(), "cannot read commits by other processes");
                Ok(())
            }
        }
    }

    /// Publishes the commits that other processes have announced, which only requires a read. If
    /// there are unannounced rows and the write lock is free, their writer is dead or external, so
    /// we announce them ourselves.
    fn poll(&mut self) -> Result<(), CommitError> {
        let read_error = |e: std::io::Error| CommitError::NotStarted(e.to_string());
        let announced = self.shared.head_file.read().map_err(read_error)?;
        self.notifier.update(announced.n_joins);
        let (mut head, mut guard) = (announced.head, None);
        if self.statements.head()? > head {
            guard = self.write_lock.try_acquire().map_err(read_error)?;
            if guard.is_some() {
                head = self.statements.head()?;
            }
        }
        if head > self.head {
            let mut effects = Effects::new(head);
            let snapshot = Transaction::new_unchecked(self.conn, Deferred)?;
            self.read_new_commits(&mut effects)?;
            let loaded = self.expiry.try_load_after(self.conn, self.head)?;
            drop(snapshot);
            if !loaded {
                // An external process wrote rows with TTLs. Recording their expiry requires a write
                // transaction.
                drop(guard);
                let guard = self.acquire_write_lock()?;
                return self.commit_group(guard, std::iter::empty()).map(drop);
            }
            if let Some(guard) = &guard {
                self.shared
                    .head_file
                    .advance(guard, head)
                    .map_err(|e| CommitError::Unknown(e.into()))?;
            }
            self.publish(effects);
        }
        if guard.take().is_some() {
            self.notifier.notify();
        }
        Ok(())
    }

    /// Reads the commits of other processes at the start of a group, and returns them as its
    /// initial effects.
    pub(super) fn catch_up(&mut self) -> rusqlite::Result<Effects> {
        let mut effects = Effects::new(self.statements.head()?);
        if effects.head > self.head {
            self.read_new_commits(&mut effects)?;
            self.expiry.adopt_after(self.conn, self.head)?;
        }
        Ok(effects)
    }

    fn read_new_commits(&mut self, effects: &mut Effects) -> rusqlite::Result<()> {
        // Some of these commits may have been compacted while this process was stalled.
        let is_intact = rows::compact_revision(self.conn)? <= self.head;
        let batch = rows::read_log(self.conn, "", self.head, effects.head)?;
        if is_intact && batch.progress == effects.head {
            effects.events = batch.events;
        } else {
            effects.is_incomplete = true;
        }
        Ok(())
    }

    /// Publishes everything up to `effects.head` to watchers.
    pub(super) fn publish(&mut self, effects: Effects) {
        self.head = effects.head;
        match effects.is_incomplete {
            true => self.shared.hub.skip_to(effects.head),
            false => self.shared.hub.publish(effects.events, effects.head),
        }
    }
}
