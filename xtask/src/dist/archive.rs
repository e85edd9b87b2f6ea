//! Writes tar archives whose bytes depend only on their contents.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

enum Entry {
    File { data: Vec<u8>, mode: u32 },
    Symlink(&'static str),
    Directory { owner: u64 },
}

/// An archive in memory, sorted by path. Directories only have an entry if they are added.
pub struct Archive {
    prefix: PathBuf,
    unix_secs: u64,
    entries: BTreeMap<PathBuf, Entry>,
}

impl Archive {
    pub fn new(prefix: &str, unix_secs: u64) -> Self {
        Self { prefix: prefix.into(), unix_secs, entries: BTreeMap::new() }
    }

    pub fn file(&mut self, path: &str, data: Vec<u8>) {
        self.add(path, Entry::File { data, mode: 0o644 });
    }

    pub fn program(&mut self, path: &str, data: Vec<u8>) {
        self.add(path, Entry::File { data, mode: 0o755 });
    }

    pub fn symlink(&mut self, path: &str, target: &'static str) {
        self.add(path, Entry::Symlink(target));
    }

    pub fn directory(&mut self, path: &str, owner: u64) {
        self.add(path, Entry::Directory { owner });
    }

    /// Adds a file, or all files below a directory.
    pub fn copy(&mut self, path: &str, source: &Path) -> Result<()> {
        if !source.is_dir() {
            self.file(
                path,
                fs::read(source).with_context(|| format!("read {}", source.display()))?,
            );
            return Ok(());
        }
        for entry in fs::read_dir(source)? {
            let entry = entry?;
            self.copy(&format!("{path}/{}", entry.file_name().display()), &entry.path())?;
        }
        Ok(())
    }

    fn add(&mut self, path: &str, entry: Entry) {
        self.entries.insert(self.prefix.join(path.trim_start_matches('/')), entry);
    }

    pub fn finish(self) -> Result<Vec<u8>> {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            let (kind, mode, owner, data) = match entry {
                Entry::File { data, mode } => (EntryType::Regular, *mode, 0, data.as_slice()),
                Entry::Symlink(_) => (EntryType::Symlink, 0o777, 0, &[][..]),
                Entry::Directory { owner } => (EntryType::Directory, 0o755, *owner, &[][..]),
            };
            let mut header = Header::new_ustar();
            header.set_entry_type(kind);
            header.set_mode(mode);
            header.set_uid(owner);
            header.set_gid(owner);
            header.set_mtime(self.unix_secs);
            header.set_size(data.len() as u64);
            if let Entry::Symlink(target) = entry {
                header.set_link_name(target)?;
            }
            builder.append_data(&mut header, path, data)?;
        }
        Ok(builder.into_inner()?)
    }
}

pub fn gzip(data: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(data)?;
    Ok(encoder.finish()?)
}

pub fn sha256(data: &[u8]) -> String {
    hex::encode(Sha256::digest(data))
}
