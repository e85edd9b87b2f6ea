//! The folder `<file>.peers`, and the sockets in it.

use std::ffi::{OsStr, OsString};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use crate::place;

const SUFFIX: &str = ".sock";
/// The longest name of a socket, in bytes.
const ADDRESS_BYTES_MAX: usize = 107;

pub(crate) struct Folder {
    path: PathBuf,
    /// Keeps the number by which a socket in a folder with a long name is reached.
    file: File,
}

impl Folder {
    pub(crate) fn open(database: &Path) -> io::Result<Self> {
        let path = path(database)?;
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => {}
        }
        let file = File::open(&path)?;
        Ok(Self { path, file })
    }

    /// A file of the folder, made when it is not there.
    pub(crate) fn file(&self, name: &str) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        options.open(self.path.join(name))
    }

    pub(crate) fn path_of(&self, name: &OsStr) -> PathBuf {
        self.path.join(name)
    }

    /// The name by which a socket is bound and reached.
    pub(crate) fn address(&self, name: &OsStr) -> PathBuf {
        let path = self.path_of(name);
        if path.as_os_str().as_bytes().len() <= ADDRESS_BYTES_MAX {
            return path;
        }
        Path::new("/proc/self/fd").join(self.file.as_raw_fd().to_string()).join(name)
    }

    /// The names of the sockets that are there.
    pub(crate) fn sockets(&self) -> Vec<OsString> {
        let entries = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name());
        names.filter(|name| name.as_bytes().ends_with(SUFFIX.as_bytes())).collect()
    }

    /// Whether somebody listens to a socket.
    pub(crate) fn is_alive(&self, name: &OsStr) -> bool {
        let connect = |socket: UnixDatagram| socket.connect(self.address(name));
        match UnixDatagram::unbound().and_then(connect) {
            Ok(()) => true,
            // Anything else says nothing about the one at the other end.
            Err(e) => {
                !matches!(e.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
            }
        }
    }

    /// Removes the sockets of processes that were killed.
    pub(crate) fn remove_dead_sockets(&self) {
        for name in self.sockets().into_iter().filter(|name| !self.is_alive(name)) {
            // One that stays is tried again by the next who joins.
            let _ = std::fs::remove_file(self.path_of(&name));
        }
    }
}

fn path(database: &Path) -> io::Result<PathBuf> {
    place::beside(database, ".peers")
}

/// A name for a socket of this process.
pub(crate) fn socket_name(random: u64) -> OsString {
    format!("{}-{random:016x}{SUFFIX}", std::process::id()).into()
}

/// The processes that have the database open, as their sockets say.
pub(crate) fn pids(database: &Path) -> Vec<u32> {
    let folder = path(database).and_then(|path| {
        let file = File::open(&path)?;
        Ok(Folder { path, file })
    });
    let Ok(folder) = folder else { return Vec::new() };
    let alive = folder.sockets().into_iter().filter(|name| folder.is_alive(name));
    let mut pids: Vec<u32> =
        alive.filter_map(|name| name.to_str()?.split('-').next()?.parse().ok()).collect();
    pids.sort_unstable();
    pids.dedup();
    pids
}
