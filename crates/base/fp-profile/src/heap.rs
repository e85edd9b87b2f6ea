//! The heap profile. Like Go's runtime, an allocator wrapper records stack traces for a sample of
//! the live allocations.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU16};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::format::Builder;

/// The mean number of allocated bytes between two samples.
const PERIOD_BYTES: f64 = 512.0 * 1024.0;
const FRAMES_MAX: usize = 48;
const FILTER_BITS: u32 = 16;

static ENABLED: AtomicBool = AtomicBool::new(false);
/// The sampled allocations that are still live, by address. The standard mutex never allocates.
static SAMPLES: Mutex<BTreeMap<usize, Sample>> = Mutex::new(BTreeMap::new());
/// The number of samples per address hash. This lets most deallocations skip the lock.
static FILTER: [AtomicU16; 1 << FILTER_BITS] = [const { AtomicU16::new(0) }; 1 << FILTER_BITS];

thread_local! {
    static BYTES_UNTIL_SAMPLE: Cell<usize> = const { Cell::new(PERIOD_BYTES as usize) };
    /// Set while the profiler runs, because it allocates too.
    static IN_PROFILER: Cell<bool> = const { Cell::new(false) };
}

/// An allocator whose allocations are sampled once [`enable`] has been called.
pub struct SamplingAllocator<A>(pub A);

#[derive(Clone)]
struct Sample {
    bytes: usize,
    stack: Vec<usize>,
}

pub fn enable() {
    ENABLED.store(true, Relaxed);
}

/// Encodes a profile of the memory in use. This blocks while it reads the symbol table.
pub fn profile() -> Vec<u8> {
    let mut live = Vec::new();
    with_samples(|samples| live.extend(samples.values().cloned()));
    let types = [("inuse_objects", "count"), ("inuse_space", "bytes")];
    let mut profile = Builder::new(types, PERIOD_BYTES as i64);
    for Sample { bytes, stack } in live {
        // A sample represents 1/p allocations, where p is its probability of being sampled.
        let count = -1.0 / (-(bytes as f64) / PERIOD_BYTES).exp_m1();
        profile.add(&stack, [count as i64, (count * bytes as f64) as i64]);
    }
    profile.encode(Duration::ZERO)
}

// SAFETY: every method passes its arguments to the inner allocator unchanged and returns its result.
// The bookkeeping only uses addresses as numbers.
#[expect(unsafe_code, reason = "GlobalAlloc is an unsafe trait")]
unsafe impl<A: GlobalAlloc> GlobalAlloc for SamplingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        on_alloc(unsafe { self.0.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        on_alloc(unsafe { self.0.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        on_free(pointer);
        unsafe { self.0.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        on_free(pointer);
        on_alloc(unsafe { self.0.realloc(pointer, layout, bytes) }, bytes)
    }
}

#[inline]
fn on_alloc(pointer: *mut u8, bytes: usize) -> *mut u8 {
    if ENABLED.load(Relaxed) {
        count(pointer.addr(), bytes);
    }
    pointer
}

#[inline]
fn on_free(pointer: *mut u8) {
    if ENABLED.load(Relaxed) {
        forget(pointer.addr());
    }
}

#[cold]
#[inline(never)]
fn count(address: usize, bytes: usize) {
    if let Some(left) = BYTES_UNTIL_SAMPLE.get().checked_sub(bytes) {
        return BYTES_UNTIL_SAMPLE.set(left);
    }
    if address == 0 || IN_PROFILER.replace(true) {
        return;
    }
    BYTES_UNTIL_SAMPLE.set((-fastrand::f64().max(f64::EPSILON).ln() * PERIOD_BYTES) as usize);
    // Unwind before taking our lock: the unwinder has a lock of its own, under which it allocates.
    let mut stack = Vec::with_capacity(FRAMES_MAX);
    backtrace::trace(|frame| {
        stack.push(frame.ip().addr());
        stack.len() < FRAMES_MAX
    });
    IN_PROFILER.set(false);
    with_samples(|samples| {
        if samples.insert(address, Sample { bytes, stack }).is_none() {
            filter(address).fetch_add(1, Relaxed);
        }
    });
}

#[cold]
#[inline(never)]
fn forget(address: usize) {
    if filter(address).load(Relaxed) > 0 {
        with_samples(|samples| {
            if samples.remove(&address).is_some() {
                filter(address).fetch_sub(1, Relaxed);
            }
        });
    }
}

fn filter(address: usize) -> &'static AtomicU16 {
    &FILTER[((address as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - FILTER_BITS)) as usize]
}

fn with_samples(change: impl FnOnce(&mut BTreeMap<usize, Sample>)) {
    if !IN_PROFILER.replace(true) {
        change(&mut SAMPLES.lock().unwrap_or_else(PoisonError::into_inner));
        IN_PROFILER.set(false);
    }
}
