//! The forward steps of a roll.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use fp_base::error_chain;
use fp_front::{ServerKind, SlotName};
use rustix::process::Signal;
use serde_json::json;

use super::Execution;
use crate::config::{self, Config};
use crate::error::Error;
use crate::journal::ShutdownState;
use crate::process::{Process, Role};
use crate::{files, key_material, limits, probe, program};

impl Execution<'_> {
    pub(super) fn copy_key_material(&mut self) -> Result<(), Error> {
        self.save_old_binary()?;
        let live = self.journal.old.as_ref().map(|old| self.cx.layout.slot(&old.slot));
        let slot = self.cx.layout.slot(&self.journal.new.slot);
        let store = config::sqlite_file(&self.journal.config.store);
        if let Some(dir) = store.and_then(Path::parent).filter(|_| live.is_none()) {
            files::create_private_dir(dir)?;
        }
        key_material::copy_into(&self.cx.layout, live.as_ref(), &slot)?;
        self.journal.done.keys_ready = true;
        Ok(())
    }

    /// Saves the old slot's binary for a rollback, if the file at its path has been replaced.
    fn save_old_binary(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.as_mut().filter(|old| old.ran) else { return Ok(()) };
        let slot = self.cx.layout.slot(&old.slot);
        let running_binary =
            Process::new(&slot, Role::Server).running_binary(&old.program.binary)?;
        if running_binary != old.program.binary {
            old.program.binary = program::save(&running_binary, slot.path())?;
        }
        Ok(())
    }

    pub(super) fn start_new(&mut self) -> Result<(), Error> {
        if let Some(old) =
            self.journal.running_old().filter(|_| self.journal.done.old_shutdown.is_none())
        {
            self.journal.done.holder = self.lease_holder(&old.slot.clone())?;
        }
        self.journal.done.start_attempted = true;
        self.save_journal()?;
        let spec = self.journal.new.clone();
        self.slots.start(&spec.slot, &spec.program)?;
        self.journal.done.started = true;
        Ok(())
    }

    pub(super) fn restart_new(&mut self) -> Result<(), Error> {
        self.slots.start(&self.journal.new.slot, &self.journal.new.program)?;
        self.ready_new()?;
        self.flip()?;
        self.slots.release_dead_lease(&self.slots.prober_through_front(&self.journal.new.slot)?);
        Ok(())
    }

    /// Queries a slot for the current Lease holder. A failed request is only a warning, because the
    /// slot may be the broken one that this roll replaces.
    fn lease_holder(&self, slot: &SlotName) -> Result<Option<String>, Error> {
        let Some(registered) = self.cx.status()?.slots.get(slot).map(|slot| slot.address) else {
            return Ok(None);
        };
        match self.old_slots.prober(slot, registered)?.lease() {
            Ok(lease) => Ok(lease.map(|lease| lease.holder).filter(|holder| !holder.is_empty())),
            Err(error) => {
                self.cx.events.warning(&format!(
                    "cannot get the current leader from slot {slot}: {}",
                    error_chain(&error)
                ));
                Ok(None)
            }
        }
    }

    pub(super) fn ready_new(&mut self) -> Result<(), Error> {
        let spec = self.journal.new.clone();
        let address = self.slots.wait_ready(&spec.slot, &spec.program, "ready")?;
        self.journal.done.address = Some(address);
        Ok(())
    }

    /// Probes the new slot directly, bypassing the front.
    pub(super) fn probe(&mut self) -> Result<(), Error> {
        let address = self.address()?;
        let new = self.journal.new.program.kind;
        let timeout = match &self.journal.old {
            None => self.probe_timeout(new),
            // In a roll with an outage, the old slot has already stopped and the new slot is the
            // leader.
            Some(old) if old.ran && self.journal.outage => self.probe_timeout(new),
            Some(old) if old.ran => self.probe_timeout(old.program.kind),
            Some(_) => limits::LEADERLESS_PROBE_TIMEOUT,
        };
        let (outage, slot) = (self.journal.outage, self.journal.new.slot.clone());
        let mut processes = vec![self.slots.process(&slot, Role::Server)];
        let old = self.journal.running_old().filter(|_| !outage);
        processes.extend(old.map(|old| self.slots.process(&old.slot, Role::Server)));
        // If a slot dies, the plan changes.
        let should_continue =
            || processes.iter().all(|process| process.is_running().unwrap_or(true));
        let prober = self.slots.prober(&slot, address)?;
        self.slots.release_dead_lease(&prober);
        if new == ServerKind::Kcp && old.is_some() && !prober.start_watch_caches().unwrap_or(false)
        {
            self.cx
                .events
                .warning("not all watch caches have started: some informers may list again");
        }
        match self.probe_with(&prober, "own", timeout, &should_continue) {
            Err(Error::Probe(probe::Error::Cancelled)) => return Ok(()),
            probed => probed?,
        }
        self.journal.done.probed = true;
        Ok(())
    }

    /// Returns the probe timeout for the given kind of leader.
    fn probe_timeout(&self, leader: ServerKind) -> Duration {
        self.cx.settings.probe_timeout.unwrap_or(match leader {
            ServerKind::Ferroplane => limits::PROBE_TIMEOUT,
            ServerKind::Kcp => limits::KCP_PROBE_TIMEOUT,
        })
    }

    fn address(&self) -> Result<SocketAddr, Error> {
        self.journal.done.address.ok_or_else(|| Error::Failed("the new slot has no address".into()))
    }

    /// Runs a probe. The workspace name is journaled first, so that the workspace can be deleted
    /// after a failure or crash.
    fn probe_with(
        &mut self,
        prober: &crate::probe::Prober,
        suffix: &str,
        timeout: Duration,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let name = format!("roll-{}-{suffix}", self.journal.id);
        self.journal.done.probe = Some(name.clone());
        self.save_journal()?;
        prober.probe_workspace(&name, timeout, should_continue)?;
        self.journal.done.probe = None;
        Ok(())
    }

    pub(super) fn flip(&mut self) -> Result<(), Error> {
        let (spec, address) = (self.journal.new.clone(), self.address()?);
        self.slots.make_live(&spec.slot, address, &spec.program)?;
        self.slots.wait_ready_through_front(&spec.slot)
    }

    /// Drains the old slot and sends it SIGTERM exactly once. A second signal would make it exit
    /// immediately.
    pub(super) fn drain(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        if self.journal.outage && self.journal.done.old_shutdown.is_none() {
            self.save_old_binary()?;
            self.journal.done.holder = self.lease_holder(&old.slot)?;
        }
        let maybe_signalled = self.journal.done.old_shutdown.is_some();
        self.journal.done.old_shutdown = Some(ShutdownState::Pending);
        self.save_journal()?;
        if !self.journal.outage {
            self.wait_until_drained(&old.slot, limits::SIGTERM_DELAY)?;
            let deadline = Some(limits::DRAIN_DEADLINE);
            self.cx.runtime.block_on(self.cx.front.drain(&old.slot, deadline))?;
            if old.program.kind == ServerKind::Kcp {
                self.disconnect(&old.slot)?;
            }
            // Check once more, because after the signal a rollback has to restart the old slot.
            self.slots.check_running(&self.journal.new.slot)?;
        }
        if !maybe_signalled || !self.is_shutting_down(&old.slot)? {
            self.slots.process(&old.slot, Role::Server).signal(Signal::TERM)?;
        }
        self.journal.done.old_shutdown = Some(ShutdownState::Signalled);
        Ok(())
    }

    /// Moves the clients of a Go kcp to the live slot. After SIGTERM it would keep their connections
    /// and fail every request on them.
    pub(super) fn disconnect(&self, slot: &SlotName) -> Result<(), Error> {
        match self.cx.runtime.block_on(self.cx.front.close(slot)) {
            Ok(_) => self.wait_until_drained(slot, limits::DISCONNECT_TIMEOUT)?,
            // Older fronts do not support this request.
            Err(error) => self
                .cx
                .events
                .warning(&format!("cannot close connections: {}", error_chain(&error))),
        }
        self.cx.runtime.block_on(self.cx.front.drain(slot, Some(Duration::ZERO)))?;
        Ok(())
    }

    /// Waits until a slot has no connections, the new slot has died, or the time is up.
    fn wait_until_drained(&self, slot: &SlotName, timeout: Duration) -> Result<(), Error> {
        let (new, start) =
            (self.slots.process(&self.journal.new.slot, Role::Server), Instant::now());
        while start.elapsed() < timeout && new.is_running()? {
            if self.cx.status()?.slots.get(slot).is_none_or(|slot| slot.open == 0) {
                break;
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns whether a slot reports that it is shutting down.
    pub(super) fn is_shutting_down(&self, slot: &SlotName) -> Result<bool, Error> {
        let Some(registered) = self.cx.status()?.slots.get(slot).map(|slot| slot.address) else {
            return Ok(false);
        };
        Ok(self.old_slots.prober(slot, registered)?.is_shutting_down()?)
    }

    /// Waits for the Lease to change hands. A Go kcp does not release the Lease on exit, so it is
    /// deleted once the process is gone.
    pub(super) fn wait_for_new_leader(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        let slot = self.journal.new.slot.clone();
        let prober = self.slots.prober(&slot, self.address()?)?;
        let keeps_lease = old.program.kind == ServerKind::Kcp;
        if keeps_lease {
            self.slots.process(&old.slot, Role::Server).kill_after(limits::KCP_EXIT_TIMEOUT)?;
        }
        let previous_holder = self.journal.done.holder.clone();
        let start = Instant::now();
        loop {
            let is_last_attempt = start.elapsed() > limits::LEASE_TIMEOUT;
            self.slots.check_running(&slot)?;
            match prober.lease() {
                Ok(Some(lease))
                    if !lease.holder.is_empty()
                        && Some(&lease.holder) != previous_holder.as_ref() =>
                {
                    let millis = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
                    let text = format!("{} became the leader after {millis} ms", lease.holder);
                    self.cx.events.result(
                        "lease",
                        &text,
                        json!({"holder": lease.holder, "after": millis}),
                    );
                    self.journal.done.successor = Some(lease.holder);
                    break;
                }
                Ok(Some(lease))
                    if keeps_lease && Some(&lease.holder) == previous_holder.as_ref() =>
                {
                    prober.delete_lease(&lease)?;
                }
                Ok(_) => self.slots.release_dead_lease(&prober),
                Err(error) if is_last_attempt => return Err(error.into()),
                Err(_) => {}
            }
            if is_last_attempt {
                let holder = previous_holder.unwrap_or_else(|| "nobody".into());
                let secs = limits::LEASE_TIMEOUT.as_secs();
                return Err(Error::Failed(format!(
                    "the leader has not changed after {secs} s (previous leader: {holder})"
                )));
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
        self.journal.done.lease_moved = true;
        Ok(())
    }

    /// Probes the new slot through the front, now that it is the leader.
    pub(super) fn confirm(&mut self) -> Result<(), Error> {
        let prober = self.slots.prober_through_front(&self.journal.new.slot.clone())?;
        let timeout = self.probe_timeout(self.journal.new.program.kind);
        let new = self.slots.process(&self.journal.new.slot, Role::Server);
        match self.probe_with(&prober, "front", timeout, &|| new.is_running().unwrap_or(true)) {
            Err(Error::Probe(probe::Error::Cancelled)) => return Ok(()),
            probed => probed?,
        }
        self.journal.done.confirmed = true;
        Ok(())
    }

    /// Waits for the old server to exit, then stops its store endpoint.
    pub(super) fn retire(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        let outage = self.journal.outage;
        if !self.cx.settings.wait && !outage && old.program.kind == ServerKind::Ferroplane {
            self.journal.done.old_left_running = true;
            return Ok(());
        }
        let server = self.slots.process(&old.slot, Role::Server);
        let new = self.slots.process(&self.journal.new.slot, Role::Server);
        // During an outage, clients are not served until it has exited.
        let timeout = if outage { limits::OUTAGE_EXIT_TIMEOUT } else { limits::RETIRE_TIMEOUT };
        let (start, mut reported_at) = (Instant::now(), Instant::now());
        while !server.wait(limits::POLL_INTERVAL)? {
            if !outage && !new.is_running()? {
                return Ok(());
            }
            if start.elapsed() > timeout {
                self.cx
                    .events
                    .warning(&format!("slot {} did not exit in time; killing it", old.slot));
                server.kill_after(Duration::ZERO)?;
            } else if reported_at.elapsed() > limits::PROGRESS_INTERVAL {
                reported_at = Instant::now();
                let (slot, secs) = (&old.slot, start.elapsed().as_secs());
                let text = format!(
                    "slot {slot} is still running after {secs} s; use --no-wait to skip this step"
                );
                self.cx.events.waiting("retire", &text);
            }
        }
        Ok(self.slots.process(&old.slot, Role::Store).terminate(limits::ABANDON_TIMEOUT)?)
    }

    /// Saves the key material, binary and configuration for later rolls, and removes the journal.
    pub(super) fn finish(&mut self) -> Result<(), Error> {
        self.journal.done.committed = true;
        self.save_journal()?;
        let slot = self.cx.layout.slot(&self.journal.new.slot);
        key_material::save(&self.cx.layout, &slot)?;
        let running_binary =
            Process::new(&slot, Role::Server).running_binary(&self.journal.new.program.binary)?;
        program::save(&running_binary, self.cx.layout.dir())?;
        let standby_slot = self
            .journal
            .new_standby
            .clone()
            .filter(|_| self.journal.done.new_standby_started == Some(true));
        Config { standby_slot, ..self.journal.config.clone() }.write(&self.cx.layout.config())?;
        if let Some(old) =
            self.journal.old.as_ref().filter(|old| old.program.kind == ServerKind::Kcp)
        {
            self.slots.process(&old.slot, Role::Store).terminate(limits::ABANDON_TIMEOUT)?;
        }
        self.prune_backups()?;
        self.slots.publish_kubeconfig(&self.journal.new.slot)?;
        let kubeconfig = self.cx.layout.kubeconfig().display().to_string();
        let is_kcp = self.journal.new.program.kind == ServerKind::Kcp;
        let token_note = if is_kcp {
            "; the kcp-admin token has changed, because Go kcp regenerates it on every start"
        } else {
            ""
        };
        let text = format!("the kubeconfig is {kubeconfig}{token_note}");
        self.cx.events.result("finish", &text, json!({"kubeconfig": kubeconfig}));
        Ok(files::remove(&self.cx.layout.journal())?)
    }
}
