//! The way forward.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use fp_base::error_chain;
use fp_front::{Kind, SlotName};
use rustix::process::Signal;
use serde_json::json;

use super::Execution;
use crate::config::{self, Config};
use crate::error::Error;
use crate::journal::End;
use crate::process::{Process, Role};
use crate::{files, limits, material, probe, program};

impl Execution<'_> {
    pub(super) fn material(&mut self) -> Result<(), Error> {
        self.keep_old_program()?;
        let live = self.journal.old.as_ref().map(|old| self.cx.layout.slot(&old.slot));
        let slot = self.cx.layout.slot(&self.journal.new.slot);
        let store = config::sqlite_file(&self.journal.config.store);
        if let Some(folder) = store.and_then(Path::parent).filter(|_| live.is_none()) {
            files::make_folder(folder)?;
        }
        material::copy_into(&self.cx.layout, live.as_ref(), &slot)?;
        self.journal.done.material = true;
        Ok(())
    }

    /// The way back may start the old program, also when another lies at its path by now.
    fn keep_old_program(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.as_mut().filter(|old| old.ran) else { return Ok(()) };
        let slot = self.cx.layout.slot(&old.slot);
        let runs = Process::new(&slot, Role::Server).program(&old.program.binary)?;
        if runs != old.program.binary {
            old.program.binary = program::keep(&runs, slot.path())?;
        }
        Ok(())
    }

    pub(super) fn start_new(&mut self) -> Result<(), Error> {
        if let Some(old) = self.journal.running_old().filter(|_| self.journal.done.end.is_none()) {
            self.journal.done.holder = self.holder(&old.slot.clone())?;
        }
        self.journal.done.begun = true;
        self.note()?;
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

    /// Who leads, asked of a slot that the front knows. It may not answer: it is to be replaced.
    fn holder(&self, slot: &SlotName) -> Result<Option<String>, Error> {
        let Some(known) = self.cx.status()?.slots.get(slot).map(|slot| slot.address) else {
            return Ok(None);
        };
        match self.old_slots.prober(slot, known)?.lease() {
            Ok(lease) => Ok(lease.map(|lease| lease.holder).filter(|holder| !holder.is_empty())),
            Err(error) => {
                self.cx.events.warning(&format!(
                    "slot {slot} does not say who leads: {}",
                    error_chain(&error)
                ));
                Ok(None)
            }
        }
    }

    pub(super) fn ready_new(&mut self) -> Result<(), Error> {
        let spec = self.journal.new.clone();
        let address = self.slots.ready(&spec.slot, &spec.program, "ready")?;
        self.journal.done.address = Some(address);
        Ok(())
    }

    /// The new slot, asked at its own address.
    pub(super) fn probe(&mut self) -> Result<(), Error> {
        let address = self.address()?;
        let new = self.journal.new.program.kind;
        let patience = match &self.journal.old {
            None => self.probe_patience(new),
            // An outage ended the old one, and the new one leads.
            Some(old) if old.ran && self.journal.outage => self.probe_patience(new),
            Some(old) if old.ran => self.probe_patience(old.program.kind),
            Some(_) => limits::PROBE_UNLED_TIMEOUT,
        };
        let (outage, slot) = (self.journal.outage, self.journal.new.slot.clone());
        let mut processes = vec![self.slots.process(&slot, Role::Server)];
        let old = self.journal.running_old().filter(|_| !outage);
        processes.extend(old.map(|old| self.slots.process(&old.slot, Role::Server)));
        // If a slot dies, the plan changes.
        let goes_on = || processes.iter().all(|process| process.runs().unwrap_or(true));
        let prober = self.slots.prober(&slot, address)?;
        self.slots.release_dead_lease(&prober);
        if new == Kind::Kcp && old.is_some() && !prober.start_watch_caches().unwrap_or(false) {
            self.cx
                .events
                .warning("not all watch caches have started: some informers may list again");
        }
        match self.probe_with(&prober, "own", patience, &goes_on) {
            Err(Error::Probe(probe::Error::CutShort)) => return Ok(()),
            probed => probed?,
        }
        self.journal.done.probed = true;
        Ok(())
    }

    /// How long a probe may take where a program of this kind leads.
    fn probe_patience(&self, leader: Kind) -> Duration {
        self.cx.settings.probe_timeout.unwrap_or(match leader {
            Kind::Ferroplane => limits::PROBE_TIMEOUT,
            Kind::Kcp => limits::KCP_PROBE_TIMEOUT,
        })
    }

    fn address(&self) -> Result<SocketAddr, Error> {
        self.journal.done.address.ok_or_else(|| Error::Failed("the new slot has no address".into()))
    }

    /// The name is noted down first, so that whatever happens it can be deleted.
    fn probe_with(
        &mut self,
        prober: &crate::probe::Prober,
        way: &str,
        patience: Duration,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let name = format!("roll-{}-{way}", self.journal.id);
        self.journal.done.probe = Some(name.clone());
        self.note()?;
        prober.workspace(&name, patience, goes_on)?;
        self.journal.done.probe = None;
        Ok(())
    }

    pub(super) fn flip(&mut self) -> Result<(), Error> {
        let (spec, address) = (self.journal.new.clone(), self.address()?);
        self.slots.make_live(&spec.slot, address, &spec.program)?;
        self.slots.front_answers(&spec.slot)
    }

    /// Tells the old slot to end, once: a second signal would end it at once.
    pub(super) fn drain(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        if self.journal.outage && self.journal.done.end.is_none() {
            self.keep_old_program()?;
            self.journal.done.holder = self.holder(&old.slot)?;
        }
        let meant_before = self.journal.done.end.is_some();
        self.journal.done.end = Some(End::Meant);
        self.note()?;
        if !self.journal.outage {
            self.settle(&old.slot, limits::SETTLE)?;
            let deadline = Some(limits::DRAIN_DEADLINE);
            self.cx.runtime.block_on(self.cx.front.drain(&old.slot, deadline))?;
            if old.program.kind == Kind::Kcp {
                self.disconnect(&old.slot)?;
            }
            // After the signal, going back means starting the old program again.
            self.slots.check_runs(&self.journal.new.slot)?;
        }
        if !meant_before || !self.has_been_told(&old.slot)? {
            self.slots.process(&old.slot, Role::Server).signal(Signal::TERM)?;
        }
        self.journal.done.end = Some(End::Told);
        Ok(())
    }

    /// Moves the clients of a Go kcp to the live slot. After SIGTERM it would keep their connections
    /// and fail every request on them.
    pub(super) fn disconnect(&self, slot: &SlotName) -> Result<(), Error> {
        match self.cx.runtime.block_on(self.cx.front.close(slot)) {
            Ok(_) => self.settle(slot, limits::DISCONNECT_TIMEOUT)?,
            // An older front does not know the request.
            Err(error) => {
                self.cx.events.warning(&format!("close connections: {}", error_chain(&error)))
            }
        }
        self.cx.runtime.block_on(self.cx.front.drain(slot, Some(Duration::ZERO)))?;
        Ok(())
    }

    /// Waits until a slot has no connections, the new slot has died, or the time is up.
    fn settle(&self, slot: &SlotName, at_most: Duration) -> Result<(), Error> {
        let (new, began) =
            (self.slots.process(&self.journal.new.slot, Role::Server), Instant::now());
        while began.elapsed() < at_most && new.runs()? {
            if self.cx.status()?.slots.get(slot).is_none_or(|slot| slot.open == 0) {
                break;
            }
            std::thread::sleep(limits::POLL);
        }
        Ok(())
    }

    /// Whether a slot answers as one that ends.
    pub(super) fn has_been_told(&self, slot: &SlotName) -> Result<bool, Error> {
        let Some(known) = self.cx.status()?.slots.get(slot).map(|slot| slot.address) else {
            return Ok(false);
        };
        Ok(self.old_slots.prober(slot, known)?.is_leaving()?)
    }

    /// Waits until another leads than did. A Go kcp keeps its lease when it ends, so its Lease is
    /// deleted once its process is gone.
    pub(super) fn lease(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        let slot = self.journal.new.slot.clone();
        let prober = self.slots.prober(&slot, self.address()?)?;
        let keeps = old.program.kind == Kind::Kcp;
        if keeps {
            self.slots.process(&old.slot, Role::Server).kill_after(limits::KCP_END_TIMEOUT)?;
        }
        let before = self.journal.done.holder.clone();
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() > limits::LEASE_TIMEOUT;
            self.slots.check_runs(&slot)?;
            match prober.lease() {
                Ok(Some(lease))
                    if !lease.holder.is_empty() && Some(&lease.holder) != before.as_ref() =>
                {
                    let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                    let text = format!("{} leads, {millis} ms after", lease.holder);
                    self.cx.events.found(
                        "lease",
                        &text,
                        json!({"holder": lease.holder, "after": millis}),
                    );
                    self.journal.done.successor = Some(lease.holder);
                    break;
                }
                Ok(Some(lease)) if keeps && Some(&lease.holder) == before.as_ref() => {
                    prober.delete_lease(&lease)?;
                }
                Ok(_) => self.slots.release_dead_lease(&prober),
                Err(error) if is_last => return Err(error.into()),
                Err(_) => {}
            }
            if is_last {
                let holder = before.unwrap_or_else(|| "nobody".into());
                let secs = limits::LEASE_TIMEOUT.as_secs();
                return Err(Error::Failed(format!("{holder} still leads after {secs} s")));
            }
            std::thread::sleep(limits::POLL);
        }
        self.journal.done.lease = true;
        Ok(())
    }

    /// The new slot leads; asked as clients do.
    pub(super) fn confirm(&mut self) -> Result<(), Error> {
        let prober = self.slots.prober_through_front(&self.journal.new.slot.clone())?;
        let patience = self.probe_patience(self.journal.new.program.kind);
        let new = self.slots.process(&self.journal.new.slot, Role::Server);
        match self.probe_with(&prober, "front", patience, &|| new.runs().unwrap_or(true)) {
            Err(Error::Probe(probe::Error::CutShort)) => return Ok(()),
            probed => probed?,
        }
        self.journal.done.confirmed = true;
        Ok(())
    }

    /// Waits for the old process, and for what it needed.
    pub(super) fn retire(&mut self) -> Result<(), Error> {
        let Some(old) = self.journal.old.clone() else { return Ok(()) };
        let outage = self.journal.outage;
        if !self.cx.settings.wait && !outage && old.program.kind == Kind::Ferroplane {
            self.journal.done.left = true;
            return Ok(());
        }
        let server = self.slots.process(&old.slot, Role::Server);
        let new = self.slots.process(&self.journal.new.slot, Role::Server);
        // During an outage nobody serves until it has ended.
        let patience = if outage { limits::OUTAGE_END_TIMEOUT } else { limits::RETIRE_TIMEOUT };
        let (began, mut told_at) = (Instant::now(), Instant::now());
        while !server.wait(limits::POLL)? {
            if !outage && !new.runs()? {
                return Ok(());
            }
            if began.elapsed() > patience {
                self.cx.events.warning(&format!("slot {} does not end and is killed", old.slot));
                server.kill_after(Duration::ZERO)?;
            } else if told_at.elapsed() > limits::TELL_EVERY {
                told_at = Instant::now();
                let (slot, secs) = (&old.slot, began.elapsed().as_secs());
                let text = format!("slot {slot} still runs after {secs} s; --no-wait skips this");
                self.cx.events.waiting("retire", &text);
            }
        }
        Ok(self.slots.process(&old.slot, Role::Store).end(limits::ABANDON_TIMEOUT)?)
    }

    /// What later rolls begin with is kept, and the journal ends.
    pub(super) fn finish(&mut self) -> Result<(), Error> {
        self.journal.done.committed = true;
        self.note()?;
        let slot = self.cx.layout.slot(&self.journal.new.slot);
        material::keep(&self.cx.layout, &slot)?;
        let runs = Process::new(&slot, Role::Server).program(&self.journal.new.program.binary)?;
        program::keep(&runs, self.cx.layout.folder())?;
        let warm = self.journal.warm.clone().filter(|_| self.journal.done.warmed == Some(true));
        Config { warm, ..self.journal.config.clone() }.write(&self.cx.layout.config())?;
        if let Some(old) = self.journal.old.as_ref().filter(|old| old.program.kind == Kind::Kcp) {
            self.slots.process(&old.slot, Role::Store).end(limits::ABANDON_TIMEOUT)?;
        }
        self.prune_backups()?;
        self.slots.publish_kubeconfig(&self.journal.new.slot)?;
        let kubeconfig = self.cx.layout.kubeconfig().display().to_string();
        let kcp = self.journal.new.program.kind == Kind::Kcp;
        let volatile =
            if kcp { "; its token of kcp-admin is new, as at every start of a Go kcp" } else { "" };
        let text = format!("the kubeconfig is {kubeconfig}{volatile}");
        self.cx.events.found("finish", &text, json!({"kubeconfig": kubeconfig}));
        Ok(files::remove(&self.cx.layout.journal())?)
    }
}
