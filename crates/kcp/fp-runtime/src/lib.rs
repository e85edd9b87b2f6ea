//! The controller runtime: a keyed queue, workers and retries.
//!
//! Invariants:
//!
//! - A key is processed by at most one worker at a time.
//! - A key that is added while it is being processed is processed again.
//! - No task is spawned per key.
//! - If a reconcile panics, the key is retried and the worker keeps running.
//!
//! This crate does not depend on any particular controller or resource.

mod metrics;
pub mod queue;
pub mod reconciler;

pub use queue::Queue;
pub use reconciler::{Error, Next, Reconciler, Runner};
