//! A disk for tests, under SQLite: it knows which writes a power loss may take.
//!
//! SQLite's file system layer is wrapped in one that becomes the default of the process. For files
//! in a watched folder it keeps what was durable at the last sync and the writes since; a cut of
//! the power leaves any part of those writes, torn at sectors. The real files are written too but
//! never synced: what is durable is this model's to say. It also fills up and fails to sync.
//!
//! `unsafe` is allowed here and nowhere else in the tests: SQLite hands out raw file handles whose
//! size we declare, and calls plain C functions. All of that is in [`shim`]; the model is safe
//! code.

mod clock;
mod model;
mod shim;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

pub use crate::clock::step_clock;
use crate::model::Model;

/// A watched folder; forgotten when dropped.
pub struct Disk {
    folder: PathBuf,
    model: Arc<Mutex<Model>>,
}

impl Disk {
    /// Watches the files that SQLite opens in `folder` from now on.
    pub fn watch(folder: &Path) -> Self {
        let model = Arc::new(Mutex::new(Model::default()));
        shim::watch(folder, model.clone());
        Self { folder: folder.to_owned(), model }
    }

    /// While it is full, files do not grow.
    pub fn set_full(&self, full: bool) {
        self.model.lock().full = full;
    }

    /// While it is set, syncs fail, and what they should have made durable may be lost.
    pub fn set_sync_fails(&self, fails: bool) {
        self.model.lock().sync_fails = fails;
    }

    /// While this is set, syncs succeed without making anything durable.
    pub fn set_skips_sync(&self, skips: bool) {
        self.model.lock().skips_sync = skips;
    }

    /// From now on every write and sync fails, and nothing more becomes durable.
    pub fn cut_power(&self) {
        self.model.lock().cut = true;
    }

    /// Writes into the folder `into` what a power loss leaves: each file as it was synced, and of
    /// the writes since a part that `seed` chooses.
    pub fn leave(&self, into: &Path, seed: u64) -> std::io::Result<()> {
        for (path, bytes) in self.model.lock().after_power_loss(seed) {
            let name = path.file_name().expect("SQLite's files have names");
            std::fs::write(into.join(name), bytes)?;
        }
        Ok(())
    }

    /// How many syncs there were.
    pub fn n_syncs(&self) -> u64 {
        self.model.lock().n_syncs
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        shim::forget(&self.folder);
    }
}

#[cfg(test)]
mod tests;
