//! Validates the files in `deploy/` with the tools that consume them, and runs them against a
//! server.
//!
//! Tests are skipped with a notice if systemd-analyze, Caddy or promtool is missing.

mod caddy;
mod chart;
mod monitoring;
pub mod systemd;

use std::path::{Path, PathBuf};

/// Returns the path of a file in `deploy/`.
fn deploy_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name)
}
