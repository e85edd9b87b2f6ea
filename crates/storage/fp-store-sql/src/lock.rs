//! The lock file beside the database: stores share it, a tool that needs the file alone has it
//! alone.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use crate::peers;
use crate::place::beside;

/// Held for as long as the file is open. The kernel lets go of it when the process ends, however
/// it ends; the lock file itself stays, because removing it would race with the next holder.
pub(crate) struct FileLock {
    _file: File,
}

pub(crate) enum LockError {
    /// Process ids of the holders, as far as they could be read.
    Held {
        pids: Vec<u32>,
    },
    Io(io::Error),
}

impl FileLock {
    /// For a store: others may be open beside it.
    pub(crate) fn shared(database: &Path) -> Result<Self, LockError> {
        Self::take(database, FlockOperation::NonBlockingLockShared)
    }

    /// For a tool that nobody may disturb.
    pub(crate) fn alone(database: &Path) -> Result<Self, LockError> {
        Self::take(database, FlockOperation::NonBlockingLockExclusive)
    }

    fn take(database: &Path, operation: FlockOperation) -> Result<Self, LockError> {
        let path = beside(database, ".lock").map_err(LockError::Io)?;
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

/// In place: a full disk has no new block for it.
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
