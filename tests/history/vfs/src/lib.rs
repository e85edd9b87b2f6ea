//! A simulated disk for SQLite that can lose power, fill up and fail to sync.
//!
//! This crate wraps SQLite's VFS and makes the wrapper the process default. For each file in a
//! watched directory, it tracks the contents at the last sync and all later writes. A power failure
//! keeps a random subset of those writes, torn at sector boundaries. The real files are written but
//! never synced, since only the model decides what is durable.
//!
//! This is the only test code that may use `unsafe`, because SQLite passes raw file handles to
//! plain C functions. All unsafe code is in [`shim`].

mod clock;
mod model;
mod shim;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

pub use crate::clock::step_clock;
use crate::model::Model;

/// A simulated disk for one directory. Dropping it stops watching the directory.
pub struct Disk {
    dir: PathBuf,
    model: Arc<Mutex<Model>>,
}

impl Disk {
    /// Tracks the files that SQLite opens in `dir` from now on.
    pub fn watch(dir: &Path) -> Self {
        let model = Arc::new(Mutex::new(Model::default()));
        shim::watch(dir, model.clone());
        Self { dir: dir.to_owned(), model }
    }

    /// Sets whether the disk is full, in which case files cannot grow.
    pub fn set_full(&self, full: bool) {
        self.model.lock().full = full;
    }

    /// Sets whether syncs fail. The writes that they cover may then be lost.
    pub fn set_sync_fails(&self, fails: bool) {
        self.model.lock().sync_fails = fails;
    }

    /// While this is set, syncs succeed without making anything durable.
    pub fn set_skips_sync(&self, skips: bool) {
        self.model.lock().skips_sync = skips;
    }

    /// Makes all further writes and syncs fail, so that nothing more becomes durable.
    pub fn cut_power(&self) {
        self.model.lock().power_is_cut = true;
    }

    /// Writes the files as they would be after a power failure to the directory `into`. `seed`
    /// selects the unsynced writes that survive.
    pub fn write_surviving_files(&self, into: &Path, seed: u64) -> std::io::Result<()> {
        for (path, bytes) in self.model.lock().after_power_loss(seed) {
            let name = path.file_name().expect("SQLite's files have names");
            std::fs::write(into.join(name), bytes)?;
        }
        Ok(())
    }

    /// Returns the number of successful syncs.
    pub fn n_syncs(&self) -> u64 {
        self.model.lock().n_syncs
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        shim::unwatch(&self.dir);
    }
}

#[cfg(test)]
mod tests;
