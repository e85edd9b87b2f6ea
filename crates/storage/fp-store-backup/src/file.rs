//! Creates backup files atomically. A file only gets its final name once it is complete and synced
//! to disk.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Error, ErrorKind, Result, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const BUFFER_BYTES: usize = 256 << 10;

/// A backup being written to a temporary file next to its final path. The file is removed on drop
/// unless [`BackupFile::persist`] was called.
pub struct BackupFile {
    out: BufWriter<File>,
    partial: Option<PathBuf>,
    path: PathBuf,
}

impl BackupFile {
    /// Creates the temporary file. Fails if `path` already exists.
    pub fn create(path: &Path) -> Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(Error::new(
                ErrorKind::AlreadyExists,
                "the file already exists: choose another name",
            ));
        }
        let mut partial = path.as_os_str().to_owned();
        partial.push(format!(".partial-{}", std::process::id()));
        let partial = PathBuf::from(partial);
        // Backups contain secrets.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
        let out = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(Self { out, partial: Some(partial), path: path.to_owned() })
    }

    /// Syncs the file to disk and moves it to its final path.
    pub fn persist(mut self) -> Result<()> {
        self.out.flush()?;
        self.out.get_ref().sync_all()?;
        let partial = self.partial.as_ref().expect("only this method clears `partial`");
        // Unlike a rename, a hard link never overwrites a file that was created in the meantime.
        std::fs::hard_link(partial, &self.path)?;
        std::fs::remove_file(partial)?;
        self.partial = None;
        let dir = self.path.parent().filter(|dir| *dir != Path::new(""));
        File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Write for BackupFile {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.out.write(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        self.out.flush()
    }
}

impl Drop for BackupFile {
    fn drop(&mut self) {
        if let Some(partial) = &self.partial {
            // Best effort. If the file is left behind, its name marks it as partial.
            let _ = std::fs::remove_file(partial);
        }
    }
}
