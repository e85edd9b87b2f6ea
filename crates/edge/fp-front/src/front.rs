//! A front from its start to its end.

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
use crate::owner::{self, Ended, Owner, Parts};
use crate::relay::{Relay, prepare_listener};
use crate::slots::SlotTable;
use crate::systemd::Notify;
use crate::takeover::{self, Predecessor, Sockets};
use crate::{folder, slot_file};

/// Commands that wait while one is being done.
const COMMANDS_MAX: usize = limits::CONTROLLERS_MAX;

/// How a front is run.
#[derive(Debug)]
pub struct FrontOptions {
    /// The public address; port 0 takes a free one.
    pub listen: SocketAddr,
    /// The folder of the slot file, the lock and the control socket; a missing one is made.
    pub folder: PathBuf,
    /// Connections at once, where file descriptors suffice ([`limits::CONNECTIONS_WANTED`]).
    pub connections: u32,
    /// How long connections may go on after the front has stopped or was replaced.
    pub drain: Duration,
    /// Replaces the front that runs in the folder, if one does.
    pub take: bool,
    /// Makes the standby live when the live slot refuses a connection.
    pub fail_over: bool,
    /// The public socket, where the service manager passed one ([`crate::systemd::inherited`]).
    pub inherited: Option<std::net::TcpListener>,
    /// Who is told that the front serves.
    pub notify: Option<Notify>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Folder(#[from] folder::Error),
    #[error(transparent)]
    SlotFile(#[from] slot_file::Error),
    #[error(transparent)]
    Takeover(#[from] takeover::Error),
    #[error("listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("the public socket of the {from} is on {is}, not on {asked}")]
    OtherAddress { from: &'static str, is: SocketAddr, asked: SocketAddr },
    #[error("use the sockets")]
    Sockets(#[from] io::Error),
}

/// A front that serves. Dropping it leaves it to the runtime; [`Running::stop`] ends it.
pub struct Running {
    address: SocketAddr,
    limits: Limits,
    stop: watch::Sender<bool>,
    owner: JoinHandle<Ended>,
}

/// A front.
pub struct Front;

impl Front {
    /// Starts a front; when this returns it accepts connections and controllers.
    pub async fn start(options: FrontOptions) -> Result<Running, Error> {
        let limits = Limits::raise(options.connections);
        let (alarm, alarms) = mpsc::channel(limits::ALARMS_MAX);
        let (alarm, alarms) = options.fail_over.then_some((alarm, alarms)).unzip();
        let relay = Relay::new(limits, alarm);
        let (halt, halted) = watch::channel(false);
        let (sockets, predecessor) = acquire(&options).await?;
        let table = slot_file::read(&options.folder)?.unwrap_or_default();
        let (listener, address) = public(&sockets, &options, predecessor.is_some())?;
        let control = UnixListener::from_std(sockets.control.try_clone()?.into())?;
        let gauges = owner::publish_first(&relay, &table);
        let accepting = tokio::spawn(relay.clone().accept(listener, halted.clone()));
        if let Some(predecessor) = predecessor
            && let Err(error) = predecessor.serving().await
        {
            halt.send_replace(true);
            // What came to this front meanwhile is not cut off.
            let _ = timeout(options.drain, relay.drained()).await;
            return Err(error.into());
        }
        let (commands, asked) = mpsc::channel(COMMANDS_MAX);
        let answering = tokio::spawn(server::serve(control, commands, halted));
        if let Some(notify) = &options.notify
            && let Err(error) = notify.ready(&sockets.public)
        {
            tracing::warn!(%error, "tell the service manager");
        }
        report(address, &limits, options.connections, &table);
        let (stop, stopping) = watch::channel(false);
        let owner = Owner::new(Parts {
            folder: options.folder,
            table,
            gauges,
            relay,
            sockets,
            listen: address,
            connections_wanted: options.connections,
            alarms,
            drain: options.drain,
            tasks: [accepting, answering],
            halt,
        });
        let owner = tokio::spawn(owner.run(asked, stopping));
        Ok(Running { address, limits, stop, owner })
    }
}

impl Running {
    /// The public address, with its real port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Waits until the front has ended, which it does by itself only after a hand-over.
    pub async fn ended(&mut self) -> Ended {
        match (&mut self.owner).await {
            Ok(ended) => ended,
            Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
            Err(_) => Ended::Stopped,
        }
    }

    /// Stops accepting, lets connections go on for the time of [`FrontOptions::drain`], resets
    /// what is left.
    pub async fn stop(mut self) -> Ended {
        self.stop.send_replace(true);
        self.ended().await
    }
}

/// Runs a front until `stop` is ready or another front has replaced it: what `ferroplane front`
/// does. Signals are the caller's.
pub async fn run(options: FrontOptions, stop: impl Future<Output = ()>) -> Result<Ended, Error> {
    let mut running = Front::start(options).await?;
    tokio::select! {
        ended = running.ended() => return Ok(ended),
        () = stop => {}
    }
    Ok(running.stop().await)
}

/// The lock, the control socket and the public socket: new ones, or those of the front that runs.
async fn acquire(options: &FrontOptions) -> Result<(Sockets, Option<Predecessor>), Error> {
    let lock = match folder::lock(&options.folder) {
        Err(folder::Error::Locked { .. }) if options.take => {
            let (sockets, predecessor) = takeover::take(&options.folder).await?;
            return Ok((sockets, Some(predecessor)));
        }
        lock => lock?,
    };
    // A file that cannot be used is told before anything is bound.
    slot_file::read(&options.folder)?;
    let public = match &options.inherited {
        Some(passed) => passed.try_clone()?.into(),
        None => bind(options.listen)?,
    };
    let control = folder::bind_control(&options.folder)?.into();
    Ok((Sockets { public, control, lock }, None))
}

fn bind(address: SocketAddr) -> Result<OwnedFd, Error> {
    let bound = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(limits::BACKLOG)?.into_std()
    };
    bound().map(OwnedFd::from).map_err(|source| Error::Listen { address, source })
}

/// The public socket for the runtime, if it is the one that was asked for.
fn public(
    sockets: &Sockets,
    options: &FrontOptions,
    taken: bool,
) -> Result<(TcpListener, SocketAddr), Error> {
    let listener = std::net::TcpListener::from(sockets.public.try_clone()?);
    let (is, asked) = (listener.local_addr()?, options.listen);
    if is.ip() != asked.ip() || (asked.port() != 0 && is.port() != asked.port()) {
        if let Some(notify) = options.notify.as_ref().filter(|_| !taken) {
            // The address has been changed. The next start binds it.
            notify.forget_socket()?;
        }
        let from = if taken { "front that runs" } else { "service manager" };
        return Err(Error::OtherAddress { from, is, asked });
    }
    listener.set_nonblocking(true)?;
    prepare_listener(&listener)?;
    Ok((TcpListener::from_std(listener)?, is))
}

fn report(address: SocketAddr, limits: &Limits, wanted: u32, table: &SlotTable) {
    let live = table.active().map_or("none", |slot| slot.as_str());
    tracing::info!(%address, live, connections = limits.connections, "the front serves");
    if limits.connections < wanted {
        tracing::warn!(
            connections = limits.connections,
            wanted,
            descriptors = limits.descriptors,
            "too few file descriptors for the connections that are wanted"
        );
    }
}

/// The slot table of a folder whose front does not run.
pub fn read_slots(folder: &Path) -> Result<Option<SlotTable>, Error> {
    Ok(slot_file::read(folder)?)
}
