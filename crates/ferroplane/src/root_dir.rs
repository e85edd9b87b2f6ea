//! Creates and locks the root directory, and rejects one that belongs to another program.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

/// The embedded store's file in the root directory.
pub const STORE_FILE: &str = "ferroplane.db";
const LOCK_FILE: &str = "ferroplane.lock";
/// A marker created the first time the server becomes ready with the embedded store. A missing
/// database is only an error if this file exists.
const USED_FILE: &str = "ferroplane.db.used";

/// A problem with the root directory. Every message suggests a fix.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use root directory {path} ({})", advice(source))]
    Directory { path: PathBuf, source: std::io::Error },
    #[error(
        "root directory {path} is in use by process {pid}; stop it, or use another \
         --root-directory"
    )]
    InUse { path: PathBuf, pid: String },
    #[error(
        "root directory {path} contains the data of a Go kcp (etcd-server/) but no Ferroplane \
         database; to keep that data, copy it with `ferroplane store migrate`, as \
         migration.md in the guide shows; to start from scratch, use another --root-directory"
    )]
    GoKcp { path: PathBuf },
    #[error(
        "root directory {path} has been used before, but its database {STORE_FILE} is missing; \
         put it back, or restore a backup with `ferroplane store restore`; to start with an \
         empty store, remove {path}/{USED_FILE}"
    )]
    StoreMissing { path: PathBuf },
    #[error("cannot write {path} ({})", advice(source))]
    Write { path: PathBuf, source: std::io::Error },
}

/// Suggests a fix for a directory or file that cannot be written.
fn advice(error: &std::io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "free some space, or choose another directory with --root-directory"
        }
        ErrorKind::FileTooLarge => "raise the file size limit (ulimit -f)",
        ErrorKind::PermissionDenied => {
            "make it writable for this user, or choose another directory with --root-directory"
        }
        ErrorKind::ReadOnlyFilesystem => {
            "mount a writable volume there, or choose another directory with --root-directory"
        }
        _ => "choose a writable directory with --root-directory",
    }
}

/// A root directory locked by this process. Dropping it releases the lock.
pub struct RootDir {
    path: PathBuf,
    _lock: File,
}

impl RootDir {
    /// Creates the directory with mode 0700 if necessary, and locks it.
    pub fn open(path: &Path, store_in_root: bool) -> Result<Self, Error> {
        let fail = |source| Error::Directory { path: path.to_owned(), source };
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(fail)?;
        let path = path.canonicalize().map_err(fail)?;
        if store_in_root && path.join("etcd-server").exists() && !path.join(STORE_FILE).exists() {
            return Err(Error::GoKcp { path });
        }
        // SQLite treats an empty file as a new database.
        let is_missing = || path.join(STORE_FILE).metadata().map_or(true, |found| found.len() == 0);
        if store_in_root && path.join(USED_FILE).exists() && is_missing() {
            return Err(Error::StoreMissing { path });
        }
        let lock = lock(&path)?;
        Ok(Self { path, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Records that the embedded store may now contain user data.
    pub fn mark_used(&self) -> Result<(), Error> {
        let path = self.path.join(USED_FILE);
        if path.exists() {
            return Ok(());
        }
        let content = format!(
            "This server's objects are stored in {STORE_FILE}. While this file exists, the \
             server refuses to start without that database.\n"
        );
        write_atomically(&path, content.as_bytes(), 0o600)
    }

    pub fn store_file(&self) -> PathBuf {
        self.path.join(STORE_FILE)
    }
}

fn lock(root: &Path) -> Result<File, Error> {
    let path = root.join(LOCK_FILE);
    let fail = |source| Error::Directory { path: root.to_owned(), source };
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(fail)?;
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        let mut pid = String::new();
        let _ = file.read_to_string(&mut pid);
        return Err(Error::InUse { path: root.to_owned(), pid: pid.trim().to_owned() });
    }
    // Overwrite in place, so that this also works on a full disk.
    let pid = format!("{}\n", std::process::id());
    file.write_all_at(pid.as_bytes(), 0).map_err(fail)?;
    file.set_len(pid.len() as u64).map_err(fail)?;
    Ok(file)
}

/// Writes a file atomically and durably. A file that already has this content and mode is left
/// alone, so that the server can start on a full disk.
pub fn write_atomically(path: &Path, content: &[u8], mode: u32) -> Result<(), Error> {
    let has_mode = || path.metadata().is_ok_and(|m| m.permissions().mode() & 0o777 == mode);
    if has_mode() && std::fs::read(path).is_ok_and(|existing| existing == content) {
        return Ok(());
    }
    let fail = |source| Error::Write { path: path.to_owned(), source };
    let name = path
        .file_name()
        .and_then(|n| n.to_str())
        .ok_or_else(|| fail(ErrorKind::InvalidInput.into()))?;
    let dir = path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let temporary = dir.join(format!(".{name}.{}", std::process::id()));
    let write = || {
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(mode)
            .open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        std::fs::rename(&temporary, path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(|e| {
        let _ = std::fs::remove_file(&temporary);
        fail(e)
    })
}

/// Reads a file, returning `None` if it does not exist.
pub fn read_if_exists(path: &Path) -> std::io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_error_includes_holder_pid() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("a/b");
        let held = RootDir::open(&root, true).unwrap();
        let error = RootDir::open(&root, true).err().unwrap().to_string();
        assert!(error.contains(&format!("in use by process {}", std::process::id())), "{error}");
        drop(held);
        RootDir::open(&root, true).unwrap();
    }

    #[test]
    fn rejects_go_kcp_data() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("etcd-server")).unwrap();
        assert!(matches!(RootDir::open(dir.path(), true), Err(Error::GoKcp { .. })));
        RootDir::open(dir.path(), false).unwrap();
        std::fs::write(dir.path().join(STORE_FILE), "").unwrap();
        RootDir::open(dir.path(), true).unwrap();
    }

    #[test]
    fn rejects_missing_database_after_use() {
        let dir = tempfile::tempdir().unwrap();
        let open = |embedded| RootDir::open(dir.path(), embedded).map(|_| ());
        // A failed start may leave other files behind, but never the marker.
        open(true).unwrap();
        open(true).unwrap();
        RootDir::open(dir.path(), true).unwrap().mark_used().unwrap();
        for content in [None, Some("")] {
            if let Some(content) = content {
                std::fs::write(dir.path().join(STORE_FILE), content).unwrap();
            }
            let error = open(true).unwrap_err().to_string();
            assert!(error.contains("its database ferroplane.db is missing"), "{error}");
            open(false).unwrap();
        }
        std::fs::write(dir.path().join(STORE_FILE), "x").unwrap();
        open(true).unwrap();
    }

    #[test]
    fn replaces_files_atomically() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        write_atomically(&path, b"one", 0o600).unwrap();
        write_atomically(&path, b"two", 0o600).unwrap();
        assert_eq!(read_if_exists(&path).unwrap().unwrap(), b"two");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(read_if_exists(&dir.path().join("y")).unwrap(), None);
    }
}
