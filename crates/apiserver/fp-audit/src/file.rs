//! The log backend, which appends events to a file or to standard output.
//!
//! An event has reached the kernel when `write` returns, so it survives a process crash. During an
//! upgrade, two servers append to the same file, and either may rotate it.

mod backups;
mod legacy;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use async_trait::async_trait;
pub use backups::Retention;

use crate::sink::Backend;

/// How often to check whether another process has rotated or extended the file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct Config {
    /// `-` is standard output.
    pub path: PathBuf,
    /// Write Kubernetes' one-line text format instead of JSON.
    pub is_legacy: bool,
    /// The file is rotated before it exceeds this size; zero means never.
    pub bytes_max: u64,
    pub retention: Retention,
}

pub struct Log {
    config: Config,
    /// `None` for standard output and after an error.
    open: Option<OpenFile>,
}

struct OpenFile {
    file: File,
    inode: u64,
    /// The file size, or `None` for a pipe or a device, which is never rotated.
    bytes: Option<u64>,
    checked_at: Instant,
}

impl Log {
    pub fn open(config: Config) -> io::Result<Self> {
        let open =
            (config.path != Path::new("-")).then(|| OpenFile::open(&config.path)).transpose()?;
        Ok(Self { config, open })
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let Config { path, bytes_max, retention, .. } = &self.config;
        if path.as_os_str() == "-" {
            return tokio::task::block_in_place(|| io::stdout().write_all(lines));
        }
        let is_full = |open: &OpenFile| {
            *bytes_max > 0
                && open.bytes.is_some_and(|n| n > 0 && n + lines.len() as u64 > *bytes_max)
        };
        let mut open = self.open.take().map_or_else(|| OpenFile::open(path), Ok)?;
        if open.checked_at.elapsed() >= CHECK_INTERVAL || is_full(&open) {
            open = open.refresh(path)?;
        }
        if is_full(&open) {
            backups::rotate(path, *retention, 2 * CHECK_INTERVAL)?;
            open = OpenFile::open(path)?;
        }
        open.file.write_all(lines)?;
        open.bytes = open.bytes.map(|bytes| bytes + lines.len() as u64);
        self.open = Some(open);
        Ok(())
    }
}

#[async_trait]
impl Backend for Log {
    /// Writes on the calling thread, because switching threads would cost more than the write.
    async fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        match self.config.is_legacy {
            true => self.append(legacy::format(lines)?.as_bytes()),
            false => self.append(lines),
        }
    }
}

impl OpenFile {
    fn open(path: &Path) -> io::Result<Self> {
        path.parent().map(fs::create_dir_all).transpose()?;
        let mut file =
            File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
        let metadata = file.metadata()?;
        let bytes = metadata.is_file().then_some(metadata.len());
        // A crash or a full disk can leave half a line, which must not corrupt the next event.
        if let Some(last) = bytes.and_then(|bytes| bytes.checked_sub(1)) {
            let mut byte = [0];
            file.read_exact_at(&mut byte, last)?;
            if byte != *b"\n" {
                file.write_all(b"\n")?;
            }
        }
        Ok(Self { file, inode: metadata.ino(), bytes, checked_at: Instant::now() })
    }

    fn refresh(self, path: &Path) -> io::Result<Self> {
        match fs::metadata(path) {
            Ok(now) if now.ino() == self.inode => Ok(Self {
                bytes: self.bytes.map(|_| now.len()),
                checked_at: Instant::now(),
                ..self
            }),
            _ => Self::open(path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn two_servers_rotate_one_file_without_losing_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        fs::write(&path, "torn").unwrap();
        let config =
            Config { path, is_legacy: false, bytes_max: 30, retention: Retention::default() };
        let mut logs = [Log::open(config.clone()).unwrap(), Log::open(config).unwrap()];
        for n in 0..100 {
            logs[n % 2].append(b"event\n").unwrap();
        }
        let files = fs::read_dir(dir.path()).unwrap();
        let files: Vec<_> = files.map(|f| fs::read_to_string(f.unwrap().path()).unwrap()).collect();
        assert!(files.len() >= 10, "{files:?}");
        assert_eq!(files.concat().lines().filter(|line| *line == "event").count(), 100);
    }
}
