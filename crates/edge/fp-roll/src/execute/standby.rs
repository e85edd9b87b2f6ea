//! The steps that stop the old standby and start the new one.

use fp_base::error_chain;

use super::Execution;
use crate::config::Config;
use crate::error::Error;

impl Execution<'_> {
    /// Stops the previous roll's standby. No clients are connected to it.
    pub(super) fn stop_standby(&mut self) -> Result<(), Error> {
        if let Some(slot) = &self.journal.old_standby {
            // The front must not fail over to a slot that is shutting down.
            if self.cx.status()?.slots.contains_key(slot) {
                self.cx.runtime.block_on(self.cx.front.drain(slot, None))?;
            }
            self.slots.stop(slot)?;
        }
        // Record this now, because the standby stays stopped even after a rollback.
        let path = self.cx.layout.config();
        if let Some(saved) = Config::read(&path)? {
            Config { standby_slot: None, ..saved }.write(&path)?;
        }
        self.journal.done.old_standby_stopped = true;
        Ok(())
    }

    /// Starts the new standby. A failure only produces a warning.
    pub(super) fn start_standby(&mut self) -> Result<(), Error> {
        let Some(slot) = &self.journal.new_standby else { return Ok(()) };
        let new = &self.journal.new;
        let started = self.slots.start_standby(slot, &new.slot, &new.program);
        if let Err(error) = &started {
            self.cx.events.warning(&format!("cannot start the standby: {}", error_chain(error)));
            self.slots.stop(slot)?;
        }
        self.journal.done.new_standby_started = Some(started.is_ok());
        Ok(())
    }
}
