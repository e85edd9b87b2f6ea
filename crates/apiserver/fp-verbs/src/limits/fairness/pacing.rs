//! Slows down busy flows while quiet ones are active, so that a quiet request finds an idle thread.
//!
//! Every flow and every user has a budget of thread time, a token bucket kept as a single
//! timestamp. A unit of work is a request's handler or one frame of a streamed response. It reserves
//! the time it expects to take, sleeps until the budget covers that, and pays the difference later.
//!
//! Invariant: a request only sleeps between units. Within one it can hold a store connection or a
//! lock that other tenants need.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::Sleep;

use super::metrics;
use crate::report::usage::Meter;

/// A duration, or a time since [`EPOCH`].
type Nanos = i64;

const MILLI: Nanos = 1_000_000;
/// An unused budget accumulates for this long.
const BURST: Nanos = 200 * MILLI;
/// How long after its last request a quiet account counts as active.
const QUIET_FOR: Nanos = 2_000 * MILLI;
/// The estimated unmeasured cost of a poll: TLS, HTTP framing and the store's threads.
const POLL_OVERHEAD: Nanos = 15_000;
/// The maximum charge for one poll. Polls are measured in wall-clock time, which includes any
/// stalls of the machine.
const POLL_MAX: Nanos = 50 * MILLI;
/// The longest delay, so that cancelled requests cannot pile up debt.
const DELAY_MAX: Nanos = 4_000 * MILLI;

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The state shared by all flow budgets or by all user budgets.
pub(super) struct Rate {
    /// How many cores each account may keep busy.
    cores: f64,
    /// The quiet account that made the latest request, and until when it counts as active.
    quiet_key: AtomicU64,
    quiet_until: AtomicI64,
}

pub(super) struct Budget {
    key: u64,
    rate: Arc<Rate>,
    state: Mutex<State>,
}

struct State {
    /// When the budget will have covered all units so far.
    spent_until: Nanos,
    /// A moving average of the cost of a unit.
    mean_cost: Nanos,
}

/// Measures the units of one request, and delays them if they exceed a budget.
pub struct Pacer {
    meter: Meter,
    /// The budgets of the flow and the user.
    budgets: Option<[Arc<Budget>; 2]>,
    /// The amount that the current unit has reserved from each budget.
    reserved: [Option<Nanos>; 2],
    /// The time that the current unit has taken.
    used: Nanos,
    delay: Option<Pin<Box<Sleep>>>,
}

impl Pacer {
    /// Creates a pacer that measures time but never delays.
    pub fn unlimited(meter: Meter) -> Self {
        Self { meter, budgets: None, reserved: [None; 2], used: 0, delay: None }
    }

    pub(super) fn set_budgets(&mut self, budgets: [Arc<Budget>; 2]) {
        self.budgets = Some(budgets);
    }

    /// Records a request. If its flow or user is quiet, busy ones are paced for a while.
    pub(super) fn record_request(&self, at: Instant) {
        self.budgets.iter().flatten().for_each(|budget| budget.record_request(since_epoch(at)));
    }

    /// Waits until the budgets cover the next unit of work.
    pub fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(cx));
            }
            self.delay = self.reserve().map(|delay| Box::pin(tokio::time::sleep(delay)));
            if self.delay.is_none() {
                return Poll::Ready(());
            }
        }
    }

    /// Runs one unit of work and charges its time.
    pub async fn measure<T>(&mut self, mut work: Pin<&mut impl Future<Output = T>>) -> T {
        poll_fn(|cx| self.poll_measured(|| work.as_mut().poll(cx))).await
    }

    /// Charges the time of one poll. The unit ends when the poll is ready.
    pub fn poll_measured<T>(&mut self, poll: impl FnOnce() -> Poll<T>) -> Poll<T> {
        let started = Instant::now();
        let polled = poll();
        self.used +=
            (self.meter.add_since(started).as_nanos() as Nanos).min(POLL_MAX) + POLL_OVERHEAD;
        // A watch whose selector matches nothing works without ever finishing a frame.
        if polled.is_ready() || self.used > POLL_MAX {
            self.settle(polled.is_pending());
        }
        polled
    }

    fn settle(&mut self, continues: bool) {
        let used = std::mem::take(&mut self.used);
        for (budget, reserved) in self.budgets.iter().flatten().zip(&mut self.reserved) {
            budget.settle(std::mem::replace(reserved, continues.then_some(0)).unwrap_or(0), used);
        }
    }

    /// Reserves from each budget in order until one requires a delay. The flow's budget comes
    /// first, so that its backlog does not hold up the user's other flows.
    fn reserve(&mut self) -> Option<Duration> {
        let budgets = self.budgets.iter().flatten().zip(&mut self.reserved);
        for (budget, reserved) in budgets.filter(|(_, reserved)| reserved.is_none()) {
            let (cost, delay) = budget.reserve(since_epoch(Instant::now()));
            *reserved = Some(cost);
            if delay > 0 {
                let delay = Duration::from_nanos(delay.unsigned_abs());
                metrics::PACED.inc_by(delay.as_secs_f64());
                return Some(delay);
            }
        }
        None
    }
}

