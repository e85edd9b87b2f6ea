//! Whether the open database is still the one that others find at its path.
//!
//! Whoever moves or removes the file of a running server leaves it writing into a file without a
//! name. SQLite does not notice, and what it commits from then on is gone with the process.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, access, stat, statat};

/// The database, its log, and the log's index, as they were when the database was opened. SQLite
/// keeps all three for as long as anybody has it open.
pub(crate) struct Place {
    database: PathBuf,
    /// Of the folder in which the database is.
    folder: Identity,
    files: Vec<Known>,
}

struct Known {
    /// Looking a name up in an open folder takes less time than a whole path.
    folder: File,
    name: OsString,
    identity: Identity,
}

/// Device and inode.
type Identity = (u64, u64);

impl Place {
    /// After the first transaction, which makes the log.
    pub(crate) fn of(database: &Path) -> io::Result<Self> {
        let database = std::path::absolute(database)?;
        // The others lie beside the file itself, the file may be reached by a link.
        let (log, index) = (beside(&database, "-wal")?, beside(&database, "-shm")?);
        let files = [&database, &log, &index].into_iter().map(|path| Known::find(path));
        let folder = folder_of(&database)?;
        Ok(Self { files: files.collect::<io::Result<_>>()?, folder, database })
    }

    /// Costs about a microsecond, so every commit can afford it.
    pub(crate) fn check(&self) -> Result<(), String> {
        if folder_of(&self.database).ok() != Some(self.folder) {
            return Err("the folder of the database was moved or deleted: put it back".into());
        }
        for known in &self.files {
            // Tenants see the reason, so it does not say where the file is.
            let shown = known.name.display();
            let restart = "or restart the server to use what is there";
            match identity(&known.folder, &known.name) {
                Ok(found) if found == known.identity => {}
                Ok(_) => return Err(format!("{shown} was replaced: put it back, {restart}")),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {
                    return Err(format!("{shown} was moved or deleted: put it back, {restart}"));
                }
                Err(e) => return Err(format!("{shown} cannot be found ({e})")),
            }
        }
        Ok(())
    }

    /// The same, and whether the file system takes writes at all.
    pub(crate) fn check_writable(&self) -> Result<(), String> {
        self.check()?;
        let shown = self.files[0].name.display();
        let refused = |e| format!("{shown} cannot be written ({e})");
        access(&self.database, Access::WRITE_OK).map_err(refused)
    }
}

impl Known {
    fn find(path: &Path) -> io::Result<Self> {
        let folder = File::open(path.parent().unwrap_or(path))?;
        let name = path.file_name().unwrap_or_default().to_owned();
        Ok(Self { identity: identity(&folder, &name)?, folder, name })
    }
}

fn folder_of(file: &Path) -> io::Result<Identity> {
    let found = stat(file.parent().unwrap_or(file))?;
    Ok((found.st_dev, found.st_ino))
}

fn identity(folder: &File, name: &OsString) -> io::Result<Identity> {
    let found = statat(folder, name.as_os_str(), AtFlags::empty())?;
    Ok((found.st_dev, found.st_ino))
}

/// The path of a file that belongs to the database: beside the file itself, not beside a link to
/// it, so that all who open it meet there.
pub(crate) fn beside(database: &Path, suffix: &str) -> io::Result<PathBuf> {
    let found = match database.canonicalize() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let folder = database.parent().filter(|folder| *folder != Path::new(""));
            let name = database.file_name().ok_or(io::ErrorKind::InvalidInput)?;
            folder.unwrap_or(Path::new(".")).canonicalize()?.join(name)
        }
        found => found?,
    };
    let mut path = found.into_os_string();
    path.push(suffix);
    Ok(path.into())
}
