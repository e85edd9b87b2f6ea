//! Validates the files in `deploy/` with the tools that consume them, and runs them against a
//! server.
//!
//! Tests are skipped with a notice if systemd-analyze, Caddy or promtool is missing.

mod caddy;
mod monitoring;
pub mod systemd;

use std::io::Write;
use std::path::{Path, PathBuf};

/// Returns the path of a file in `deploy/`.
fn deploy_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name)
}

/// Reports that a test was skipped because a tool is missing.
fn report_skipped(tool: &str) {
    // Avoid `eprintln!`, because the test runner hides its output for passing tests.
    let message = format!("deploy: NOT RUN: {tool} is missing\n");
    let _ = std::io::stderr().write_all(message.as_bytes());
}