impl Drop for Pacer {
    /// Charges a cancelled request for the work it has done.
    fn drop(&mut self) {
        if self.used > 0 {
            self.settle(false);
        }
    }
}

impl Rate {
    pub(super) fn new(cores: f64) -> Arc<Self> {
        Arc::new(Self { cores, quiet_key: AtomicU64::new(0), quiet_until: AtomicI64::new(0) })
    }
}

impl Budget {
    pub(super) fn new(key: u64, rate: Arc<Rate>) -> Arc<Self> {
        Arc::new(Self { key, rate, state: Mutex::new(State { spent_until: -BURST, mean_cost: 0 }) })
    }

    /// Returns whether a request is still using the budget or it has not fully refilled.
    pub(super) fn is_in_use(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
            || self.state.lock().spent_until > since_epoch(Instant::now()) - BURST
    }

    fn record_request(&self, now: Nanos) {
        if self.state.lock().spent_until < now - BURST / 2 {
            self.rate.quiet_key.store(self.key, Relaxed);
            self.rate.quiet_until.store(now + QUIET_FOR, Relaxed);
        }
    }

    /// Returns the cost that was reserved for a unit, and how long the unit must wait.
    fn reserve(&self, now: Nanos) -> (Nanos, Nanos) {
        let rate = &self.rate;
        let is_contended =
            now < rate.quiet_until.load(Relaxed) && rate.quiet_key.load(Relaxed) != self.key;
        let state = &mut *self.state.lock();
        let start =
            state.spent_until.clamp(now - BURST, if is_contended { now + DELAY_MAX } else { now });
        state.spent_until = start + state.mean_cost;
        (state.mean_cost, start - now)
    }

    fn settle(&self, reserved: Nanos, elapsed: Nanos) {
        let cost = (elapsed as f64 / self.rate.cores) as Nanos;
        let state = &mut *self.state.lock();
        state.spent_until += cost - reserved;
        state.mean_cost += (cost - state.mean_cost) / 32;
    }
}

fn since_epoch(at: Instant) -> Nanos {
    at.saturating_duration_since(*EPOCH).as_nanos() as Nanos
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs units of 1 ms for ten seconds with a budget of a quarter of a core. Returns the
    /// percentage of the time that they got.
    fn cpu_percent(has_quiet_neighbour: bool) -> i64 {
        let rate = Rate::new(0.25);
        let (busy, quiet) = (Budget::new(1, rate.clone()), Budget::new(2, rate));
        let (mut now, mut n_units) = (0, 0);
        while now < 10_000 * MILLI {
            busy.record_request(now);
            if has_quiet_neighbour && n_units % 100 == 0 {
                quiet.record_request(now);
                assert!(quiet.reserve(now).1 <= 0, "the quiet flow was delayed");
            }
            let (reserved, delay) = busy.reserve(now);
            busy.settle(reserved, MILLI);
            now += delay.max(0) + MILLI;
            n_units += 1;
        }
        n_units / 100
    }

    #[test]
    fn a_busy_flow_is_only_slowed_down_for_a_quiet_one() {
        assert_eq!((cpu_percent(false), cpu_percent(true)), (100, 25));
    }
}
