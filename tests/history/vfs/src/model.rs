//! What of each file is durable, and what was written since.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Sizes at which a write may be torn.
const SECTORS: [usize; 2] = [512, 4096];

#[derive(Default)]
pub(crate) struct Model {
    pub(crate) full: bool,
    pub(crate) sync_fails: bool,
    pub(crate) skips_sync: bool,
    pub(crate) cut: bool,
    pub(crate) n_syncs: u64,
    files: HashMap<PathBuf, File>,
}

#[derive(Default)]
struct File {
    durable: Vec<u8>,
    since: Vec<Change>,
}

enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Truncate { to: usize },
}

impl Model {
    /// A file as it is when it is first opened, all of it durable.
    pub(crate) fn opened(&mut self, path: &Path) {
        let read = || File { durable: std::fs::read(path).unwrap_or_default(), since: Vec::new() };
        self.files.entry(path.to_owned()).or_insert_with(read);
    }

    pub(crate) fn written(&mut self, path: &Path, at: usize, bytes: &[u8]) {
        if let Some(file) = self.files.get_mut(path) {
            file.since.push(Change::Write { at, bytes: bytes.to_owned() });
        }
    }

    pub(crate) fn truncated(&mut self, path: &Path, to: usize) {
        if let Some(file) = self.files.get_mut(path) {
            file.since.push(Change::Truncate { to });
        }
    }

    pub(crate) fn synced(&mut self, path: &Path) {
        self.n_syncs += 1;
        if let Some(file) = self.files.get_mut(path) {
            for change in file.since.drain(..) {
                apply(&mut file.durable, &change);
            }
        }
    }

    pub(crate) fn deleted(&mut self, path: &Path) {
        self.files.remove(path);
    }

    pub(crate) fn after_power_loss(&self, seed: u64) -> Vec<(PathBuf, Vec<u8>)> {
        let mut dice = Dice(seed | 1);
        // In an order of their own, so that a seed means the same each time.
        let mut files: Vec<_> = self.files.iter().collect();
        files.sort_by_key(|(path, _)| *path);
        let left = |(path, file): (&PathBuf, &File)| (path.clone(), file.left(&mut dice));
        files.into_iter().map(left).collect()
    }
}

impl File {
    fn left(&self, dice: &mut Dice) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        // Nothing, a part, or nearly all of it: each is likely.
        let kept_of_8 = [0, 1, 4, 7, 8][dice.below(5)];
        let sector = SECTORS[dice.below(SECTORS.len())];
        for change in &self.since {
            match change {
                Change::Write { at, bytes: new } => {
                    for (piece_at, piece) in pieces(*at, new, sector) {
                        if dice.below(8) < kept_of_8 {
                            write(&mut bytes, piece_at, piece);
                        }
                    }
                }
                Change::Truncate { .. } if dice.below(8) < kept_of_8 => apply(&mut bytes, change),
                Change::Truncate { .. } => {}
            }
        }
        bytes
    }
}

/// A write cut where sectors end.
fn pieces(at: usize, mut bytes: &[u8], sector: usize) -> Vec<(usize, &[u8])> {
    let (mut at, mut pieces) = (at, Vec::new());
    while !bytes.is_empty() {
        let n = (sector - at % sector).min(bytes.len());
        let (piece, rest) = bytes.split_at(n);
        pieces.push((at, piece));
        (at, bytes) = (at + n, rest);
    }
    pieces
}

fn apply(file: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write { at, bytes } => write(file, *at, bytes),
        Change::Truncate { to } => file.truncate(*to),
    }
}

fn write(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    let end = at + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[at..end].copy_from_slice(bytes);
}

/// Xorshift: enough for choosing sectors.
struct Dice(u64);

impl Dice {
    fn below(&mut self, n: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        // The high bits are the better ones.
        ((self.0 >> 33) % n as u64) as usize
    }
}
