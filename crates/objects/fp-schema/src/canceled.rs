//! Cooperative cancellation for slow work on definitions.
//!
//! Canceled work returns an incomplete result, so only set the flag once the result is no longer
//! needed.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

thread_local! {
    static FLAG: RefCell<Arc<AtomicBool>> = RefCell::default();
}

/// Runs `work` with `flag` as this thread's cancellation flag.
pub fn with_flag<T>(flag: Arc<AtomicBool>, work: impl FnOnce() -> T) -> T {
    /// Restores the previous flag, even if `work` panics.
    struct RestoreFlag(Arc<AtomicBool>);
    impl Drop for RestoreFlag {
        fn drop(&mut self) {
            FLAG.set(std::mem::take(&mut self.0));
        }
    }
    let _restore = RestoreFlag(FLAG.replace(flag));
    work()
}

/// Runs `work` with cancellation disabled. Use this if other callers share the result.
pub fn suppress<T>(work: impl FnOnce() -> T) -> T {
    with_flag(Arc::default(), work)
}

/// Returns whether the current work has been canceled.
pub fn is_set() -> bool {
    FLAG.with_borrow(|flag| flag.load(Ordering::Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_is_scoped_to_closure() {
        let flag = Arc::new(AtomicBool::new(true));
        assert!(!is_set());
        with_flag(flag, || {
            assert!(is_set());
            suppress(|| assert!(!is_set()));
            assert!(is_set());
        });
        assert!(!is_set());
    }
}
