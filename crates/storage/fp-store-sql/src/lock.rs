//! The lock file next to the database. Stores take a shared lock, and tools that need sole access
//! take an exclusive one.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use crate::file_identity::sibling_path;
use crate::peers;

/// A lock that is held while the database is open. The kernel releases it when the process exits
/// for any reason. The lock file is never removed, because that would race with the next holder.
pub(crate) struct FileLock {
    _file: File,
}

pub(crate) enum LockError {
    /// The lock is taken. `pids` lists the holders that could be identified.
    Held {
        pids: Vec<u32>,
    },
    Io(io::Error),
}

impl FileLock {
    /// Takes a shared lock, which allows other stores to open the database.
    pub(crate) fn shared(database: &Path) -> Result<Self, LockError> {
        Self::take(database, FlockOperation::NonBlockingLockShared)
    }

    /// Takes an exclusive lock.
    pub(crate) fn exclusive(database: &Path) -> Result<Self, LockError> {
        Self::take(database, FlockOperation::NonBlockingLockExclusive)
    }

    fn take(database: &Path, operation: FlockOperation) -> Result<Self, LockError> {
        let path = sibling_path(database, ".lock").map_err(LockError::Io)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut file = options.open(path).map_err(LockError::Io)?;
        match flock(&file, operation) {
            Ok(()) => {
                write_pid(&file).map_err(LockError::Io)?;
                Ok(Self { _file: file })
            }
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut pids = peers::pids(database);
                if pids.is_empty() {
                    pids.extend(read_pid(&mut file));
                }
                Err(LockError::Held { pids })
            }
            Err(errno) => Err(LockError::Io(errno.into())),
        }
    }
}

/// Overwrites the file in place, because a full disk could not allocate a new block.
fn write_pid(file: &File) -> io::Result<()> {
    let pid = format!("{}\n", std::process::id());
    file.write_all_at(pid.as_bytes(), 0)?;
    file.set_len(pid.len() as u64)
}

fn read_pid(file: &mut File) -> Option<u32> {
    const PID_BYTES_MAX: u64 = 16;
    let mut text = String::new();
    file.take(PID_BYTES_MAX).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}
