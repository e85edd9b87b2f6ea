//! Tracks the durable contents and the unsynced writes of each file.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// The sector sizes at which a write may be torn.
const SECTORS: [usize; 2] = [512, 4096];

#[derive(Default)]
pub(crate) struct Model {
    pub(crate) full: bool,
    pub(crate) sync_fails: bool,
    pub(crate) skips_sync: bool,
    pub(crate) power_is_cut: bool,
    pub(crate) n_syncs: u64,
    files: HashMap<PathBuf, File>,
}

#[derive(Default)]
struct File {
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Truncate { len: usize },
}

impl Model {
    /// Starts tracking a file. Its initial contents count as durable.
    pub(crate) fn on_open(&mut self, path: &Path) {
        let read =
            || File { durable: std::fs::read(path).unwrap_or_default(), unsynced: Vec::new() };
        self.files.entry(path.to_owned()).or_insert_with(read);
    }

    pub(crate) fn on_write(&mut self, path: &Path, offset: usize, bytes: &[u8]) {
        if let Some(file) = self.files.get_mut(path) {
            file.unsynced.push(Change::Write { offset, bytes: bytes.to_owned() });
        }
    }

    pub(crate) fn on_truncate(&mut self, path: &Path, len: usize) {
        if let Some(file) = self.files.get_mut(path) {
            file.unsynced.push(Change::Truncate { len });
        }
    }

    pub(crate) fn on_sync(&mut self, path: &Path) {
        self.n_syncs += 1;
        if let Some(file) = self.files.get_mut(path) {
            for change in file.unsynced.drain(..) {
                apply(&mut file.durable, &change);
            }
        }
    }

    pub(crate) fn on_delete(&mut self, path: &Path) {
        self.files.remove(path);
    }

    pub(crate) fn after_power_loss(&self, seed: u64) -> Vec<(PathBuf, Vec<u8>)> {
        let mut rng = Rng(seed | 1);
        // Sort the files so that a seed always gives the same result.
        let mut files: Vec<_> = self.files.iter().collect();
        files.sort_by_key(|(path, _)| *path);
        let surviving_contents =
            |(path, file): (&PathBuf, &File)| (path.clone(), file.surviving_contents(&mut rng));
        files.into_iter().map(surviving_contents).collect()
    }
}

impl File {
    fn surviving_contents(&self, rng: &mut Rng) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        // Vary the survival rate, so that losing nothing and losing everything are both common.
        let survival_eighths = [0, 1, 4, 7, 8][rng.below(5)];
        let sector = SECTORS[rng.below(SECTORS.len())];
        for change in &self.unsynced {
            match change {
                Change::Write { offset, bytes: new } => {
                    for (piece_offset, piece) in pieces(*offset, new, sector) {
                        if rng.below(8) < survival_eighths {
                            write(&mut bytes, piece_offset, piece);
                        }
                    }
                }
                Change::Truncate { .. } if rng.below(8) < survival_eighths => {
                    apply(&mut bytes, change)
                }
                Change::Truncate { .. } => {}
            }
        }
        bytes
    }
}

/// Splits a write at sector boundaries.
fn pieces(offset: usize, mut bytes: &[u8], sector: usize) -> Vec<(usize, &[u8])> {
    let (mut offset, mut pieces) = (offset, Vec::new());
    while !bytes.is_empty() {
        let n = (sector - offset % sector).min(bytes.len());
        let (piece, rest) = bytes.split_at(n);
        pieces.push((offset, piece));
        (offset, bytes) = (offset + n, rest);
    }
    pieces
}

fn apply(file: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write { offset, bytes } => write(file, *offset, bytes),
        Change::Truncate { len } => file.truncate(*len),
    }
}

fn write(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[offset..end].copy_from_slice(bytes);
}

/// A xorshift generator, which is good enough for choosing sectors.
struct Rng(u64);

impl Rng {
    fn below(&mut self, n: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        // The high bits are more random.
        ((self.0 >> 33) % n as u64) as usize
    }
}
