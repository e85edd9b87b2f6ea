//! Fairness metrics, named after Kubernetes' API Priority and Fairness metrics.

use std::sync::LazyLock;

use prometheus::{
    Counter, Histogram, HistogramTimer, IntCounterVec, IntGauge, register_counter,
    register_histogram, register_int_counter_vec, register_int_gauge,
};

pub const QUEUE_FULL: &str = "queue-full";
pub const TIMED_OUT: &str = "time-out";

pub static REJECTED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let name = "apiserver_flowcontrol_rejected_requests_total";
    register_int_counter_vec!(name, "Requests rejected because no seat was available.", &["reason"])
        .expect("a valid metric")
});
pub static PACED: LazyLock<Counter> = LazyLock::new(|| {
    let name = "ferroplane_flowcontrol_paced_seconds_total";
    register_counter!(name, "How long requests of busy flows were delayed.")
        .expect("a valid metric")
});
static IN_QUEUE: LazyLock<IntGauge> = LazyLock::new(|| {
    let name = "apiserver_flowcontrol_current_inqueue_requests";
    register_int_gauge!(name, "Requests waiting for a seat.").expect("a valid metric")
});
static WAIT_DURATION: LazyLock<Histogram> = LazyLock::new(|| {
    let name = "apiserver_flowcontrol_request_wait_duration_seconds";
    register_histogram!(name, "How long queued requests waited.").expect("a valid metric")
});

/// Makes the series appear at zero, so that their first increase shows up in a rate.
pub fn register() {
    for reason in [QUEUE_FULL, TIMED_OUT] {
        REJECTED.with_label_values(&[reason]);
    }
    LazyLock::force(&PACED);
    LazyLock::force(&IN_QUEUE);
    LazyLock::force(&WAIT_DURATION);
}

/// Counts a request as waiting until this is dropped.
pub struct QueuedGuard {
    _timer: HistogramTimer,
}

impl QueuedGuard {
    pub fn begin() -> Self {
        IN_QUEUE.inc();
        Self { _timer: WAIT_DURATION.start_timer() }
    }
}

impl Drop for QueuedGuard {
    fn drop(&mut self) {
        IN_QUEUE.dec();
    }
}
