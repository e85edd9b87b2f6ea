//! The deployment files in `deploy/`: each as its tool takes it, and as it serves.
//!
//! If systemd-analyze, Caddy or promtool is missing, its tests say that they did not run.

mod caddy;
mod monitoring;
pub mod systemd;

use std::io::Write;
use std::path::{Path, PathBuf};

/// A file of `deploy/`.
fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name)
}

/// Says that a tool is missing.
fn not_run(tool: &str) {
    // Not by a macro, whose text the test runner keeps back when a test passes.
    let told = format!("deploy: NOT RUN: there is no {tool}\n");
    let _ = std::io::stderr().write_all(told.as_bytes());
}
