//! Keeps a flood of failing requests from filling the log, or from hiding other users' lines.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Each key may log this many lines per window.
const LINES_MAX: u64 = 50;
const WINDOW: Duration = Duration::from_secs(10);
/// Keys share this many windows, which bounds both memory and the total rate.
const N_WINDOWS: usize = 256;

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
/// The start time of each window and the number of lines submitted during it.
static WINDOWS: [Mutex<(Option<Instant>, u64)>; N_WINDOWS] =
    [const { Mutex::new((None, 0)) }; N_WINDOWS];

/// If a line may be logged, returns how many were skipped before it.
pub fn admit(key: impl Hash) -> Option<u64> {
    let (started, n_lines) = &mut *WINDOWS[HASHER.hash_one(key) as usize % N_WINDOWS].lock();
    if started.is_none_or(|at| at.elapsed() >= WINDOW) {
        *started = Some(Instant::now());
        return Some(std::mem::replace(n_lines, 1).saturating_sub(LINES_MAX));
    }
    *n_lines += 1;
    (*n_lines <= LINES_MAX).then_some(0)
}
