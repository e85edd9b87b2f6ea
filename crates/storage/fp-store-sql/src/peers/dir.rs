//! The directory `<file>.peers` and the sockets in it.

use std::ffi::{OsStr, OsString};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use crate::file_identity;

const SUFFIX: &str = ".sock";
/// The maximum length of a Unix socket path.
const ADDRESS_BYTES_MAX: usize = 107;

pub(crate) struct PeersDir {
    path: PathBuf,
    /// The open directory. Sockets are addressed through its file descriptor if their path is too
    /// long.
    file: File,
}

impl PeersDir {
    pub(crate) fn open(database: &Path) -> io::Result<Self> {
        let path = path(database)?;
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => {}
        }
        let file = File::open(&path)?;
        Ok(Self { path, file })
    }

    /// Opens a file in the directory, creating it if necessary.
    pub(crate) fn file(&self, name: &str) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        options.open(self.path.join(name))
    }

    pub(crate) fn path_of(&self, name: &OsStr) -> PathBuf {
        self.path.join(name)
    }

    /// Returns the path to use for binding or connecting to a socket.
    pub(crate) fn address(&self, name: &OsStr) -> PathBuf {
        let path = self.path_of(name);
        if path.as_os_str().as_bytes().len() <= ADDRESS_BYTES_MAX {
            return path;
        }
        Path::new("/proc/self/fd").join(self.file.as_raw_fd().to_string()).join(name)
    }

    /// Lists the sockets in the directory.
    pub(crate) fn sockets(&self) -> Vec<OsString> {
        let entries = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name());
        names.filter(|name| name.as_bytes().ends_with(SUFFIX.as_bytes())).collect()
    }

    /// Returns whether a process is listening on the socket.
    pub(crate) fn is_alive(&self, name: &OsStr) -> bool {
        let connect = |socket: UnixDatagram| socket.connect(self.address(name));
        match UnixDatagram::unbound().and_then(connect) {
            Ok(()) => true,
            // Other errors do not prove that the peer is dead.
            Err(e) => {
                !matches!(e.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
            }
        }
    }

    /// Removes the sockets of processes that were killed.
    pub(crate) fn remove_dead_sockets(&self) {
        for name in self.sockets().into_iter().filter(|name| !self.is_alive(name)) {
            // If this fails, the next process to join tries again.
            let _ = std::fs::remove_file(self.path_of(&name));
        }
    }
}

fn path(database: &Path) -> io::Result<PathBuf> {
    file_identity::sibling_path(database, ".peers")
}

/// Returns a socket name for this process.
pub(crate) fn socket_name(random: u64) -> OsString {
    format!("{}-{random:016x}{SUFFIX}", std::process::id()).into()
}

/// Returns the ids of the processes that have the database open, taken from their socket names.
pub(crate) fn pids(database: &Path) -> Vec<u32> {
    let dir = path(database).and_then(|path| {
        let file = File::open(&path)?;
        Ok(PeersDir { path, file })
    });
    let Ok(dir) = dir else { return Vec::new() };
    let alive = dir.sockets().into_iter().filter(|name| dir.is_alive(name));
    let mut pids: Vec<u32> =
        alive.filter_map(|name| name.to_str()?.split('-').next()?.parse().ok()).collect();
    pids.sort_unstable();
    pids.dedup();
    pids
}
