//! Checks that two binaries use the same storage format, so that they can share a store.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use fp_front::ServerKind;

use crate::child;
use crate::config::Program;
use crate::limits;
use crate::manifest::{self, Manifest};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot get the storage manifest of {program} ({reason})")]
    NoManifest { program: String, reason: String },
    #[error(
        "the old and new binaries use different storage formats: {differences}; with an SQLite \
         store, use --with-outage to roll anyway"
    )]
    Incompatible { differences: String },
}

/// The maximum number of differences listed in an error. The rest are only counted.
const LISTED_MAX: usize = 20;

/// Fails if the storage formats differ. A binary is always compatible with itself.
pub fn check(old: &Program, new: &Program) -> Result<(), Error> {
    if old.kind == new.kind && is_same_file(&old.binary, &new.binary) {
        return Ok(());
    }
    let diffs = manifest::differences(&load_manifest(old)?, &load_manifest(new)?);
    if diffs.is_empty() {
        return Ok(());
    }
    let mut text =
        diffs.iter().take(LISTED_MAX).map(ToString::to_string).collect::<Vec<_>>().join("; ");
    if diffs.len() > LISTED_MAX {
        text.push_str(&format!("; and {} more", diffs.len() - LISTED_MAX));
    }
    Err(Error::Incompatible { differences: text })
}

fn is_same_file(a: &Path, b: &Path) -> bool {
    match (std::fs::metadata(a), std::fs::metadata(b)) {
        (Ok(a), Ok(b)) => (a.dev(), a.ino()) == (b.dev(), b.ino()),
        _ => false,
    }
}

fn load_manifest(program: &Program) -> Result<Manifest, Error> {
    let no_manifest = |reason: String| Error::NoManifest {
        program: program.binary.display().to_string(),
        reason,
    };
    let args: &[&str] = match program.kind {
        ServerKind::Ferroplane => &["storage-manifest", "-o", "json"],
        ServerKind::Kcp => &["--version"],
    };
    let output = child::run(Command::new(&program.binary).args(args), limits::MANIFEST_TIMEOUT);
    let output = output.map_err(|e| no_manifest(e.to_string()))?;
    if !output.success {
        return Err(no_manifest(child::last_line(&output.stderr).to_owned()));
    }
    match program.kind {
        ServerKind::Ferroplane => {
            manifest::parse(&output.stdout).map_err(|e| no_manifest(e.to_string()))
        }
        ServerKind::Kcp => {
            let line = String::from_utf8_lossy(&output.stdout);
            manifest::for_kcp_version(line.trim()).map_err(|e| no_manifest(e.to_string()))
        }
    }
}
