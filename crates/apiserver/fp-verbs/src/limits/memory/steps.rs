//! Keeps long work from delaying other requests.
//!
//! A step is what a request does between two waits. It is expected to take long if the request is
//! large, or if a recent step of the same user did.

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

use crate::limits::pool::part_of_cores;

/// A request that holds this much works in steps that may take long.
pub(super) const LONG_WORK_BYTES: usize = 512 << 10;
/// A step that uses more CPU time than this is long.
pub(super) const LONG_STEP: Duration = Duration::from_millis(8);
/// After a step that took longer by the clock, every step is measured, after others a sample.
const SUSPICIOUS_STEP: Duration = Duration::from_millis(40);
/// How long a long step waits for long steps of other users.
const TURN_WAIT: Duration = Duration::from_secs(1);
/// After a long step, more are expected from the same user for this long.
const LONG_STEPS_EXPECTED: Duration = Duration::from_secs(10);

/// How long the steps of one user's requests take.
pub(super) struct StepTimes {
    /// How many long steps run at once.
    long: Semaphore,
    latest: Mutex<Option<Latest>>,
}

/// The latest step that took long by the clock.
struct Latest {
    ended: Instant,
    took: Duration,
    /// Whether it also used much CPU time.
    is_long: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Expected {
    Short,
    /// A step took long, but perhaps only because the machine is busy: the next one is measured.
    Unclear,
    Long,
}

impl Default for StepTimes {
    fn default() -> Self {
        Self { long: Semaphore::new(part_of_cores(4)), latest: Mutex::default() }
    }
}

impl StepTimes {
    fn expected(&self) -> Expected {
        match &*self.latest.lock() {
            Some(latest) if latest.ended.elapsed() < LONG_STEPS_EXPECTED => match latest.is_long {
                true => Expected::Long,
                false if latest.took > SUSPICIOUS_STEP || is_in_sample() => Expected::Unclear,
                false => Expected::Short,
            },
            _ => Expected::Short,
        }
    }

    fn note(&self, took: Duration, is_long: bool) {
        if is_long || self.expected() != Expected::Long {
            *self.latest.lock() = Some(Latest { ended: Instant::now(), took, is_long });
        }
    }

    /// Whether the next step of a request that holds this much memory may take long.
    pub(super) fn works_long(&self, held_bytes: usize) -> bool {
        self.expected_of(held_bytes) == Expected::Long
    }

    fn expected_of(&self, held_bytes: usize) -> Expected {
        if held_bytes >= LONG_WORK_BYTES { Expected::Long } else { self.expected() }
    }

    /// Runs `work` step by step. Long steps of all users take turns through `long_steps`.
    pub(super) async fn work<T>(
        &self,
        long_steps: &Semaphore,
        held_bytes: impl Fn() -> usize,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        loop {
            let expected = self.expected_of(held_bytes());
            let turn = match expected {
                Expected::Long => {
                    let of_user = self.long.acquire().await;
                    // Some work has no budget.
                    Some((of_user, timeout(TURN_WAIT, long_steps.acquire()).await))
                }
                Expected::Short | Expected::Unclear => None,
            };
            let began = Instant::now();
            // Reading the CPU time is a system call, too slow for each step of every request.
            let used = (expected != Expected::Short).then(cpu_time);
            let step = poll_fn(|cx| {
                Poll::Ready(match turn {
                    Some(_) => apart(|| work.as_mut().poll(cx)),
                    None => work.as_mut().poll(cx),
                })
            });
            let step = step.await;
            drop(turn);
            let took = began.elapsed();
            if took > LONG_STEP {
                self.note(
                    took,
                    used.is_some_and(|used| cpu_time().saturating_sub(used) > LONG_STEP),
                );
            }
            if let Poll::Ready(done) = step {
                return done;
            }
            woken().await;
        }
    }
}

/// Picks one of eight steps, at random, so that clients cannot time their long steps to avoid being
/// measured.
fn is_in_sample() -> bool {
    RandomState::new().hash_one(0).is_multiple_of(8)
}

/// The CPU time of the current thread.
pub(super) fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Runs long work while another thread takes over the other tasks of this one.
fn apart<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => block_in_place(work),
    }
}

/// Waits until something wakes the task.
async fn woken() {
    let mut slept = false;
    poll_fn(|_| match std::mem::replace(&mut slept, true) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}
