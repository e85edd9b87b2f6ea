//! What rolls and the supervisor both do to slots: start and stop them, and register them with the
//! front.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Instant;

use fp_base::error_chain;
use fp_front::control::{SlotFacts, Status};
use fp_front::{Kind, SlotName};
use serde_json::json;

use crate::config::{self, Config, Program};
use crate::context::Context;
use crate::error::Error;
use crate::launch::Launch;
use crate::probe::Prober;
use crate::process::{EXPECT_DATA, MAX_CONNECTIONS, Process, Role, STORE_PASSWORD};
use crate::{argv, files, layout, limits, material, ports};

/// The slots of one state directory.
pub struct Slots<'a> {
    pub cx: &'a Context,
    pub config: Config,
}

impl Slots<'_> {
    pub fn process(&self, slot: &SlotName, role: Role) -> Process {
        Process::new(&self.cx.layout.slot(slot), role)
    }

    /// Returns the pid of a slot's server, or fails with its last log line.
    pub fn check_runs(&self, slot: &SlotName) -> Result<u32, Error> {
        let server = self.process(slot, Role::Server);
        server
            .pid()?
            .ok_or_else(|| Error::Failed(format!("slot {slot} has ended{}", server.last_words())))
    }

    /// Tells the front of a slot and makes it the live one.
    pub fn make_live(
        &self,
        slot: &SlotName,
        address: SocketAddr,
        program: &Program,
    ) -> Result<(), Error> {
        self.tell_front(slot, address, program)?;
        self.cx.runtime.block_on(self.cx.front.flip(slot))?;
        Ok(())
    }

    pub fn tell_front(
        &self,
        slot: &SlotName,
        address: SocketAddr,
        program: &Program,
    ) -> Result<(), Error> {
        let facts = SlotFacts {
            slot: slot.clone(),
            address,
            kind: program.kind,
            binary: program.binary.display().to_string(),
            store: config::shown_store(&self.config.store),
            invocation_id: self.process(slot, Role::Server).invocation_id()?,
        };
        self.cx.runtime.block_on(self.cx.front.set(facts))?;
        Ok(())
    }

    /// Asks a slot at an address.
    pub fn prober(&self, slot: &SlotName, address: SocketAddr) -> Result<Prober, Error> {
        Ok(Prober::new(&self.cx.layout.slot(slot), address, &self.config.public_url)?)
    }

    /// Asks through the front, with a slot's tokens.
    pub fn prober_through_front(&self, slot: &SlotName) -> Result<Prober, Error> {
        let mut address = self.cx.status()?.listen;
        match address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        self.prober(slot, address)
    }

    /// Starts those of a slot's processes that do not run yet.
    pub fn start(&self, slot: &SlotName, program: &Program) -> Result<(), Error> {
        let missing = config::sqlite_file(&self.config.store).filter(|file| !file.exists());
        if let Some(file) = missing.filter(|_| self.cx.layout.config().exists()) {
            let help = "put it back, or restore a backup with `ferroplane store restore`";
            return Err(Error::Failed(format!("{} is missing: {help}", file.display())));
        }
        let (store, password) = match program.kind {
            Kind::Ferroplane => self.config.store_and_password()?,
            Kind::Kcp => (self.store_endpoint(slot)?, None),
        };
        if self.process(slot, Role::Server).runs()? {
            return Ok(());
        }
        let folder = self.cx.layout.slot(slot);
        ports::forget(&folder)?;
        // There is none before the slot's first start.
        let _ = std::fs::rename(folder.identity(), folder.previous_identity());
        let argv = argv::server(program, &folder.root(), &store, &self.config.public_url)?;
        let (slot, program) = (slot.clone(), program.binary.clone());
        Launch { slot, role: Role::Server, program, argv, env: self.env(password)? }.run(self.cx)
    }

    fn env(&self, password: Option<String>) -> Result<BTreeMap<String, String>, Error> {
        let of_front = self.cx.status()?.connections.limit;
        let connections = (MAX_CONNECTIONS.to_owned(), (of_front - of_front / 10).to_string());
        let password = password.map(|password| (STORE_PASSWORD.to_owned(), password));
        let has_data =
            self.cx.layout.config().exists().then(|| (EXPECT_DATA.to_owned(), "1".into()));
        Ok(password.into_iter().chain(has_data).chain([connections]).collect())
    }

    /// The endpoint that a Go kcp gets; it runs before it, and of its own.
    fn store_endpoint(&self, slot: &SlotName) -> Result<String, Error> {
        if self.config.store.starts_with("http") {
            return Ok(self.config.store.clone());
        }
        let process = self.process(slot, Role::Store);
        if !process.runs()? {
            let (store, password) = self.config.store_and_password()?;
            let argv = argv::store_endpoint(&store, &self.cx.layout.slot(slot).store_socket());
            let (slot, program) = (slot.clone(), self.cx.settings.exec.clone());
            Launch { slot, role: Role::Store, program, argv, env: self.env(password)? }
                .run(self.cx)?;
        }
        let began = Instant::now();
        loop {
            if let Some(url) = process.says_ready_at() {
                return Ok(url);
            }
            if !process.runs()? || began.elapsed() > limits::STORE_TIMEOUT {
                let why = process.last_words();
                return Err(Error::Failed(format!("the store's endpoint is not ready{why}")));
            }
            std::thread::sleep(limits::POLL);
        }
    }

    /// Waits until a slot answers with readiness at its own address.
    pub fn ready(
        &self,
        slot: &SlotName,
        program: &Program,
        step: &str,
    ) -> Result<SocketAddr, Error> {
        self.ready_beside(None, slot, program, step)
    }

    /// The same, but gives up if the `live` slot dies, because replacing that is more urgent.
    fn ready_beside(
        &self,
        live: Option<&SlotName>,
        slot: &SlotName,
        program: &Program,
        step: &str,
    ) -> Result<SocketAddr, Error> {
        let folder = self.cx.layout.slot(slot);
        let (began, mut told_at) = (Instant::now(), Instant::now());
        let mut last = "it does not listen".to_owned();
        loop {
            let waited = began.elapsed();
            let pid = self.check_runs(slot)?;
            live.map(|live| self.check_runs(live)).transpose()?;
            if let Some(address) = ports::address(&folder, program.kind, pid)? {
                match self.prober(slot, address).and_then(|p| Ok(p.readyz()?)) {
                    Ok(()) => {
                        let text = format!("slot {slot} is ready at {address}, process {pid}");
                        let fields = json!({"slot": slot.as_str(), "address": address.to_string(), "pid": pid});
                        self.cx.events.found(step, &text, fields);
                        return Ok(address);
                    }
                    Err(error) => last = error_chain(&error),
                }
            }
            if waited > self.cx.settings.ready_timeout {
                let secs = waited.as_secs();
                return Err(Error::Failed(format!(
                    "slot {slot} is not ready after {secs} s ({last})"
                )));
            }
            if told_at.elapsed() > limits::TELL_EVERY {
                told_at = Instant::now();
                self.cx.events.waiting(step, &format!("slot {slot} is not ready yet: {last}"));
            }
            std::thread::sleep(limits::POLL);
        }
    }

    /// Waits until the front carries requests to a slot that is ready.
    pub fn front_answers(&self, slot: &SlotName) -> Result<(), Error> {
        let (prober, began) = (self.prober_through_front(slot)?, Instant::now());
        loop {
            match prober.readyz() {
                Ok(()) => return Ok(()),
                Err(error) if began.elapsed() > limits::FRONT_TIMEOUT => {
                    return Err(Error::Failed(format!(
                        "through the front: {}",
                        error_chain(&error)
                    )));
                }
                Err(_) => {
                    self.check_runs(slot)?;
                    std::thread::sleep(limits::POLL);
                }
            }
        }
    }

    /// Starts a slot unless it runs, and registers it as the front's standby.
    pub fn start_standby(
        &self,
        slot: &SlotName,
        live: &SlotName,
        program: &Program,
    ) -> Result<(), Error> {
        let layout = &self.cx.layout;
        if !self.process(slot, Role::Server).runs()? {
            material::copy_into(layout, Some(&layout.slot(live)), &layout.slot(slot))?;
        }
        self.start(slot, program)?;
        let address = self.ready_beside(Some(live), slot, program, "warm")?;
        self.tell_front(slot, address, program)?;
        if !self.cx.runtime.block_on(self.cx.front.standby(slot))?.fail_over {
            self.cx.events.warning(
                "the front runs without --fail-over: it does not switch to the standby by itself",
            );
        }
        Ok(())
    }

    /// Whether a slot runs, and the front has the address of this very process.
    pub fn is_registered(&self, slot: &SlotName, front: &Status) -> Result<bool, Error> {
        let running = self.process(slot, Role::Server).invocation_id()?;
        Ok(running.is_some()
            && front.slots.get(slot).is_some_and(|known| known.invocation_id == running))
    }

    /// Stops a slot's server, and then its store endpoint.
    pub fn stop(&self, slot: &SlotName) -> Result<(), Error> {
        self.process(slot, Role::Server).end(limits::ABANDON_TIMEOUT)?;
        Ok(self.process(slot, Role::Store).end(limits::ABANDON_TIMEOUT)?)
    }

    /// Deletes the controllers' Lease if its holder is a slot process that has died, so that another
    /// server leads at once. If this fails, the Lease still expires.
    pub fn release_dead_lease(&self, prober: &Prober) {
        if let Err(error) = self.try_release(prober).or_else(|_| self.try_release(prober)) {
            self.cx
                .events
                .warning(&format!("check for the lease of a dead slot: {}", error_chain(&error)));
        }
    }

    fn try_release(&self, prober: &Prober) -> Result<(), Error> {
        let Some(lease) = prober.lease()? else { return Ok(()) };
        let names_holder = |file: std::path::PathBuf| {
            files::read(&file)
                .ok()
                .flatten()
                .is_some_and(|id| id.trim_ascii() == lease.holder.as_bytes())
        };
        let held_it = |slot: SlotName| {
            let folder = self.cx.layout.slot(&slot);
            let is_dead = self.process(&slot, Role::Server).runs().is_ok_and(|runs| !runs);
            names_holder(folder.previous_identity()) || (is_dead && names_holder(folder.identity()))
        };
        if layout::slot_names().any(held_it) {
            prober.delete_lease(&lease)?;
        }
        Ok(())
    }

    /// Writes the live slot's kubeconfig to a path that no roll changes.
    pub fn publish_kubeconfig(&self, slot: &SlotName) -> Result<(), Error> {
        let content = files::read(&self.cx.layout.slot(slot).kubeconfig())?.unwrap_or_default();
        let content =
            material::with_server(&String::from_utf8_lossy(&content), &self.config.public_url);
        Ok(files::write(&self.cx.layout.kubeconfig(), content.as_bytes(), 0o600)?)
    }
}
