//! Which program a slot runs, when the file at its path may have been replaced since.
//!
//! A package manager puts the new version where the old one was. What runs is still the old one,
//! and it is what the new one is compared with, and what a way back starts.

use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::config::Program;
use crate::files;
use crate::layout::Layout;

const KEPT: &str = "program";

/// A file as it was: another content has another of these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileId {
    dev: u64,
    inode: u64,
    bytes: u64,
    changed_secs: i64,
    changed_nanos: i64,
}

impl FileId {
    pub fn of(path: &Path) -> io::Result<Self> {
        let found = std::fs::metadata(path)?;
        Ok(Self {
            dev: found.dev(),
            inode: found.ino(),
            bytes: found.size(),
            changed_secs: found.mtime(),
            changed_nanos: found.mtime_nsec(),
        })
    }
}

/// Where the program of a process is: at its path, or, when that has been replaced, where the
/// kernel keeps it while the process runs.
pub fn of_process(pid: u32, started: &FileId, path: &Path) -> PathBuf {
    match FileId::of(path) {
        Ok(there) if there == *started => path.to_owned(),
        _ => format!("/proc/{pid}/exe").into(),
    }
}

/// Links or copies a program into a folder, so that it survives an upgrade of its package.
pub fn keep(program: &Path, folder: &Path) -> Result<PathBuf, files::Error> {
    let (new, kept) = (folder.join("program.new"), folder.join(KEPT));
    let failed = |source| files::Error::Write { path: new.clone(), source };
    files::remove(&new)?;
    if std::fs::hard_link(program, &new).is_err() {
        std::fs::copy(program, &new).map_err(failed)?;
        std::fs::set_permissions(&new, PermissionsExt::from_mode(0o700)).map_err(failed)?;
        std::fs::File::open(&new).and_then(|copy| copy.sync_all()).map_err(failed)?;
    }
    std::fs::rename(&new, &kept).map_err(failed)?;
    // A rename between two links to one file leaves both.
    files::remove(&new)?;
    Ok(kept)
}

/// The program that the last roll ran. The file at its own path may be a newer one by now, which
/// no roll has checked.
pub fn last_rolled(layout: &Layout, configured: &Program) -> Program {
    let kept = Some(layout.folder().join(KEPT)).filter(|kept| kept.is_file());
    Program { binary: kept.unwrap_or_else(|| configured.binary.clone()), ..configured.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_was_replaced_is_found_at_its_process() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("x");
        std::fs::write(&path, "old").expect("write");
        let started = FileId::of(&path).expect("it is there");
        assert_eq!(of_process(7, &started, &path), path);
        let new = folder.path().join("new");
        std::fs::write(&new, "new").expect("write");
        std::fs::rename(&new, &path).expect("rename");
        assert_eq!(of_process(7, &started, &path), Path::new("/proc/7/exe"));
        std::fs::remove_file(&path).expect("remove");
        assert_eq!(of_process(7, &started, &path), Path::new("/proc/7/exe"));
    }
}
