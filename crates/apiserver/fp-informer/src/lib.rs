//! An in-memory copy of the store across all clusters.
//!
//! Each resource has a table of objects and a bounded ring of recent changes. Watchers read the
//! ring through cursors, and observers keep derived indexes up to date.
//!
//! Invariants:
//! - Changes are applied in revision order.
//! - Observers see a change before any reader does.
//! - No queue is unbounded. A cursor that falls behind gets an error instead.
//! - There are no per-cluster tasks, registrations or metrics.
//!
//! This crate is independent of storage keys and of the code that feeds or reads it.

pub mod change;
pub mod cursor;
pub mod entry;
pub mod informer;
mod notifier;
mod ring;
mod subscription;
pub mod table;

pub use change::{Change, ChangeKind};
pub use cursor::{Cursor, WATCH_BATCH_BYTES};
pub use entry::{Entry, ObjectKey, TableId};
pub use informer::{Event, Informer};
pub use notifier::Observer;
pub use table::{ClusterSource, LaggedError, ListResult, Query, Table};
