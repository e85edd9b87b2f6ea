//! The steps of a rollback.

use fp_front::{ServerKind, SlotName};

use super::Execution;
use crate::error::Error;
use crate::journal::ShutdownState;
use crate::process::Role;
use crate::{files, key_material, limits, program};

impl Execution<'_> {
    fn old(&self) -> Result<crate::journal::OldSlot, Error> {
        self.journal.old.clone().ok_or_else(|| Error::Failed("there is no old slot".into()))
    }

    /// Finishes stopping the old slot so that it can be restarted. If it never received the signal,
    /// it is still serving as the leader and is left running.
    pub(super) fn stop_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        let maybe_signalled = self.journal.done.old_shutdown == Some(ShutdownState::Pending);
        if maybe_signalled && self.is_still_serving(&old.slot)? {
            self.journal.done.old_shutdown = None;
            return Ok(());
        }
        // If the new slot has died, clients are waiting.
        let is_urgent = !self.slots.process(&self.journal.new.slot, Role::Server).is_running()?;
        let timeout = if is_urgent { limits::RETRY_DELAY } else { limits::READYZ_TIMEOUT };
        self.slots.process(&old.slot, Role::Server).kill_after(timeout)?;
        self.slots.process(&old.slot, Role::Store).terminate(limits::ABANDON_TIMEOUT)?;
        self.journal.done.old_exited = true;
        Ok(())
    }

    /// Returns whether a slot is running and not shutting down.
    fn is_still_serving(&self, slot: &SlotName) -> Result<bool, Error> {
        Ok(self.slots.process(slot, Role::Server).is_running()? && !self.is_shutting_down(slot)?)
    }

    pub(super) fn start_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        // The binary at the configured path may already be the new version.
        self.old_slots.start(&old.slot, &program::last_rolled(&self.cx.layout, &old.program))?;
        self.journal.done.restarted = true;
        Ok(())
    }

    pub(super) fn ready_old(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        self.journal.done.restarted_address =
            Some(self.old_slots.wait_ready(&old.slot, &old.program, "ready-old")?);
        Ok(())
    }

    pub(super) fn flip_back(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        let registered = self.cx.status()?.slots.get(&old.slot).map(|slot| slot.address);
        let address = self.journal.done.restarted_address.or(registered);
        let address =
            address.ok_or_else(|| Error::Failed(format!("slot {} has no address", old.slot)))?;
        self.slots.make_live(&old.slot, address, &old.program)?;
        self.old_slots.wait_ready_through_front(&old.slot)?;
        if let Some(standby) = &self.journal.new_standby {
            self.slots.stop(standby)?;
        }
        self.slots.release_dead_lease(&self.old_slots.prober(&old.slot, address)?);
        self.journal.done.old_is_live = true;
        Ok(())
    }

    pub(super) fn stop_new(&mut self) -> Result<(), Error> {
        let slot = self.journal.new.slot.clone();
        if self.journal.new.program.kind == ServerKind::Kcp && self.journal.done.old_is_live {
            self.disconnect(&slot)?;
        }
        self.slots.stop(&slot)?;
        match self.journal.new.program.kind {
            ServerKind::Ferroplane => Ok(()),
            ServerKind::Kcp => self.release_new_slot_lease(),
        }
    }

    /// Deletes the Lease if the new slot holds it. A Go kcp does not release it on exit, so the old
    /// slot would have to wait for it to expire.
    fn release_new_slot_lease(&self) -> Result<(), Error> {
        let Some(successor) = &self.journal.done.successor else { return Ok(()) };
        let prober = self.old_slots.prober_through_front(&self.old()?.slot)?;
        match prober.lease()? {
            Some(lease) if lease.holder == *successor => Ok(prober.delete_lease(&lease)?),
            _ => Ok(()),
        }
    }

    /// Deletes the probe workspace through the live slot.
    pub(super) fn delete_probe(&mut self) -> Result<(), Error> {
        let old = self.old()?;
        if let Some(name) = &self.journal.done.probe {
            let prober = self.old_slots.prober_through_front(&old.slot)?;
            prober.delete_workspace(name, limits::LEADERLESS_PROBE_TIMEOUT, &|| true)?;
        }
        self.journal.done.probe = None;
        Ok(())
    }

    pub(super) fn finish_rollback(&mut self) -> Result<(), Error> {
        // Stop the store endpoint in case its Go kcp exited on its own.
        let slot = self.journal.new.slot.clone();
        self.slots.process(&slot, Role::Store).terminate(limits::ABANDON_TIMEOUT)?;
        if let Some(old) = &self.journal.old {
            key_material::save(&self.cx.layout, &self.cx.layout.slot(&old.slot))?;
        }
        // Register the standby again, because the flips replaced it in the front.
        if let Some(standby) = &self.journal.old_standby
            && self.slots.process(standby, Role::Server).is_running()?
            && self.cx.status()?.live.as_ref() != Some(standby)
        {
            self.cx.runtime.block_on(self.cx.front.standby(standby))?;
        }
        // If the new slot never became ready, take its backup out of the rotation. A few mistyped
        // commands must not evict the backups of real upgrades.
        if let (Some(backup), None) = (&self.journal.done.backup, self.journal.done.address) {
            // An earlier attempt may have renamed it.
            let _ = std::fs::rename(backup, backup.with_file_name("last-failed-roll"));
        }
        self.prune_backups()?;
        files::remove(&self.cx.layout.journal())?;
        Ok(())
    }
}
