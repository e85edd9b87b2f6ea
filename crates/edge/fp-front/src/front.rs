//! Starts and stops a front.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, UnixListener};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::control::server;
use crate::limits::{self, Limits};
use crate::owner::{self, ExitReason, FrontState, SlotOwner};
use crate::relay::{Relay, prepare_listener};
use crate::slots::SlotTable;
use crate::systemd::Notify;
use crate::takeover::{self, Predecessor, Sockets};
use crate::{slot_file, state_dir};

/// The maximum number of queued commands.
const COMMANDS_MAX: usize = limits::CONTROL_CLIENTS_MAX;

/// The configuration of a front.
#[derive(Debug)]
pub struct FrontOptions {
    /// The public address. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The directory for the slot file, the lock and the control socket. It is created if it is
    /// missing.
    pub dir: PathBuf,
    /// The maximum number of concurrent connections (see [`limits::CONNECTIONS_DEFAULT`]). It is
    /// lowered if there are not enough file descriptors.
    pub connections: u32,
    /// How long connections may stay open after the front is stopped or replaced.
    pub drain: Duration,
    /// Takes over from the front that is running in `dir`, if there is one.
    pub take: bool,
    /// Makes the standby live when the live slot refuses a connection.
    pub fail_over: bool,
    /// The public socket, if the service manager passed one ([`crate::systemd::inherited`]).
    pub inherited: Option<std::net::TcpListener>,
    /// Where to send the readiness notification.
    pub notify: Option<Notify>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    StateDir(#[from] state_dir::Error),
    #[error(transparent)]
    SlotFile(#[from] slot_file::Error),
    #[error(transparent)]
    Takeover(#[from] takeover::Error),
    #[error("cannot listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("the socket inherited from the {from} is bound to {actual}, not {expected}")]
    AddressMismatch { from: &'static str, actual: SocketAddr, expected: SocketAddr },
    #[error("cannot set up the sockets")]
    Sockets(#[from] io::Error),
}

/// A handle to a running front. Dropping it leaves the front running; use [`FrontHandle::stop`] to
/// shut it down.
pub struct FrontHandle {
    address: SocketAddr,
    limits: Limits,
    stop: watch::Sender<bool>,
    owner: JoinHandle<ExitReason>,
}

/// The entry point for starting a front.
pub struct Front;

impl Front {
    /// Starts a front. When this returns, the front is accepting connections and control clients.
    pub async fn start(options: FrontOptions) -> Result<FrontHandle, Error> {
        let limits = Limits::raise(options.connections);
        let (slot_down_tx, slot_down_rx) = mpsc::channel(limits::SLOT_DOWN_REPORTS_MAX);
        let (slot_down_tx, slot_down_rx) =
            options.fail_over.then_some((slot_down_tx, slot_down_rx)).unzip();
        let relay = Relay::new(limits, slot_down_tx);
        let (halt, halted) = watch::channel(false);
        let (sockets, predecessor) = acquire(&options).await?;
        let table = slot_file::read(&options.dir)?.unwrap_or_default();
        let (listener, address) = public_listener(&sockets, &options, predecessor.is_some())?;
        let control = UnixListener::from_std(sockets.control.try_clone()?.into())?;
        let trackers = owner::publish_initial(&relay, &table);
        let accept_task = tokio::spawn(relay.clone().accept(listener, halted.clone()));
        if let Some(predecessor) = predecessor
            && let Err(error) = predecessor.confirm_serving().await
        {
            halt.send_replace(true);
            // Let the connections that this front has already accepted finish.
            let _ = timeout(options.drain, relay.drained()).await;
            return Err(error.into());
        }
        let (commands, command_rx) = mpsc::channel(COMMANDS_MAX);
        let control_task = tokio::spawn(server::serve(control, commands, halted));
        if let Some(notify) = &options.notify
            && let Err(error) = notify.ready(&sockets.public)
        {
            tracing::warn!(%error, "cannot notify the service manager");
        }
        log_startup(address, &limits, options.connections, &table);
        let (stop, stopping) = watch::channel(false);
        let owner = SlotOwner::new(FrontState {
            dir: options.dir,
            table,
            trackers,
            relay,
            sockets,
            listen: address,
            requested_connections: options.connections,
            slot_down_rx,
            drain: options.drain,
            tasks: [accept_task, control_task],
            halt,
        });
        let owner = tokio::spawn(owner.run(command_rx, stopping));
        Ok(FrontHandle { address, limits, stop, owner })
    }
}

impl FrontHandle {
    /// Returns the public address, with the port that was actually bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Waits for the front to exit. Unless it is stopped, that only happens after a handover.
    pub async fn wait(&mut self) -> ExitReason {
        match (&mut self.owner).await {
            Ok(reason) => reason,
            Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
            Err(_) => ExitReason::Stopped,
        }
    }

    /// Stops accepting, waits up to [`FrontOptions::drain`] for connections to close, and then
    /// resets the remaining ones.
    pub async fn stop(mut self) -> ExitReason {
        self.stop.send_replace(true);
        self.wait().await
    }
}

/// Runs a front until `stop` resolves or another front replaces it. This implements `ferroplane
/// front`. The caller handles signals.
pub async fn run(
    options: FrontOptions,
    stop: impl Future<Output = ()>,
) -> Result<ExitReason, Error> {
    let mut running = Front::start(options).await?;
    tokio::select! {
        ended = running.wait() => return Ok(ended),
        () = stop => {}
    }
    Ok(running.stop().await)
}

/// Acquires the lock, the control socket and the public socket, either by creating them or by
/// taking them from the running front.
async fn acquire(options: &FrontOptions) -> Result<(Sockets, Option<Predecessor>), Error> {
    let lock = match state_dir::lock(&options.dir) {
        Err(state_dir::Error::Locked { .. }) if options.take => {
            let (sockets, predecessor) = takeover::take(&options.dir).await?;
            return Ok((sockets, Some(predecessor)));
        }
        lock => lock?,
    };
    // Report an invalid slot file before binding anything.
    slot_file::read(&options.dir)?;
    let public = match &options.inherited {
        Some(passed) => passed.try_clone()?.into(),
        None => bind(options.listen)?,
    };
    let control = state_dir::bind_control(&options.dir)?.into();
    Ok((Sockets { public, control, lock }, None))
}

fn bind(address: SocketAddr) -> Result<OwnedFd, Error> {
    let try_bind = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(limits::BACKLOG)?.into_std()
    };
    try_bind().map(OwnedFd::from).map_err(|source| Error::Listen { address, source })
}

/// Converts the public socket into a Tokio listener. Fails if it is not bound to the configured
/// address.
fn public_listener(
    sockets: &Sockets,
    options: &FrontOptions,
    taken: bool,
) -> Result<(TcpListener, SocketAddr), Error> {
    let listener = std::net::TcpListener::from(sockets.public.try_clone()?);
    let (actual, expected) = (listener.local_addr()?, options.listen);
    if actual.ip() != expected.ip() || (expected.port() != 0 && actual.port() != expected.port()) {
        if let Some(notify) = options.notify.as_ref().filter(|_| !taken) {
            // The configured address has changed. Drop the stored socket, so that the next start
            // binds the new address.
            notify.forget_socket()?;
        }
        let from = if taken { "running front" } else { "service manager" };
        return Err(Error::AddressMismatch { from, actual, expected });
    }
    listener.set_nonblocking(true)?;
    prepare_listener(&listener)?;
    Ok((TcpListener::from_std(listener)?, actual))
}

fn log_startup(address: SocketAddr, limits: &Limits, wanted: u32, table: &SlotTable) {
    let live = table.active().map_or("none", |slot| slot.as_str());
    tracing::info!(%address, live, connections = limits.connections, "the front is serving");
    if limits.connections < wanted {
        tracing::warn!(
            connections = limits.connections,
            wanted,
            descriptors = limits.descriptors,
            "connection limit lowered: not enough file descriptors"
        );
    }
}

/// Reads the slot table of a state directory while its front is stopped.
pub fn read_slots(dir: &Path) -> Result<Option<SlotTable>, Error> {
    Ok(slot_file::read(dir)?)
}
