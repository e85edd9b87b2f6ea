//! Notifies peers after a commit. A notification is a one-byte datagram that prompts them to check
//! for new rows.

use std::ffi::{OsStr, OsString};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use crate::peers::dir::{PeersDir, socket_name};

/// Sends notifications to all peers.
pub(crate) struct Notifier {
    dir: Arc<PeersDir>,
    own_socket: Option<OsString>,
    peers: Vec<Peer>,
    /// The join counter at the time `peers` was last refreshed.
    n_joins: Option<u64>,
}

/// A peer to notify. Each has its own sending socket, so that a peer that stops reading cannot fill
/// the others' buffer.
struct Peer {
    name: OsString,
    socket: UnixDatagram,
}

impl Peer {
    fn new(name: OsString) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self { name, socket })
    }
}

impl Notifier {
    pub(crate) fn new(dir: Arc<PeersDir>, own_socket: Option<OsString>) -> Self {
        Self { dir, own_socket, peers: Vec::new(), n_joins: None }
    }

    /// Refreshes the list of peers if a process has joined since the last call.
    pub(crate) fn update(&mut self, n_joins: u64) {
        if self.n_joins == Some(n_joins) {
            return;
        }
        let names = self.dir.sockets().into_iter();
        let peers = names.filter(|name| Some(name) != self.own_socket.as_ref()).map(Peer::new);
        // Skip a peer if we are out of file descriptors. It still polls.
        self.peers = peers.filter_map(Result::ok).collect();
        self.n_joins = Some(n_joins);
    }

    pub(crate) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Returns whether this process can receive notifications.
    pub(crate) fn has_listener(&self) -> bool {
        self.own_socket.is_some()
    }

    pub(crate) fn notify(&mut self) {
        let dir = &self.dir;
        self.peers.retain(|Peer { name, socket }| {
            match socket.send_to(&[0], dir.address(name)) {
                Ok(_) => true,
                // Only drop dead peers. A peer with a full buffer already has notifications
                // pending.
                Err(e) => {
                    !matches!(e.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
                }
            }
        });
    }

    /// Removes the peers that have exited.
    pub(crate) fn remove_dead_peers(&mut self) {
        let dir = &self.dir;
        self.peers.retain(|peer| dir.is_alive(&peer.name));
    }
}

/// Receives notifications. Dropping it removes the socket file.
pub(crate) struct Listener {
    dir: Arc<PeersDir>,
    name: OsString,
    socket: UnixDatagram,
}

impl Listener {
    pub(crate) fn bind(dir: Arc<PeersDir>) -> io::Result<Self> {
        let name = socket_name(RandomState::new().hash_one(0));
        let socket = UnixDatagram::bind(dir.address(&name))?;
        Ok(Self { dir, name, socket })
    }

    pub(crate) fn name(&self) -> &OsStr {
        &self.name
    }

    /// Waits for a notification. Returns `false` once the listener has stopped.
    pub(crate) fn recv(&self) -> bool {
        loop {
            match self.socket.recv(&mut [0; 1]) {
                Ok(n) => return n > 0,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => {
                    tracing::error!(error = %e, "cannot receive notifications from other processes");
                    return false;
                }
            }
        }
    }

    pub(crate) fn stop(&self) {
        if let Err(e) = self.socket.shutdown(Shutdown::Both) {
            tracing::error!(error = %e, "cannot shut down the notification socket");
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = std::fs::remove_file(self.dir.path_of(&self.name));
    }
}
