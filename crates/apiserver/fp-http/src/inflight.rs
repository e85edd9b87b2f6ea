//! Counts in-flight requests, for `/metrics` and for graceful shutdown.

use prometheus::{
    IntCounter, IntGauge, Registry, register_int_counter_with_registry,
    register_int_gauge_vec_with_registry, register_int_gauge_with_registry,
};

pub struct Inflight {
    pub registry: Registry,
    pub panics: IntCounter,
    reads: IntGauge,
    writes: IntGauge,
    long_running: IntGauge,
}

/// Counts a request until this is dropped.
pub struct InflightGuard(IntGauge);

impl Inflight {
    pub fn new() -> Self {
        Self::register(Registry::new()).expect("valid metrics")
    }

    fn register(registry: Registry) -> prometheus::Result<Self> {
        let requests = register_int_gauge_vec_with_registry!(
            "apiserver_current_inflight_requests",
            "Requests in progress, excluding watches.",
            &["request_kind"],
            registry
        )?;
        Ok(Self {
            reads: requests.with_label_values(&["readOnly"]),
            writes: requests.with_label_values(&["mutating"]),
            long_running: register_int_gauge_with_registry!(
                "apiserver_longrunning_requests",
                "Open watches.",
                registry
            )?,
            panics: register_int_counter_with_registry!(
                "apiserver_panics_total",
                "Requests whose handler panicked.",
                registry
            )?,
            registry,
        })
    }

    pub fn request(&self, method: &http::Method) -> InflightGuard {
        InflightGuard::new(if method.is_safe() { &self.reads } else { &self.writes })
    }

    pub fn long_running(&self) -> InflightGuard {
        InflightGuard::new(&self.long_running)
    }

    pub fn n_long_running(&self) -> usize {
        self.long_running.get() as usize
    }

    pub fn is_empty(&self) -> bool {
        self.reads.get() + self.writes.get() + self.long_running.get() == 0
    }
}

impl InflightGuard {
    fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for InflightGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}
