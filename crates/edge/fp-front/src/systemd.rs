//! systemd integration: socket activation (`LISTEN_FDS`), the file descriptor store and `READY=1`.
//!
//! The file descriptor store keeps the public socket open if the front crashes. New connections
//! wait in its accept queue until the front has restarted.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};

use rustix::cmsg_space;
use rustix::net::{
    AddressFamily, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix,
    SocketFlags, SocketType, sendmsg_addr, socket_with,
};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

/// The name of the public socket in `LISTEN_FDNAMES`.
pub const FD_NAME: &str = "front";
/// The first descriptor that systemd passes.
const LISTEN_FDS_START: RawFd = 3;
/// The maximum number of passed descriptors to examine.
const LISTEN_FDS_MAX: usize = 64;

/// Returns the public socket if systemd passed one to this process.
///
/// The descriptor is duplicated, because safe Rust cannot take ownership of a raw descriptor.
pub fn inherited() -> io::Result<Option<TcpListener>> {
    let variable = |name| std::env::var(name).ok();
    let env = ListenEnv {
        pid: variable("LISTEN_PID"),
        count: variable("LISTEN_FDS"),
        names: variable("LISTEN_FDNAMES"),
    };
    let own_pid = getpid();
    let Some(fd) = env.public_fd(own_pid.as_raw_nonzero().get()) else { return Ok(None) };
    let pidfd = pidfd_open(own_pid, PidfdFlags::empty())?;
    let socket = pidfd_getfd(&pidfd, fd, PidfdGetfdFlags::empty())?;
    Ok(Some(TcpListener::from(socket)))
}

/// The `LISTEN_*` environment variables.
struct ListenEnv {
    pid: Option<String>,
    count: Option<String>,
    names: Option<String>,
}

impl ListenEnv {
    /// Returns the descriptor named [`FD_NAME`]. A single descriptor is accepted under any name,
    /// because a socket unit names it after the unit.
    fn public_fd(&self, my_pid: i32) -> Option<RawFd> {
        let number = |text: &Option<String>| text.as_deref()?.parse::<i32>().ok();
        if number(&self.pid)? != my_pid {
            return None;
        }
        let count = usize::try_from(number(&self.count)?).ok()?.min(LISTEN_FDS_MAX);
        let mut names = self.names.as_deref().unwrap_or_default().split(':').take(count);
        match names.position(|name| name == FD_NAME) {
            Some(index) => Some(LISTEN_FDS_START + RawFd::try_from(index).ok()?),
            None => (count == 1).then_some(LISTEN_FDS_START),
        }
    }
}

/// A sender for systemd's notification socket.
#[derive(Clone, Debug)]
pub struct Notify {
    socket: PathBuf,
}

impl Notify {
    /// Reads `NOTIFY_SOCKET`. Returns `None` if it is not set.
    pub fn from_env() -> Option<Self> {
        Some(Self { socket: std::env::var_os("NOTIFY_SOCKET")?.into() })
    }

    pub fn new(socket: &Path) -> Self {
        Self { socket: socket.to_owned() }
    }

    /// Adds the public socket to the file descriptor store, and reports that this process is the
    /// main process and is ready.
    pub(crate) fn ready(&self, public: &OwnedFd) -> io::Result<()> {
        self.send(&format!("FDSTORE=1\nFDNAME={FD_NAME}\n"), Some(public))?;
        self.send(&format!("MAINPID={}\nREADY=1\n", getpid().as_raw_nonzero()), None)
    }

    /// Removes the public socket from the file descriptor store.
    pub(crate) fn forget_socket(&self) -> io::Result<()> {
        self.send(&format!("FDSTOREREMOVE=1\nFDNAME={FD_NAME}\n"), None)
    }

    fn send(&self, text: &str, fd: Option<&OwnedFd>) -> io::Result<()> {
        let bytes = self.socket.as_os_str().as_encoded_bytes();
        let address = match bytes.strip_prefix(b"@") {
            Some(name) => SocketAddrUnix::new_abstract_name(name)?,
            None => SocketAddrUnix::new(&self.socket)?,
        };
        let socket =
            socket_with(AddressFamily::UNIX, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
        let fds: Vec<_> = fd.iter().map(|fd| fd.as_fd()).collect();
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !fds.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(&fds)) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let parts = [IoSlice::new(text.as_bytes())];
        sendmsg_addr(&socket, &address, &parts, &mut ancillary, SendFlags::NOSIGNAL)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_named_or_only_descriptor() {
        let check = |pid: &str, count: &str, names: &str, expected: Option<RawFd>| {
            let env = ListenEnv {
                pid: Some(pid.into()),
                count: Some(count.into()),
                names: Some(names.into()),
            };
            assert_eq!(env.public_fd(7), expected, "{pid} {count} {names}");
        };
        check("7", "1", "ferroplane-front.socket", Some(3));
        check("7", "2", "other:front", Some(4));
        check("7", "2", "other:else", None);
        check("7", "1", "other:front", Some(3));
        check("8", "1", "front", None);
        check("7", "0", "", None);
        check("7", "x", "front", None);
        assert_eq!(ListenEnv { pid: None, count: None, names: None }.public_fd(7), None);
    }

    #[test]
    fn sends_socket_and_readiness() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let manager = std::os::unix::net::UnixDatagram::bind(&path).expect("bind");
        let public = TcpListener::bind("127.0.0.1:0").expect("bind");
        Notify::new(&path).ready(&public.into()).expect("send");
        let mut text = [0; 128];
        let n = manager.recv(&mut text).expect("the first notification");
        assert_eq!(&text[..n], b"FDSTORE=1\nFDNAME=front\n");
        let n = manager.recv(&mut text).expect("the second notification");
        assert!(text[..n].ends_with(b"READY=1\n"));
    }
}
