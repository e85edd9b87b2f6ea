//! Sockets and notices between this program and systemd: socket activation (`LISTEN_FDS`), the file
//! descriptor store, `READY=1`.
//!
//! With the public socket in the store it outlives the process: connections that come while a
//! crashed front is started again wait in its queue.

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

/// The name of the public socket among those that systemd passes.
pub const FD_NAME: &str = "front";
/// The first descriptor that systemd passes.
const FIRST: RawFd = 3;
/// Descriptors that are looked through.
const PASSED_MAX: usize = 64;

/// The public socket that systemd passed to this process, if it did.
///
/// The descriptor is duplicated: safe Rust cannot own one that is only a number.
pub fn inherited() -> io::Result<Option<TcpListener>> {
    let variable = |name| std::env::var(name).ok();
    let passed = Passed {
        pid: variable("LISTEN_PID"),
        count: variable("LISTEN_FDS"),
        names: variable("LISTEN_FDNAMES"),
    };
    let me = getpid();
    let Some(fd) = passed.public(me.as_raw_nonzero().get()) else { return Ok(None) };
    let pidfd = pidfd_open(me, PidfdFlags::empty())?;
    let socket = pidfd_getfd(&pidfd, fd, PidfdGetfdFlags::empty())?;
    Ok(Some(TcpListener::from(socket)))
}

/// systemd's variables.
struct Passed {
    pid: Option<String>,
    count: Option<String>,
    names: Option<String>,
}

impl Passed {
    /// The descriptor named [`FD_NAME`], or the only one: a socket unit names it after itself.
    fn public(&self, my_pid: i32) -> Option<RawFd> {
        let number = |text: &Option<String>| text.as_deref()?.parse::<i32>().ok();
        if number(&self.pid)? != my_pid {
            return None;
        }
        let count = usize::try_from(number(&self.count)?).ok()?.min(PASSED_MAX);
        let mut names = self.names.as_deref().unwrap_or_default().split(':').take(count);
        match names.position(|name| name == FD_NAME) {
            Some(at) => Some(FIRST + RawFd::try_from(at).ok()?),
            None => (count == 1).then_some(FIRST),
        }
    }
}

/// Where systemd hears of this service.
#[derive(Clone, Debug)]
pub struct Notify {
    socket: PathBuf,
}

impl Notify {
    /// `NOTIFY_SOCKET`, where the service manager set it.
    pub fn from_env() -> Option<Self> {
        Some(Self { socket: std::env::var_os("NOTIFY_SOCKET")?.into() })
    }

    pub fn new(socket: &Path) -> Self {
        Self { socket: socket.to_owned() }
    }

    /// Says that this process is the service and serves, and gives the public socket to the store.
    pub(crate) fn ready(&self, public: &OwnedFd) -> io::Result<()> {
        self.send(&format!("FDSTORE=1\nFDNAME={FD_NAME}\n"), Some(public))?;
        self.send(&format!("MAINPID={}\nREADY=1\n", getpid().as_raw_nonzero()), None)
    }

    /// Removes the public socket from the store.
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
        let mut beside = SendAncillaryBuffer::new(&mut space);
        if !fds.is_empty() && !beside.push(SendAncillaryMessage::ScmRights(&fds)) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let parts = [IoSlice::new(text.as_bytes())];
        sendmsg_addr(&socket, &address, &parts, &mut beside, SendFlags::NOSIGNAL)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_socket_is_found_by_name_or_alone() {
        let check = |pid: &str, count: &str, names: &str, expected: Option<RawFd>| {
            let passed = Passed {
                pid: Some(pid.into()),
                count: Some(count.into()),
                names: Some(names.into()),
            };
            assert_eq!(passed.public(7), expected, "{pid} {count} {names}");
        };
        check("7", "1", "ferroplane-front.socket", Some(3));
        check("7", "2", "other:front", Some(4));
        check("7", "2", "other:else", None);
        check("7", "1", "other:front", Some(3));
        check("8", "1", "front", None);
        check("7", "0", "", None);
        check("7", "x", "front", None);
        assert_eq!(Passed { pid: None, count: None, names: None }.public(7), None);
    }

    #[test]
    fn the_service_manager_gets_the_socket_and_the_word() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notify");
        let manager = std::os::unix::net::UnixDatagram::bind(&path).expect("bind");
        let public = TcpListener::bind("127.0.0.1:0").expect("bind");
        Notify::new(&path).ready(&public.into()).expect("send");
        let mut text = [0; 128];
        let n = manager.recv(&mut text).expect("the first notice");
        assert_eq!(&text[..n], b"FDSTORE=1\nFDNAME=front\n");
        let n = manager.recv(&mut text).expect("the second notice");
        assert!(text[..n].ends_with(b"READY=1\n"));
    }
}
