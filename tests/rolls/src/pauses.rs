//! Measures this process's own scheduling delays. On a busy or suspended machine, they explain
//! latency that the server didn't cause.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const SLEEP: Duration = Duration::from_millis(10);

/// Measures delays on a background thread until it is dropped.
pub struct PauseMonitor(Arc<AtomicU64>);

impl PauseMonitor {
    pub fn start() -> Self {
        let longest = Arc::new(AtomicU64::new(0));
        let weak = Arc::downgrade(&longest);
        std::thread::spawn(move || {
            let mut before = Instant::now();
            while let Some(longest) = weak.upgrade() {
                std::thread::sleep(SLEEP);
                let late = before.elapsed().saturating_sub(SLEEP);
                longest.fetch_max(
                    u64::try_from(late.as_micros()).unwrap_or(u64::MAX),
                    Ordering::Relaxed,
                );
                before = Instant::now();
            }
        });
        Self(longest)
    }

    /// Returns the longest delay so far.
    pub fn longest(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }
}
