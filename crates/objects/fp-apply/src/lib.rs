//! Server-side apply: tracks which manager owns each field, merges applied configurations and
//! detects conflicts.
//!
//! [`FieldManager`] is the entry point. Its `update` method records the fields that a create,
//! update or patch changed, and `apply` merges an applied configuration. It builds on the
//! [`Updater`](updater::Updater), which handles field sets and API versions, and on schema-aware
//! operations on values.
//!
//! All rules follow `sigs.k8s.io/structured-merge-diff/v6` and
//! `k8s.io/apimachinery/pkg/util/managedfields`. Recursion over values is bounded by the nesting
//! limit for request bodies, and recursion over stored or parsed sets by [`set::DEPTH_MAX`]. This
//! crate does no I/O.

mod cap;
pub mod conflict;
pub mod element;
pub mod field_manager;
mod last_applied;
pub mod managed;
pub mod scale;
pub mod set;
mod typed;
pub mod updater;
pub mod value;

pub use conflict::Conflicts;
pub use element::Element;
pub use field_manager::{Error, FieldManager};
pub use managed::{ManagedFields, Manager};
pub use set::Set;
pub use updater::{ConvertError, Converter};

#[cfg(test)]
mod tests;
