//! The allocator, and how its memory goes back to the system after a flood.
//!
//! What one thread frees of another's memory stays there until that thread looks, and it only looks
//! while it allocates. So each thread looks before it goes to sleep.

use std::cell::Cell;
use std::time::{Duration, Instant};

use fp_profile::heap::Sampled;
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Sampled<MiMalloc> = Sampled(MiMalloc);

/// How often a thread looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often it also gives back pages that it would otherwise keep for later.
const THOROUGH_INTERVAL: Duration = Duration::from_secs(5);

#[expect(unsafe_code, reason = "the crate `mimalloc` has no function for this")]
mod ffi {
    unsafe extern "C" {
        /// Frees what the calling thread no longer uses.
        pub safe fn mi_collect(force: bool);
    }
}

thread_local! {
    static LOOKED: Cell<Option<Instant>> = const { Cell::new(None) };
    static LOOKED_THOROUGHLY: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Gives back what the calling thread does not need. Meant to be called often.
pub fn tidy() {
    let now = Instant::now();
    let is_due = |looked: Option<Instant>, interval| looked.is_none_or(|at| now - at >= interval);
    if is_due(LOOKED.get(), INTERVAL) {
        let thoroughly = is_due(LOOKED_THOROUGHLY.get(), THOROUGH_INTERVAL);
        if thoroughly {
            LOOKED_THOROUGHLY.set(Some(now));
        }
        LOOKED.set(Some(now));
        ffi::mi_collect(thoroughly);
    }
}
