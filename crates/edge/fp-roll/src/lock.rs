//! The locks that keep rolls and the supervisor's repairs apart. Each lasts until its file is closed.

use std::fs::{File, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::layout::Layout;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("another {what} runs in {folder}", folder = folder.display())]
    Busy { what: &'static str, folder: PathBuf },
    #[error("lock {path}", path = path.display())]
    Lock { path: PathBuf, source: std::io::Error },
    #[error(
        "the front runs as another user, who could not read the files of this command: run it as user {uid}, with `runuser -u` or `sudo -u`"
    )]
    OtherUser { uid: u32 },
}

/// Fails if another roll runs. Waits if the supervisor is repairing a slot.
pub fn for_roll(layout: &Layout) -> Result<File, Error> {
    check_user(layout)?;
    let [roll, _repair] = for_repair(layout)?;
    Ok(roll)
}

/// Fails if a roll runs.
pub(crate) fn for_repair(layout: &Layout) -> Result<[File; 2], Error> {
    let path = layout.repair_lock();
    let repair = open(&path)?;
    repair.lock().map_err(|source| Error::Lock { path, source })?;
    Ok([try_lock(layout, layout.lock(), "roll")?, repair])
}

/// Fails if another supervisor runs.
pub(crate) fn for_supervisor(layout: &Layout) -> Result<File, Error> {
    check_user(layout)?;
    let lock = try_lock(layout, layout.supervisor_lock(), "supervisor")?;
    // The pid is only for people, so a full disk does not matter.
    let _ = std::fs::write(layout.supervisor_lock(), format!("{}\n", std::process::id()));
    Ok(lock)
}

fn check_user(layout: &Layout) -> Result<(), Error> {
    match std::fs::metadata(fp_front::socket_path(layout.folder())).map(|socket| socket.uid()) {
        Ok(uid) if uid != rustix::process::geteuid().as_raw() => Err(Error::OtherUser { uid }),
        _ => Ok(()),
    }
}

fn try_lock(layout: &Layout, path: PathBuf, what: &'static str) -> Result<File, Error> {
    let file = open(&path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Busy { what, folder: layout.folder().into() }),
        Err(TryLockError::Error(source)) => Err(Error::Lock { path, source }),
    }
}

fn open(path: &Path) -> Result<File, Error> {
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
    file.map_err(|source| Error::Lock { path: path.to_owned(), source })
}
