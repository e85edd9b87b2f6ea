//! Steps the wall clock of this process by replacing the C library's `clock_gettime`.

use std::sync::atomic::{AtomicI64, Ordering};

static OFFSET_SECS: AtomicI64 = AtomicI64::new(0);

/// Sets how far the wall clock of this process is ahead of the machine's.
pub fn step_clock(secs: i64) {
    OFFSET_SECS.store(secs, Ordering::Relaxed);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(
    clock: libc::clockid_t,
    time: *mut libc::timespec,
) -> libc::c_int {
    // SAFETY: the caller passes a writable `timespec`, which the kernel fills in on success.
    unsafe {
        if libc::syscall(libc::SYS_clock_gettime, clock, time) != 0 {
            return -1;
        }
        if clock == libc::CLOCK_REALTIME {
            (*time).tv_sec += OFFSET_SECS.load(Ordering::Relaxed);
        }
    }
    0
}
