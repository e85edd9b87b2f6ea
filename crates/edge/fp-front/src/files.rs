//! Atomic file replacement and size-limited reads.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde_json::Value;

/// An error in a file's content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("larger than {max} bytes")]
    TooLarge { max: u64 },
    #[error("truncated or corrupt ({reason})")]
    Corrupt { reason: String },
    #[error("not in the {format} format")]
    WrongFormat { format: &'static str },
    #[error("version {version} is too new; this binary supports up to version {newest}")]
    NewerVersion { version: u64, newest: u64 },
    #[error("{reason}")]
    InvalidContent { reason: String },
}

impl From<serde_json::Error> for ParseError {
    fn from(error: serde_json::Error) -> Self {
        Self::Corrupt { reason: error.to_string() }
    }
}

/// Parses a JSON document with `format` and `version` fields. An unknown format, a newer version
/// and corruption are separate errors, because each needs a different fix.
pub fn parse_versioned(
    text: &[u8],
    format: &'static str,
    newest: u64,
) -> Result<Value, ParseError> {
    let value: Value = serde_json::from_slice(text)?;
    if value["format"].as_str() != Some(format) {
        return Err(ParseError::WrongFormat { format });
    }
    match value["version"].as_u64() {
        Some(version) if version > newest => Err(ParseError::NewerVersion { version, newest }),
        _ => Ok(value),
    }
}

/// Reads a file, or returns `None` if it does not exist. Reads at most `max + 1` bytes, so the
/// caller can detect an oversized file.
pub fn read(path: &Path, max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let mut content = Vec::new();
    file.take(max + 1).read_to_end(&mut content)?;
    Ok(Some(content))
}

/// Replaces a file atomically and durably. After an error, the file has either the old or the new
/// content.
pub fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temp_path = path.with_file_name(name);
    // A crash may have left this file behind. If it cannot be removed, creating it below reports an
    // error.
    let _ = std::fs::remove_file(&temp_path);
    let mut options = File::options();
    let mut file = options.write(true).create_new(true).mode(mode).open(&temp_path)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&temp_path, path)?;
    sync_parent_dir(path)
}

/// Syncs the parent directory, so that a rename or removal of `path` survives a power loss.
pub fn sync_parent_dir(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent)?.sync_all()
}
