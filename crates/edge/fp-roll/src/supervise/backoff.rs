//! Spaces out repairs that fail or do not last, so that a crash loop costs little.

use std::time::{Duration, Instant};

use crate::error::Error;
use crate::limits;

#[derive(Default)]
pub struct Backoff {
    last_ended: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    /// Runs a repair, or skips it if the pause is not over.
    pub fn run(&mut self, repair: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let waited = self.last_ended.map_or(Duration::MAX, |ended| ended.elapsed());
        if waited < self.pause {
            return Ok(());
        }
        let outcome = repair();
        *self = Self { last_ended: Some(Instant::now()), pause: next_pause(self.pause, waited) };
        outcome
    }
}

/// A repair that was due as soon as the last pause was over is part of a loop.
fn next_pause(pause: Duration, waited: Duration) -> Duration {
    match waited < pause + limits::STABLE {
        true => (2 * pause).clamp(limits::BACKOFF_FIRST, limits::BACKOFF_MAX),
        false => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_in_a_loop_and_end_with_it() {
        let in_loop = |pause: &Duration| Some(next_pause(*pause, *pause + limits::SUPERVISE_EVERY));
        let pauses = std::iter::successors(Some(Duration::ZERO), in_loop).take(9);
        let millis: Vec<_> = pauses.map(|pause| pause.as_millis()).collect();
        assert_eq!(millis, [0, 250, 500, 1000, 2000, 4000, 8000, 10_000, 10_000]);
        assert_eq!(next_pause(limits::BACKOFF_MAX, Duration::from_secs(60)), Duration::ZERO);
    }
}
