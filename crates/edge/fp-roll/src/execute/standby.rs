//! The standby: a second slot that is kept ready.

use fp_base::error_chain;

use super::Execution;
use crate::config::Config;
use crate::error::Error;

impl Execution<'_> {
    /// Ends the one of the rolls before. No client is connected to it.
    pub(super) fn cool(&mut self) -> Result<(), Error> {
        if let Some(slot) = &self.journal.cool {
            // The front must not fail over to a slot that ends.
            if self.cx.status()?.slots.contains_key(slot) {
                self.cx.runtime.block_on(self.cx.front.drain(slot, None))?;
            }
            self.slots.stop(slot)?;
        }
        // Also a roll that goes back has none from here on.
        let path = self.cx.layout.config();
        if let Some(kept) = Config::read(&path)? {
            Config { warm: None, ..kept }.write(&path)?;
        }
        self.journal.done.cooled = true;
        Ok(())
    }

    /// Starts the standby of this roll. A failure is only a warning.
    pub(super) fn warm(&mut self) -> Result<(), Error> {
        let Some(slot) = &self.journal.warm else { return Ok(()) };
        let new = &self.journal.new;
        let started = self.slots.start_standby(slot, &new.slot, &new.program);
        if let Err(error) = &started {
            self.cx.events.warning(&format!("there is no standby: {}", error_chain(error)));
            self.slots.stop(slot)?;
        }
        self.journal.done.warmed = Some(started.is_ok());
        Ok(())
    }
}
