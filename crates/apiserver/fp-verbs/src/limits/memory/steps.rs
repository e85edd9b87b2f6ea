//! Keeps CPU-heavy requests from delaying other requests.
//!
//! A step is a single poll of a request's future. We expect it to be long if the request is large,
//! or if the same user recently had a long step.

use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::limits::pool::fraction_of_cores;

/// The steps of a request that has reserved this much memory are expected to be long.
pub(super) const LONG_WORK_BYTES: usize = 512 << 10;
/// A step that uses more CPU time than this is long.
pub(super) const LONG_STEP: Duration = Duration::from_millis(8);
/// After a step that exceeds this wall-clock time, we measure the CPU time of every step. After a
/// moderately slow step, we only measure a sample.
const SUSPICIOUS_STEP: Duration = Duration::from_millis(40);
/// How long a long step waits for long steps of other users.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// After a long step, more are expected from the same user for this long.
const LONG_STEPS_EXPECTED: Duration = Duration::from_secs(10);

/// Predicts the duration of a user's steps and limits the long ones.
pub(super) struct StepScheduler {
    /// Limits the number of this user's concurrent long steps.
    long: Semaphore,
    latest: Mutex<Option<SlowStep>>,
}

/// The most recent step whose wall-clock time exceeded [`LONG_STEP`].
struct SlowStep {
    ended: Instant,
    elapsed: Duration,
    /// Whether its CPU time also exceeded [`LONG_STEP`].
    is_long: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Prediction {
    Short,
    /// A step was slow, but perhaps only because the machine is busy. The next step's CPU time is
    /// measured.
    Unclear,
    Long,
}

impl Default for StepScheduler {
    fn default() -> Self {
        Self { long: Semaphore::new(fraction_of_cores(4)), latest: Mutex::default() }
    }
}

impl StepScheduler {
    fn predict(&self) -> Prediction {
        match &*self.latest.lock() {
            Some(latest) if latest.ended.elapsed() < LONG_STEPS_EXPECTED => match latest.is_long {
                true => Prediction::Long,
                false if latest.elapsed > SUSPICIOUS_STEP || is_in_sample() => Prediction::Unclear,
                false => Prediction::Short,
            },
            _ => Prediction::Short,
        }
    }

    fn record_slow_step(&self, elapsed: Duration, is_long: bool) {
        if is_long || self.predict() != Prediction::Long {
            *self.latest.lock() = Some(SlowStep { ended: Instant::now(), elapsed, is_long });
        }
    }

    /// Returns whether the next step of a request with this much reserved memory is expected to be
    /// long.
    pub(super) fn expects_long_step(&self, held_bytes: usize) -> bool {
        self.predict_for(held_bytes) == Prediction::Long
    }

    fn predict_for(&self, held_bytes: usize) -> Prediction {
        if held_bytes >= LONG_WORK_BYTES { Prediction::Long } else { self.predict() }
    }

    /// Runs `work` step by step. `long_steps` limits the concurrent long steps across all users.
    pub(super) async fn run_steps<T>(
        &self,
        long_steps: &Semaphore,
        held_bytes: impl Fn() -> usize,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        loop {
            let prediction = self.predict_for(held_bytes());
            let permits = match prediction {
                Prediction::Long => {
                    let user_permit = self.long.acquire().await;
                    // Other users' steps are not all bounded in time, so proceed anyway after a
                    // timeout.
                    Some((user_permit, timeout(PERMIT_TIMEOUT, long_steps.acquire()).await))
                }
                Prediction::Short | Prediction::Unclear => None,
            };
            let started = Instant::now();
            // Reading the CPU time is a system call, too slow for each step of every request.
            let cpu_start = (prediction != Prediction::Short).then(cpu_time);
            let step = poll_fn(|cx| {
                Poll::Ready(match permits {
                    Some(_) => run_blocking(|| work.as_mut().poll(cx)),
                    None => work.as_mut().poll(cx),
                })
            });
            let step = step.await;
            drop(permits);
            let elapsed = started.elapsed();
            if elapsed > LONG_STEP {
                self.record_slow_step(
                    elapsed,
                    cpu_start
                        .is_some_and(|cpu_start| cpu_time().saturating_sub(cpu_start) > LONG_STEP),
                );
            }
            if let Poll::Ready(output) = step {
                return output;
            }
            wait_for_wakeup().await;
        }
    }
}

/// Picks one of eight steps, at random, so that clients cannot time their long steps to avoid being
/// measured.
fn is_in_sample() -> bool {
    RandomState::new().hash_one(0).is_multiple_of(8)
}

/// Returns the CPU time of the current thread.
pub(super) fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Runs blocking work after handing this thread's other tasks to another thread.
fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => block_in_place(work),
    }
}

/// Waits until something wakes the task.
async fn wait_for_wakeup() {
    let mut slept = false;
    poll_fn(|_| match std::mem::replace(&mut slept, true) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}
