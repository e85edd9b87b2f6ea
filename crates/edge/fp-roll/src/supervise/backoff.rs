//! Exponential backoff for repairs, which keeps a crash loop cheap.

use std::time::{Duration, Instant};

use crate::error::Error;
use crate::limits;

#[derive(Default)]
pub struct Backoff {
    last_finished: Option<Instant>,
    delay: Duration,
}

impl Backoff {
    /// Runs a repair, or skips it if the backoff delay has not elapsed.
    pub fn run(&mut self, repair: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let waited = self.last_finished.map_or(Duration::MAX, |finished| finished.elapsed());
        if waited < self.delay {
            return Ok(());
        }
        let outcome = repair();
        *self = Self { last_finished: Some(Instant::now()), delay: next_delay(self.delay, waited) };
        outcome
    }
}

/// Doubles the delay if a repair was needed soon after the last delay elapsed, which indicates a
/// crash loop. Otherwise resets it.
fn next_delay(delay: Duration, waited: Duration) -> Duration {
    match waited < delay + limits::STABLE_AFTER {
        true => (2 * delay).clamp(limits::BACKOFF_FIRST, limits::BACKOFF_MAX),
        false => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_during_crash_loop_then_resets() {
        let in_loop =
            |delay: &Duration| Some(next_delay(*delay, *delay + limits::SUPERVISE_INTERVAL));
        let delays = std::iter::successors(Some(Duration::ZERO), in_loop).take(9);
        let millis: Vec<_> = delays.map(|delay| delay.as_millis()).collect();
        assert_eq!(millis, [0, 250, 500, 1000, 2000, 4000, 8000, 10_000, 10_000]);
        assert_eq!(next_delay(limits::BACKOFF_MAX, Duration::from_secs(60)), Duration::ZERO);
    }
}
