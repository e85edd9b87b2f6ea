//! Applies files at startup, and again whenever their contents change.
//!
//! We poll the contents instead of watching the paths, because a Kubernetes volume replaces its
//! files through a symbolic link.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use prometheus::{IntGaugeVec, register_int_gauge_vec};
use tracing::{info, warn};

use crate::config_file;

static IS_APPLIED: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "Whether the current contents of the authentication files are in effect.";
    register_int_gauge_vec!("ferroplane_authentication_files_applied", help, &["files"])
        .expect("a valid metric")
});

/// Applies the contents of the files, or fails without changing anything.
type Apply = Box<dyn FnMut(&[Vec<u8>]) -> Result<()> + Send + Sync>;

/// A group of files that are applied together.
pub struct WatchedFiles {
    name: &'static str,
    paths: Vec<PathBuf>,
    apply: Apply,
    contents: Option<Vec<Vec<u8>>>,
    /// The reason why the files are not in effect.
    error: Option<String>,
}

/// The errors of the last reload, for the health check.
#[derive(Clone, Default)]
pub struct ReloadStatus(Arc<Mutex<Vec<String>>>);

impl WatchedFiles {
    pub fn load(name: &'static str, paths: Vec<PathBuf>, apply: Apply) -> Result<Self> {
        let mut files = Self { name, paths, apply, contents: None, error: None };
        files.apply_if_changed()?;
        Ok(files)
    }

    /// Returns whether the contents have changed.
    fn apply_if_changed(&mut self) -> Result<bool> {
        let previous = self.contents.take();
        let contents: Result<Vec<_>> =
            self.paths.iter().map(|path| config_file::read_referenced(path)).collect();
        let contents = self.contents.insert(contents?);
        let has_changed = previous.as_ref() != Some(contents);
        if has_changed {
            (self.apply)(contents).with_context(|| format!("invalid {}", self.name))?;
        }
        Ok(has_changed)
    }

    fn reload(&mut self) {
        match self.apply_if_changed().map_err(|error| format!("{error:#}")) {
            Ok(false) => {}
            Ok(true) => {
                info!("reloaded the {}", self.name);
                self.error = None;
            }
            Err(error) if self.error.as_ref() == Some(&error) => {}
            Err(error) => {
                warn!(
                    error,
                    "cannot reload the {}; the previous version stays in effect", self.name
                );
                self.error = Some(error);
            }
        }
        IS_APPLIED.with_label_values(&[self.name]).set(self.error.is_none().into());
    }
}

impl ReloadStatus {
    pub fn reload(&self, all: &mut [WatchedFiles]) {
        all.iter_mut().for_each(WatchedFiles::reload);
        *self.0.lock() = all.iter().filter_map(|files| files.error.clone()).collect();
    }

    pub fn check(&self) -> Result<(), String> {
        let errors = self.0.lock();
        if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
    }
}
