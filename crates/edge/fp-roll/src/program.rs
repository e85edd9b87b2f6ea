//! Tracks the binary that a slot is running, even after the file at its path has been replaced.
//!
//! A package manager installs the new version over the old one while the old one is still running.
//! A roll needs the old binary to compare manifests and to roll back.

use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::config::Program;
use crate::files;
use crate::layout::Layout;

const SAVED_NAME: &str = "program";

/// File metadata that changes when the file is modified or replaced.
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
        let metadata = std::fs::metadata(path)?;
        Ok(Self {
            dev: metadata.dev(),
            inode: metadata.ino(),
            bytes: metadata.size(),
            changed_secs: metadata.mtime(),
            changed_nanos: metadata.mtime_nsec(),
        })
    }
}

/// Returns `path` if the file is unchanged since the process started, and `/proc/<pid>/exe`
/// otherwise.
pub fn running_binary(pid: u32, started: &FileId, path: &Path) -> PathBuf {
    match FileId::of(path) {
        Ok(current) if current == *started => path.to_owned(),
        _ => format!("/proc/{pid}/exe").into(),
    }
}

/// Links or copies a binary into `dir`, so that it survives a package upgrade.
pub fn save(program: &Path, dir: &Path) -> Result<PathBuf, files::Error> {
    let (new, saved) = (dir.join("program.new"), dir.join(SAVED_NAME));
    let failed = |source| files::Error::Write { path: new.clone(), source };
    files::remove(&new)?;
    if std::fs::hard_link(program, &new).is_err() {
        std::fs::copy(program, &new).map_err(failed)?;
        std::fs::set_permissions(&new, PermissionsExt::from_mode(0o700)).map_err(failed)?;
        std::fs::File::open(&new).and_then(|copy| copy.sync_all()).map_err(failed)?;
    }
    std::fs::rename(&new, &saved).map_err(failed)?;
    // `rename` does nothing if both paths are links to the same file.
    files::remove(&new)?;
    Ok(saved)
}

/// Returns `configured` with the binary that the last roll saved. The configured path may now hold
/// a newer binary that no roll has checked.
pub fn last_rolled(layout: &Layout, configured: &Program) -> Program {
    let saved = Some(layout.dir().join(SAVED_NAME)).filter(|saved| saved.is_file());
    Program { binary: saved.unwrap_or_else(|| configured.binary.clone()), ..configured.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_replaced_binary_through_proc() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("x");
        std::fs::write(&path, "old").expect("write");
        let started = FileId::of(&path).expect("the file exists");
        assert_eq!(running_binary(7, &started, &path), path);
        let new = dir.path().join("new");
        std::fs::write(&new, "new").expect("write");
        std::fs::rename(&new, &path).expect("rename");
        assert_eq!(running_binary(7, &started, &path), Path::new("/proc/7/exe"));
        std::fs::remove_file(&path).expect("remove");
        assert_eq!(running_binary(7, &started, &path), Path::new("/proc/7/exe"));
    }
}
