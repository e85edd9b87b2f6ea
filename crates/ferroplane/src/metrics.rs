//! The series of `/metrics` that no other part of the program adds.

use std::fmt::Write;
use std::sync::Arc;

use fp_registry::StoreBackend;

/// What appends them to the page.
pub fn source(backend: Arc<StoreBackend>) -> Arc<dyn Fn(&mut String) + Send + Sync> {
    Arc::new(move |out| {
        for (name, kind, help, value) in [
            (
                "ferroplane_controller_panics_total",
                "counter",
                "Passes of controllers that panicked; each is retried.",
                fp_runtime::panics(),
            ),
            (
                "ferroplane_observer_panics_total",
                "counter",
                "Changes at which an index or a controller's feed panicked; each is retried.",
                backend.informer().n_panics(),
            ),
            (
                "ferroplane_unreadable_objects",
                "gauge",
                "Stored objects that cannot be read; lists name them in a warning.",
                backend.n_unreadable() as u64,
            ),
        ] {
            let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}");
        }
    })
}
