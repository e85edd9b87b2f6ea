//! Slot operations shared by rolls and the supervisor: starting, stopping and registering with the
//! front.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Instant;

use fp_base::error_chain;
use fp_front::control::{FrontStatus, SlotSpec};
use fp_front::{ServerKind, SlotName};
use serde_json::json;

use crate::config::{self, Config, Program};
use crate::context::Context;
use crate::error::Error;
use crate::launch::Launch;
use crate::probe::Prober;
use crate::process::{CONNECTIONS_MAX_ENV, EXPECT_DATA_ENV, Process, Role, STORE_PASSWORD};
use crate::{argv, files, key_material, layout, limits, ports};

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
    pub fn check_running(&self, slot: &SlotName) -> Result<u32, Error> {
        let server = self.process(slot, Role::Server);
        server.pid()?.ok_or_else(|| {
            Error::Failed(format!("slot {slot} has exited{}", server.last_error_suffix()))
        })
    }

    /// Registers a slot with the front and makes it live.
    pub fn make_live(
        &self,
        slot: &SlotName,
        address: SocketAddr,
        program: &Program,
    ) -> Result<(), Error> {
        self.register(slot, address, program)?;
        self.cx.runtime.block_on(self.cx.front.flip(slot))?;
        Ok(())
    }

    pub fn register(
        &self,
        slot: &SlotName,
        address: SocketAddr,
        program: &Program,
    ) -> Result<(), Error> {
        let spec = SlotSpec {
            slot: slot.clone(),
            address,
            kind: program.kind,
            binary: program.binary.display().to_string(),
            store: config::redact_store(&self.config.store),
            invocation_id: self.process(slot, Role::Server).invocation_id()?,
        };
        self.cx.runtime.block_on(self.cx.front.set(spec))?;
        Ok(())
    }

    /// Returns a prober that connects to `address`.
    pub fn prober(&self, slot: &SlotName, address: SocketAddr) -> Result<Prober, Error> {
        Ok(Prober::new(&self.cx.layout.slot(slot), address, &self.config.public_url)?)
    }

    /// Returns a prober that connects through the front and uses the slot's tokens.
    pub fn prober_through_front(&self, slot: &SlotName) -> Result<Prober, Error> {
        let mut address = self.cx.status()?.listen;
        match address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        self.prober(slot, address)
    }

    /// Starts any of the slot's processes that are not running yet.
    pub fn start(&self, slot: &SlotName, program: &Program) -> Result<(), Error> {
        let missing = config::sqlite_file(&self.config.store).filter(|file| !file.exists());
        if let Some(file) = missing.filter(|_| self.cx.layout.config().exists()) {
            let help = "put it back, or restore a backup with `ferroplane store restore`";
            return Err(Error::Failed(format!("{} is missing: {help}", file.display())));
        }
        let (store, password) = match program.kind {
            ServerKind::Ferroplane => self.config.store_and_password()?,
            ServerKind::Kcp => (self.ensure_store_endpoint(slot)?, None),
        };
        if self.process(slot, Role::Server).is_running()? {
            return Ok(());
        }
        let dir = self.cx.layout.slot(slot);
        ports::remove_port_file(&dir)?;
        // The file does not exist before the slot's first start.
        let _ = std::fs::rename(dir.identity(), dir.previous_identity());
        let argv = argv::server(program, &dir.root(), &store, &self.config.public_url)?;
        let (slot, program) = (slot.clone(), program.binary.clone());
        Launch { slot, role: Role::Server, program, argv, env: self.env(password)? }.run(self.cx)
    }

    fn env(&self, password: Option<String>) -> Result<BTreeMap<String, String>, Error> {
        let front_limit = self.cx.status()?.connections.limit;
        let connections =
            (CONNECTIONS_MAX_ENV.to_owned(), (front_limit - front_limit / 10).to_string());
        let password = password.map(|password| (STORE_PASSWORD.to_owned(), password));
        let has_data =
            self.cx.layout.config().exists().then(|| (EXPECT_DATA_ENV.to_owned(), "1".into()));
        Ok(password.into_iter().chain(has_data).chain([connections]).collect())
    }

    /// Returns the etcd URL for a Go kcp. Unless the store is etcd, this starts a store endpoint
    /// for the slot and waits until it is ready.
    fn ensure_store_endpoint(&self, slot: &SlotName) -> Result<String, Error> {
        if self.config.store.starts_with("http") {
            return Ok(self.config.store.clone());
        }
        let process = self.process(slot, Role::Store);
        if !process.is_running()? {
            let (store, password) = self.config.store_and_password()?;
            let argv = argv::store_endpoint(&store, &self.cx.layout.slot(slot).store_socket());
            let (slot, program) = (slot.clone(), self.cx.settings.exec.clone());
            Launch { slot, role: Role::Store, program, argv, env: self.env(password)? }
                .run(self.cx)?;
        }
        let start = Instant::now();
        loop {
            if let Some(url) = process.ready_url() {
                return Ok(url);
            }
            if !process.is_running()? || start.elapsed() > limits::STORE_TIMEOUT {
                let reason = process.last_error_suffix();
                return Err(Error::Failed(format!("the store endpoint is not ready{reason}")));
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
    }

    /// Waits until a slot is ready, and returns its address.
    pub fn wait_ready(
        &self,
        slot: &SlotName,
        program: &Program,
        step: &str,
    ) -> Result<SocketAddr, Error> {
        self.wait_ready_while_live(None, slot, program, step)
    }

    /// Like `wait_ready`, but gives up if the `live` slot dies, because replacing it is more
    /// urgent.
    fn wait_ready_while_live(
        &self,
        live: Option<&SlotName>,
        slot: &SlotName,
        program: &Program,
        step: &str,
    ) -> Result<SocketAddr, Error> {
        let dir = self.cx.layout.slot(slot);
        let (start, mut reported_at) = (Instant::now(), Instant::now());
        let mut last_error = "not listening".to_owned();
        loop {
            let waited = start.elapsed();
            let pid = self.check_running(slot)?;
            live.map(|live| self.check_running(live)).transpose()?;
            if let Some(address) = ports::address(&dir, program.kind, pid)? {
                match self.prober(slot, address).and_then(|p| Ok(p.readyz()?)) {
                    Ok(()) => {
                        let text = format!("slot {slot} is ready at {address}, process {pid}");
                        let fields = json!({"slot": slot.as_str(), "address": address.to_string(), "pid": pid});
                        self.cx.events.result(step, &text, fields);
                        return Ok(address);
                    }
                    Err(error) => last_error = error_chain(&error),
                }
            }
            if waited > self.cx.settings.ready_timeout {
                let secs = waited.as_secs();
                return Err(Error::Failed(format!(
                    "slot {slot} is not ready after {secs} s ({last_error})"
                )));
            }
            if reported_at.elapsed() > limits::PROGRESS_INTERVAL {
                reported_at = Instant::now();
                self.cx
                    .events
                    .waiting(step, &format!("slot {slot} is not ready yet: {last_error}"));
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
    }

    /// Waits until a readiness check through the front succeeds.
    pub fn wait_ready_through_front(&self, slot: &SlotName) -> Result<(), Error> {
        let (prober, start) = (self.prober_through_front(slot)?, Instant::now());
        loop {
            match prober.readyz() {
                Ok(()) => return Ok(()),
                Err(error) if start.elapsed() > limits::FRONT_TIMEOUT => {
                    return Err(Error::Failed(format!(
                        "readiness check through the front failed: {}",
                        error_chain(&error)
                    )));
                }
                Err(_) => {
                    self.check_running(slot)?;
                    std::thread::sleep(limits::POLL_INTERVAL);
                }
            }
        }
    }

    /// Starts a slot if necessary, and registers it as the front's standby.
    pub fn start_standby(
        &self,
        slot: &SlotName,
        live: &SlotName,
        program: &Program,
    ) -> Result<(), Error> {
        let layout = &self.cx.layout;
        if !self.process(slot, Role::Server).is_running()? {
            key_material::copy_into(layout, Some(&layout.slot(live)), &layout.slot(slot))?;
        }
        self.start(slot, program)?;
        let address = self.wait_ready_while_live(Some(live), slot, program, "warm")?;
        self.register(slot, address, program)?;
        if !self.cx.runtime.block_on(self.cx.front.standby(slot))?.fail_over {
            self.cx.events.warning(
                "the front is running without --fail-over and will not switch to the standby \
                 automatically",
            );
        }
        Ok(())
    }

    /// Returns whether a slot is running and its current process is registered with the front.
    pub fn is_registered(&self, slot: &SlotName, front: &FrontStatus) -> Result<bool, Error> {
        let running = self.process(slot, Role::Server).invocation_id()?;
        Ok(running.is_some()
            && front.slots.get(slot).is_some_and(|registered| registered.invocation_id == running))
    }

    /// Stops a slot's server, and then its store endpoint.
    pub fn stop(&self, slot: &SlotName) -> Result<(), Error> {
        self.process(slot, Role::Server).terminate(limits::ABANDON_TIMEOUT)?;
        Ok(self.process(slot, Role::Store).terminate(limits::ABANDON_TIMEOUT)?)
    }

    /// Deletes the controllers' Lease if its holder is a dead slot process, so that another server
    /// can become the leader immediately. If this fails, the Lease still expires.
    pub fn release_dead_lease(&self, prober: &Prober) {
        if let Err(error) = self.try_release(prober).or_else(|_| self.try_release(prober)) {
            self.cx.events.warning(&format!(
                "cannot check whether a dead slot holds the Lease: {}",
                error_chain(&error)
            ));
        }
    }

    fn try_release(&self, prober: &Prober) -> Result<(), Error> {
        let Some(lease) = prober.lease()? else { return Ok(()) };
        let matches_holder = |file: std::path::PathBuf| {
            files::read(&file)
                .ok()
                .flatten()
                .is_some_and(|id| id.trim_ascii() == lease.holder.as_bytes())
        };
        let is_dead_holder = |slot: SlotName| {
            let dir = self.cx.layout.slot(&slot);
            let is_dead = self.process(&slot, Role::Server).is_running().is_ok_and(|runs| !runs);
            matches_holder(dir.previous_identity()) || (is_dead && matches_holder(dir.identity()))
        };
        if layout::slot_names().any(is_dead_holder) {
            prober.delete_lease(&lease)?;
        }
        Ok(())
    }

    /// Writes the live slot's kubeconfig to a path that no roll changes.
    pub fn publish_kubeconfig(&self, slot: &SlotName) -> Result<(), Error> {
        let content = files::read(&self.cx.layout.slot(slot).kubeconfig())?.unwrap_or_default();
        let content =
            key_material::with_server(&String::from_utf8_lossy(&content), &self.config.public_url);
        Ok(files::write(&self.cx.layout.kubeconfig(), content.as_bytes(), 0o600)?)
    }
}
