//! File locks that prevent rolls and supervisor repairs from running concurrently. Each lock is
//! held until its file is closed.

use std::fs::{File, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::layout::Layout;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("another {what} is running in {dir}", dir = dir.display())]
    Busy { what: &'static str, dir: PathBuf },
    #[error("cannot lock {path}", path = path.display())]
    Lock { path: PathBuf, source: std::io::Error },
    #[error(
        "the front runs as a different user and would be unable to read this command's files: \
         run the command as user {uid}, with `runuser -u` or `sudo -u`"
    )]
    OtherUser { uid: u32 },
}

/// Acquires the roll lock. Fails if another roll is running, and waits if the supervisor is
/// repairing a slot.
pub fn for_roll(layout: &Layout) -> Result<File, Error> {
    check_user(layout)?;
    let [roll, _repair] = for_repair(layout)?;
    Ok(roll)
}

/// Acquires the roll and repair locks. Fails if a roll is running.
pub(crate) fn for_repair(layout: &Layout) -> Result<[File; 2], Error> {
    let path = layout.repair_lock();
    let repair = open(&path)?;
    repair.lock().map_err(|source| Error::Lock { path, source })?;
    Ok([try_lock(layout, layout.lock(), "roll")?, repair])
}

/// Acquires the supervisor lock. Fails if another supervisor is running.
pub(crate) fn for_supervisor(layout: &Layout) -> Result<File, Error> {
    check_user(layout)?;
    let lock = try_lock(layout, layout.supervisor_lock(), "supervisor")?;
    // The pid is only informational, so ignore errors such as a full disk.
    let _ = std::fs::write(layout.supervisor_lock(), format!("{}\n", std::process::id()));
    Ok(lock)
}

fn check_user(layout: &Layout) -> Result<(), Error> {
    match std::fs::metadata(fp_front::socket_path(layout.dir())).map(|socket| socket.uid()) {
        Ok(uid) if uid != rustix::process::geteuid().as_raw() => Err(Error::OtherUser { uid }),
        _ => Ok(()),
    }
}

fn try_lock(layout: &Layout, path: PathBuf, what: &'static str) -> Result<File, Error> {
    let file = open(&path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Busy { what, dir: layout.dir().into() }),
        Err(TryLockError::Error(source)) => Err(Error::Lock { path, source }),
    }
}

fn open(path: &Path) -> Result<File, Error> {
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
    file.map_err(|source| Error::Lock { path: path.to_owned(), source })
}
