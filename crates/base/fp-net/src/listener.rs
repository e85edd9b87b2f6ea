//! A bound TCP port or Unix socket.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, UnixListener};

use crate::{Error, limits};

/// Options for binding a port. `SO_REUSEADDR` is always set, so that a restart does not have to
/// wait for old sockets to expire.
#[derive(Clone, Copy, Debug, Default)]
pub struct BindOptions {
    /// Sets `SO_REUSEPORT`, which lets other processes listen on the same port
    /// (`--permit-port-sharing`).
    pub share_port: bool,
    /// Lowers [`limits::CONNECTIONS_MAX`].
    pub connections_max: Option<usize>,
}

/// A listening socket. The kernel queues incoming connections until [`crate::serve`] accepts them.
pub struct Listener {
    socket: Socket,
    addr: SocketAddr,
    pub(crate) connections_max: Option<usize>,
}

enum Socket {
    Tcp(TcpListener),
    Unix { listener: UnixListener, path: PathBuf },
}

/// An accepted connection.
pub(crate) trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

impl Listener {
    /// Binds `addr`. Port 0 selects a free port, which [`Listener::addr`] returns. Must be called
    /// within a tokio runtime.
    pub fn bind(addr: SocketAddr, options: BindOptions) -> Result<Self, Error> {
        let to_error = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => Error::InUse { addr },
            io::ErrorKind::AddrNotAvailable => Error::NoAddress { addr },
            io::ErrorKind::PermissionDenied => Error::Permission { addr },
            _ => Error::Bind { addr, source },
        };
        let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let socket = socket.map_err(to_error)?;
        socket.set_reuseaddr(true).map_err(to_error)?;
        if options.share_port {
            socket.set_reuseport(true).map_err(to_error)?;
        }
        socket.bind(addr).map_err(to_error)?;
        let tcp = socket.listen(limits::BACKLOG).map_err(to_error)?;
        let addr = tcp.local_addr().map_err(to_error)?;
        Ok(Self { socket: Socket::Tcp(tcp), addr, connections_max: options.connections_max })
    }

    /// Binds a Unix socket. Removes a stale socket at `path`, but no other type of file. Must be
    /// called within a tokio runtime.
    pub fn bind_unix(path: &Path) -> Result<Self, Error> {
        use std::os::unix::fs::FileTypeExt;
        let to_error = |source| Error::BindUnix { path: path.to_owned(), source };
        let existing = std::fs::symlink_metadata(path);
        if existing.is_ok_and(|existing| existing.file_type().is_socket()) {
            std::fs::remove_file(path).map_err(to_error)?;
        }
        let listener = UnixListener::bind(path).map_err(to_error)?;
        let addr = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        Ok(Self {
            socket: Socket::Unix { listener, path: path.to_owned() },
            addr,
            connections_max: None,
        })
    }

    /// Returns the bound address with the actual port, or `0.0.0.0:0` for a Unix socket.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    pub(crate) async fn accept(&self) -> io::Result<(Box<dyn Io>, SocketAddr)> {
        match &self.socket {
            Socket::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                // Responses are small and written whole, so Nagle's algorithm would only stall on a
                // delayed ACK.
                stream.set_nodelay(true)?;
                Ok((Box::new(stream), peer))
            }
            Socket::Unix { listener, .. } => {
                let (stream, _) = listener.accept().await?;
                Ok((Box::new(stream), self.addr))
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Socket::Unix { path, .. } = &self.socket {
            // The file may have been removed already.
            let _ = std::fs::remove_file(path);
        }
    }
}
