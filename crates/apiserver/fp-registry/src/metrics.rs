//! Metrics and spans for store calls. As in k3s, the metrics use etcd's names regardless of the
//! actual store.

use std::sync::LazyLock;
use std::time::Instant;

use prometheus::{HistogramVec, IntCounterVec, register_histogram_vec, register_int_counter_vec};
use tracing::Instrument;

const BUCKETS_SECS: [f64; 8] = [0.001, 0.005, 0.025, 0.1, 0.4, 1.0, 5.0, 30.0];

static DURATION: LazyLock<HistogramVec> = LazyLock::new(|| {
    let (name, help) = ("etcd_request_duration_seconds", "How long calls to the store took.");
    register_histogram_vec!(name, help, &["operation"], BUCKETS_SECS.into())
        .expect("a valid metric")
});
static ERRORS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let (name, help) = ("etcd_request_errors_total", "Calls to the store that failed.");
    register_int_counter_vec!(name, help, &["operation"]).expect("a valid metric")
});

pub async fn observe<T, E>(
    operation: &'static str,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let started = Instant::now();
    let result = call.instrument(tracing::info_span!("store", operation)).await;
    DURATION.with_label_values(&[operation]).observe(started.elapsed().as_secs_f64());
    ERRORS.with_label_values(&[operation]).inc_by(result.is_err().into());
    result
}
