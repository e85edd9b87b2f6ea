//! The global allocator, and returning its memory to the OS after a load spike.
//!
//! Memory that is freed by another thread is only reclaimed when the owning thread collects it,
//! which normally only happens during allocation. Each thread therefore also collects before it
//! parks.

use std::cell::Cell;
use std::time::{Duration, Instant};

use fp_profile::heap::SamplingAllocator;
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: SamplingAllocator<MiMalloc> = SamplingAllocator(MiMalloc);

/// The minimum time between collections on a thread.
const INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between forced collections, which also release pages cached for reuse.
const FORCE_INTERVAL: Duration = Duration::from_secs(5);

#[expect(unsafe_code, reason = "the crate `mimalloc` has no function for this")]
mod ffi {
    unsafe extern "C" {
        /// Frees what the calling thread no longer uses.
        pub safe fn mi_collect(force: bool);
    }
}

thread_local! {
    static LAST_COLLECT: Cell<Option<Instant>> = const { Cell::new(None) };
    static LAST_FORCED_COLLECT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Releases the calling thread's unused memory. This is rate-limited, so it can be called often.
pub fn collect() {
    let now = Instant::now();
    let is_due = |last: Option<Instant>, interval| last.is_none_or(|at| now - at >= interval);
    if is_due(LAST_COLLECT.get(), INTERVAL) {
        let force = is_due(LAST_FORCED_COLLECT.get(), FORCE_INTERVAL);
        if force {
            LAST_FORCED_COLLECT.set(Some(now));
        }
        LAST_COLLECT.set(Some(now));
        ffi::mi_collect(force);
    }
}
