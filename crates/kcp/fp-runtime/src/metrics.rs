//! Controller queue metrics, named as in client-go's workqueue.

use std::sync::LazyLock;

use prometheus::{
    Gauge, GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec, register_gauge_vec,
    register_histogram_vec, register_int_counter, register_int_counter_vec,
};

const BUCKETS_SECS: [f64; 6] = [0.001, 0.01, 0.1, 1.0, 10.0, 60.0];

static FAMILIES: LazyLock<Families> =
    LazyLock::new(|| Families::register().expect("valid metrics"));

pub struct Metrics {
    pub adds: IntCounter,
    pub retries: IntCounter,
    pub queue_duration: Histogram,
    pub work_duration: Histogram,
    pub depth: Gauge,
    pub longest_running: Gauge,
    pub panics: IntCounter,
}

struct Families {
    adds: IntCounterVec,
    retries: IntCounterVec,
    queue_duration: HistogramVec,
    work_duration: HistogramVec,
    depth: GaugeVec,
    longest_running: GaugeVec,
    panics: IntCounter,
}

impl Metrics {
    pub fn for_queue(queue: &str) -> Self {
        let (all, name) = (&*FAMILIES, &[queue]);
        Self {
            adds: all.adds.with_label_values(name),
            retries: all.retries.with_label_values(name),
            queue_duration: all.queue_duration.with_label_values(name),
            work_duration: all.work_duration.with_label_values(name),
            depth: all.depth.with_label_values(name),
            longest_running: all.longest_running.with_label_values(name),
            panics: all.panics.clone(),
        }
    }
}

impl Families {
    fn register() -> prometheus::Result<Self> {
        let counter = |name: &str, help| register_int_counter_vec!(name, help, &["name"]);
        let gauge = |name: &str, help| register_gauge_vec!(name, help, &["name"]);
        let histogram =
            |name: &str, help| register_histogram_vec!(name, help, &["name"], BUCKETS_SECS.into());
        Ok(Self {
            adds: counter("workqueue_adds_total", "Number of keys added to the queue.")?,
            retries: counter(
                "workqueue_retries_total",
                "Number of retries after a failed reconcile.",
            )?,
            queue_duration: histogram("workqueue_queue_duration_seconds", "How long keys waited.")?,
            work_duration: histogram(
                "workqueue_work_duration_seconds",
                "How long reconciles took.",
            )?,
            depth: gauge("workqueue_depth", "Number of queued keys, including the backlog.")?,
            longest_running: gauge(
                "workqueue_longest_running_processor_seconds",
                "The age of the oldest running reconcile.",
            )?,
            panics: register_int_counter!(
                "ferroplane_controller_panics_total",
                "Number of reconciles that panicked and were retried."
            )?,
        })
    }
}
