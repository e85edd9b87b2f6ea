//! Checks that the open database is still the file at its path.
//!
//! If the file is moved or deleted, SQLite keeps writing to it without noticing, and those commits
//! are lost when the process exits.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, access, stat, statat};

/// The identities of the database, its WAL and the WAL index at the time of opening. SQLite keeps
/// all three files as long as any process has the database open.
pub(crate) struct DatabaseIdentity {
    database: PathBuf,
    /// The directory that contains the database.
    dir: FileId,
    files: Vec<TrackedFile>,
}

struct TrackedFile {
    /// The open parent directory. Looking up a name in it is faster than resolving a full path.
    dir: File,
    name: OsString,
    identity: FileId,
}

/// Device and inode.
type FileId = (u64, u64);

impl DatabaseIdentity {
    /// Records the identities. Must be called after the first transaction, which creates the WAL.
    pub(crate) fn record(database: &Path) -> io::Result<Self> {
        let database = std::path::absolute(database)?;
        // The path may be a symlink, in which case the WAL and its index are next to the target.
        let (log, index) = (sibling_path(&database, "-wal")?, sibling_path(&database, "-shm")?);
        let files = [&database, &log, &index].into_iter().map(|path| TrackedFile::find(path));
        let dir = parent_id(&database)?;
        Ok(Self { files: files.collect::<io::Result<_>>()?, dir, database })
    }

    /// Fails if a file was moved, replaced or deleted. Takes about a microsecond, so it can run
    /// before every commit.
    pub(crate) fn check(&self) -> Result<(), String> {
        if parent_id(&self.database).ok() != Some(self.dir) {
            return Err("the directory of the database was moved or deleted: put it back".into());
        }
        for file in &self.files {
            // Tenants see this message, so it omits the directory.
            let name = file.name.display();
            let restart = "or restart the server to use the current files";
            match identity(&file.dir, &file.name) {
                Ok(found) if found == file.identity => {}
                Ok(_) => return Err(format!("{name} was replaced: put it back, {restart}")),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {
                    return Err(format!("{name} was moved or deleted: put it back, {restart}"));
                }
                Err(e) => return Err(format!("{name} cannot be found ({e})")),
            }
        }
        Ok(())
    }

    /// Like [`Self::check`], but also checks that the file is writable.
    pub(crate) fn check_writable(&self) -> Result<(), String> {
        self.check()?;
        let name = self.files[0].name.display();
        let describe = |e| format!("{name} cannot be written ({e})");
        access(&self.database, Access::WRITE_OK).map_err(describe)
    }
}

impl TrackedFile {
    fn find(path: &Path) -> io::Result<Self> {
        let dir = File::open(path.parent().unwrap_or(path))?;
        let name = path.file_name().unwrap_or_default().to_owned();
        Ok(Self { identity: identity(&dir, &name)?, dir, name })
    }
}

fn parent_id(file: &Path) -> io::Result<FileId> {
    let found = stat(file.parent().unwrap_or(file))?;
    Ok((found.st_dev, found.st_ino))
}

fn identity(dir: &File, name: &OsString) -> io::Result<FileId> {
    let found = statat(dir, name.as_os_str(), AtFlags::empty())?;
    Ok((found.st_dev, found.st_ino))
}

/// Returns the database's path with `suffix` appended. Symlinks are resolved first, so that all
/// processes get the same path.
pub(crate) fn sibling_path(database: &Path, suffix: &str) -> io::Result<PathBuf> {
    let resolved = match database.canonicalize() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let dir = database.parent().filter(|dir| *dir != Path::new(""));
            let name = database.file_name().ok_or(io::ErrorKind::InvalidInput)?;
            dir.unwrap_or(Path::new(".")).canonicalize()?.join(name)
        }
        resolved => resolved?,
    };
    let mut path = resolved.into_os_string();
    path.push(suffix);
    Ok(path.into())
}
