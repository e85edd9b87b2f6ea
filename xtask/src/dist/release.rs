//! The name, platform and commit of a release.

use std::path::Path;
use std::process::Command;

use super::command::output;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
pub const REPOSITORY: &str = env!("CARGO_PKG_REPOSITORY");

pub struct Release {
    /// Go's name for the architecture, which images and krew use.
    pub arch: &'static str,
    /// `None` outside a Git checkout.
    pub commit: Option<String>,
    pub is_dirty: bool,
    /// The time of the commit.
    pub unix_secs: u64,
    pub date: String,
}

impl Release {
    pub fn of(root: &Path) -> Self {
        let git = |args: &[&str]| {
            let text = output(Command::new("git").current_dir(root).env("TZ", "UTC").args(args));
            text.ok().map(|text| text.trim().to_owned())
        };
        let log = |format| git(&["log", "-1", "--date=format-local:%FT%TZ", format]);
        Self {
            arch: match std::env::consts::ARCH {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            },
            commit: log("--format=%H"),
            is_dirty: git(&["status", "--porcelain"]).is_some_and(|changes| !changes.is_empty()),
            unix_secs: log("--format=%ct").and_then(|secs| secs.parse().ok()).unwrap_or(0),
            date: log("--format=%cd").unwrap_or_else(|| "1970-01-01T00:00:00Z".into()),
        }
    }

    pub fn file_stem(&self) -> String {
        format!("ferroplane-{VERSION}-linux-{}", self.arch)
    }
}
