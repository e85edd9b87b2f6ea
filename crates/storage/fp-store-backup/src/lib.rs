//! The backup format: all live keys of a store at one revision, in a single checksummed file.
//! `docs/guide/backup.md` describes it byte by byte.
//!
//! Invariants:
//! - A change to any byte is detected.
//! - A file only appears under its final name once it is complete.
//! - Each record is self-contained, and the header records which keys were selected.
//!
//! Out of scope: accessing stores, the meaning of keys, and history.

mod file;
mod format;
mod read;
mod write;

use fp_base::Revision;

pub use file::BackupFile;
pub use read::{BackupReader, CheckReport, check};
pub use write::BackupWriter;

/// The format version that this crate writes, and the newest it can read.
pub const VERSION: u32 = 1;

/// Describes the contents of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The kind of store that was backed up, such as `sqlite` or `postgres`.
    pub source: String,
    /// The revision at which the keys were read.
    pub revision: Revision,
    pub n_keys: u64,
    /// The prefix that selected the keys. Empty for a full backup.
    pub prefix: String,
    /// The time of the backup, in seconds since the Unix epoch.
    pub taken_secs: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("not a Ferroplane backup")]
    NotABackup,
    #[error(
        "the backup has format version {0}, but this binary only supports up to {VERSION}: use \
         a newer binary"
    )]
    UnsupportedVersion(u32),
    #[error("the backup is truncated after byte {at}")]
    Truncated { at: u64 },
    #[error("{position}: {reason}")]
    Damaged { position: BlockPosition, reason: String },
    #[error("the keys do not match the header: {0}")]
    InvalidInput(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The position of a block in a backup file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockPosition {
    /// The block number. The header is block 0.
    pub block: u64,
    /// The byte offset of the block.
    pub offset: u64,
}

impl std::fmt::Display for BlockPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "block {} at byte {}", self.block, self.offset)
    }
}

#[cfg(test)]
mod tests;
