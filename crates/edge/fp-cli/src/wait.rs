//! Polls the server until an object reaches a state or a deadline passes.

use std::time::{Duration, Instant};
use std::{fmt, thread};

/// Most objects are ready within milliseconds, so polling starts with a short interval.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// A time limit that several waits can share. It is displayed as its original timeout.
#[derive(Clone, Copy)]
pub struct Deadline {
    started: Instant,
    timeout: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout }
    }

    /// Returns a deadline that passes after `timeout`, or together with this one.
    pub fn at_most(self, timeout: Duration) -> Self {
        Self::after(timeout.min(self.remaining()))
    }

    pub fn has_passed(self) -> bool {
        self.remaining().is_zero()
    }

    /// Fetches a value until `done` accepts it or the deadline passes. Returns the last value in
    /// both cases, so that the caller can explain a timeout.
    pub fn poll<T, E>(
        self,
        fetch: impl Fn() -> Result<T, E>,
        done: impl Fn(&T) -> bool,
    ) -> Result<T, E> {
        let mut interval = POLL_INTERVAL_MIN;
        loop {
            let value = fetch()?;
            if done(&value) || self.has_passed() {
                return Ok(value);
            }
            thread::sleep(interval.min(self.remaining()));
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
        }
    }

    fn remaining(self) -> Duration {
        self.timeout.saturating_sub(self.started.elapsed())
    }
}

impl fmt::Display for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.timeout)
    }
}
