//! Locks the state directory and binds the control socket in it.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, chmod, flock};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, listen};

use crate::limits;

const LOCK: &str = "front.lock";
const SOCKET: &str = "front.sock";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{dir} is in use by another front; pass --take to replace it", dir = dir.display())]
    Locked { dir: PathBuf },
    #[error("cannot lock {path}", path = path.display())]
    Lock { path: PathBuf, source: io::Error },
    #[error("{path} exists but is not a socket", path = path.display())]
    NotASocket { path: PathBuf },
    #[error("another front is listening at {path} without holding the lock", path = path.display())]
    SocketInUse { path: PathBuf },
    #[error("cannot listen on {path}", path = path.display())]
    Listen { path: PathBuf, source: io::Error },
}

/// Returns the path of the control socket in a state directory.
pub fn socket_path(dir: &Path) -> PathBuf {
    dir.join(SOCKET)
}

/// Locks the state directory, creating it if necessary. The lock is held until every copy of the
/// descriptor is closed. A takeover passes the descriptor to the new front, so no other process can
/// acquire the lock in between.
pub fn lock(dir: &Path) -> Result<OwnedFd, Error> {
    let path = dir.join(LOCK);
    let failed = |source| Error::Lock { path: path.clone(), source };
    std::fs::create_dir_all(dir).map_err(failed)?;
    let mut options = File::options();
    let file = options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(failed)?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file.into()),
        Err(e) if e == rustix::io::Errno::WOULDBLOCK => Err(Error::Locked { dir: dir.to_owned() }),
        Err(e) => Err(failed(e.into())),
    }
}

/// Binds the control socket with mode 0600, replacing a stale socket left by a dead front. Fails if
/// the path is a socket in use or is not a socket.
pub fn bind_control(dir: &Path) -> Result<UnixListener, Error> {
    let path = socket_path(dir);
    let failed = |source| Error::Listen { path: path.clone(), source };
    match std::fs::symlink_metadata(&path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(failed(e)),
        Ok(existing) if !existing.file_type().is_socket() => {
            return Err(Error::NotASocket { path });
        }
        Ok(_) if UnixStream::connect(&path).is_ok() => return Err(Error::SocketInUse { path }),
        Ok(_) => std::fs::remove_file(&path).map_err(failed)?,
    }
    let try_bind = || -> Result<OwnedFd, rustix::io::Errno> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let family = AddressFamily::UNIX;
        let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
        bind(&socket, &SocketAddrUnix::new(&path)?)?;
        // Set the mode before `listen`, while clients cannot connect yet.
        chmod(&path, Mode::RUSR | Mode::WUSR)?;
        listen(&socket, limits::CONTROL_BACKLOG)?;
        Ok(socket)
    };
    try_bind().map(UnixListener::from).map_err(|e| failed(e.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn lock_is_held_until_last_descriptor_closes() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = lock(dir.path()).expect("the lock is free");
        assert!(matches!(lock(dir.path()), Err(Error::Locked { .. })));
        let copy = first.try_clone().expect("a copy");
        drop(first);
        assert!(matches!(lock(dir.path()), Err(Error::Locked { .. })));
        drop(copy);
        lock(dir.path()).expect("the lock was released");
    }

    #[test]
    fn replaces_only_stale_sockets() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = socket_path(dir.path());
        let first = bind_control(dir.path()).expect("the path is unused");
        let mode = std::fs::metadata(&path).expect("a socket").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(matches!(bind_control(dir.path()), Err(Error::SocketInUse { .. })));
        drop(first);
        drop(bind_control(dir.path()).expect("a stale socket is replaced"));
        std::fs::remove_file(&path).expect("remove");
        std::fs::write(&path, "mine").expect("write");
        assert!(matches!(bind_control(dir.path()), Err(Error::NotASocket { .. })));
    }
}
