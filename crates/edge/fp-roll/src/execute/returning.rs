//! The way back.

use fp_front::{Kind, SlotName};

use super::Execution;
use crate::error::Error;
use crate::journal::End;
use crate::process::Role;
use crate::{files, limits, material, program};

impl Execution<'_> {
    fn old(&self) -> Result<crate::journal::Old, Error> {
        self.journal.old.clone().ok_or_else(|| Error::Failed("there is no old slot".into()))
    }

    /// Ends the old slot, which is shutting down, so that it can be started again. If it was never
    /// sent the signal, it still serves and leads, and keeps running.
    pub(super) fn end_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        let is_unsure = self.journal.done.end == Some(End::Meant);
        if is_unsure && self.serves_on(&old.slot)? {
            self.journal.done.end = None;
            return Ok(());
        }
        // If the new slot has died, clients are waiting.
        let is_urgent = !self.slots.process(&self.journal.new.slot, Role::Server).runs()?;
        let patience = if is_urgent { limits::PAUSE } else { limits::READYZ_TIMEOUT };
        self.slots.process(&old.slot, Role::Server).kill_after(patience)?;
        self.slots.process(&old.slot, Role::Store).end(limits::ABANDON_TIMEOUT)?;
        self.journal.done.ended = true;
        Ok(())
    }

    /// Whether a slot runs and has not been told to end.
    fn serves_on(&self, slot: &SlotName) -> Result<bool, Error> {
        Ok(self.slots.process(slot, Role::Server).runs()? && !self.has_been_told(slot)?)
    }

    pub(super) fn start_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        // The file at its own path may be the new version.
        self.old_slots.start(&old.slot, &program::last_rolled(&self.cx.layout, &old.program))?;
        self.journal.done.restarted = true;
        Ok(())
    }

    pub(super) fn ready_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        self.journal.done.again =
            Some(self.old_slots.ready(&old.slot, &old.program, "ready-old")?);
        Ok(())
    }

    pub(super) fn flip_back(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        let known = self.cx.status()?.slots.get(&old.slot).map(|slot| slot.address);
        let address = self.journal.done.again.or(known);
        let address =
            address.ok_or_else(|| Error::Failed(format!("slot {} has no address", old.slot)))?;
        self.slots.make_live(&old.slot, address, &old.program)?;
        self.old_slots.front_answers(&old.slot)?;
        if let Some(standby) = &self.journal.warm {
            self.slots.stop(standby)?;
        }
        self.slots.release_dead_lease(&self.old_slots.prober(&old.slot, address)?);
        self.journal.done.returned = true;
        Ok(())
    }

    pub(super) fn stop_new(&mut self) -> Result<(), Error> {
        let slot = self.journal.new.slot.clone();
        if self.journal.new.program.kind == Kind::Kcp && self.journal.done.returned {
            self.disconnect(&slot)?;
        }
        self.slots.stop(&slot)?;
        match self.journal.new.program.kind {
            Kind::Ferroplane => Ok(()),
            Kind::Kcp => self.take_lease_back(),
        }
    }

    /// A Go kcp that led keeps its Lease when it ends, and the old slot would wait for it.
    fn take_lease_back(&self) -> Result<(), Error> {
        let Some(successor) = &self.journal.done.successor else { return Ok(()) };
        let prober = self.old_slots.prober_through_front(&self.old()?.slot)?;
        match prober.lease()? {
            Some(lease) if lease.holder == *successor => Ok(prober.delete_lease(&lease)?),
            _ => Ok(()),
        }
    }

    /// The probe's workspace, deleted by way of the slot that serves.
    pub(super) fn sweep(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        if let Some(name) = &self.journal.done.probe {
            let prober = self.old_slots.prober_through_front(&old.slot)?;
            prober.remove(name, limits::PROBE_UNLED_TIMEOUT, &|| true)?;
        }
        self.journal.done.probe = None;
        Ok(())
    }

    pub(super) fn finish_back(&mut self) -> Result<(), Error> {
        // An endpoint whose Go kcp has ended by itself.
        let slot = self.journal.new.slot.clone();
        self.slots.process(&slot, Role::Store).end(limits::ABANDON_TIMEOUT)?;
        if let Some(old) = &self.journal.old {
            material::keep(&self.cx.layout, &self.cx.layout.slot(&old.slot))?;
        }
        // The flips have made the front forget the standby.
        if let Some(standby) = &self.journal.cool
            && self.slots.process(standby, Role::Server).runs()?
            && self.cx.status()?.live.as_ref() != Some(standby)
        {
            self.cx.runtime.block_on(self.cx.front.standby(standby))?;
        }
        // A few typos must not push out the backups from before real upgrades.
        if let (Some(backup), None) = (&self.journal.done.backup, self.journal.done.address) {
            // An earlier attempt may have renamed it.
            let _ = std::fs::rename(backup, backup.with_file_name("last-failed-roll"));
        }
        self.prune_backups()?;
        files::remove(&self.cx.layout.journal())?;
        Ok(())
    }
}
