//! What others commit: other processes of ours, and programs that are not ours.
//!
//! Invariant: watchers are shown commits in order and whole, up to a revision that `head` tells of.

use std::time::{Duration, Instant};

use rusqlite::Transaction;
use rusqlite::TransactionBehavior::Deferred;

use super::Writer;
use super::error::{Fatal, Fault};
use super::statements::Effects;
use crate::rows;

/// With peers it looks so often even if nobody says a word: one may have been killed between its
/// commit and its word, and a kine beside us says none. A store without peers does not look, and
/// rests; it sees what a kine writes when it is asked to read from the table, and when it writes.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The same where no word can be heard.
const LOOK_EVERY_DEAF: Duration = Duration::from_millis(25);

impl Writer<'_> {
    pub(super) fn next_look(&self) -> Option<Instant> {
        match (self.notifier.is_heard(), self.notifier.has_others()) {
            (true, false) => None,
            (true, true) => Some(self.looked + LOOK_EVERY),
            (false, _) => Some(self.looked + LOOK_EVERY_DEAF),
        }
    }

    /// Looks if it was asked to, or if it is time. `Err` is the end of the store.
    pub(super) fn follow(&mut self, asked: bool, now: Instant) -> Result<(), Fatal> {
        let is_time = self.next_look().is_some_and(|at| at <= now);
        if !asked && !is_time {
            return Ok(());
        }
        if is_time {
            self.notifier.forget_dead();
        }
        self.looked = now;
        match self.look() {
            Ok(()) => Ok(()),
            Err(Fault::Unknown(e)) => Err(e),
            Err(fault) => {
                tracing::warn!(error = %fault.unwritten(), "read what others have committed");
                Ok(())
            }
        }
    }

    /// Shows what others have committed, as far as they have told; a read is enough for that. Of
    /// what they have not told, they are still in the midst, or they cannot: then it is told here.
    fn look(&mut self) -> Result<(), Fault> {
        let unread = |e: std::io::Error| Fault::NotBegun(e.to_string());
        let told = self.shared.told.read().map_err(unread)?;
        self.notifier.update(told.n_arrivals);
        let (mut head, mut turn) = (told.head, None);
        if self.statements.head()? > head {
            turn = self.turns.try_take().map_err(unread)?;
            if turn.is_some() {
                head = self.statements.head()?;
            }
        }
        if head > self.head {
            let mut effects = Effects::new(head);
            let snapshot = Transaction::new_unchecked(self.conn, Deferred)?;
            self.read_others(&mut effects)?;
            let followed = self.expiry.follow(self.conn, self.head)?;
            drop(snapshot);
            if !followed {
                // Leases of a program that is not ours are recorded by a write.
                drop(turn);
                let turn = self.turn()?;
                return self.group(turn, std::iter::empty()).map(drop);
            }
            if let Some(turn) = &turn {
                self.shared.told.advance(turn, head).map_err(|e| Fault::Unknown(e.into()))?;
            }
            self.show(effects);
        }
        if turn.take().is_some() {
            self.notifier.ring();
        }
        Ok(())
    }

    /// Begins a group of writes with what others have committed since.
    pub(super) fn absorb(&mut self) -> rusqlite::Result<Effects> {
        let mut effects = Effects::new(self.statements.head()?);
        if effects.head > self.head {
            self.read_others(&mut effects)?;
            self.expiry.absorb(self.conn, self.head)?;
        }
        Ok(effects)
    }

    fn read_others(&mut self, effects: &mut Effects) -> rusqlite::Result<()> {
        // While this process stood still they may have forgotten some of it again.
        let is_whole = rows::compact_revision(self.conn)? <= self.head;
        let batch = rows::read_log(self.conn, "", self.head, effects.head)?;
        if is_whole && batch.progress == effects.head {
            effects.events = batch.events;
        } else {
            effects.skips = true;
        }
        Ok(())
    }

    /// Shows watchers everything up to the head.
    pub(super) fn show(&mut self, effects: Effects) {
        self.head = effects.head;
        match effects.skips {
            true => self.shared.hub.skip_to(effects.head),
            false => self.shared.hub.publish(effects.events, effects.head),
        }
    }
}
