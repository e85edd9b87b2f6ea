//! Audit logging as in Kubernetes: a policy selects requests, a [`Record`] turns each one into
//! events, and every [`Sink`] passes the events to its [`Backend`].
//!
//! Invariant: when [`Receipt::wait`] returns, every blocking backend has taken the event, failed
//! or timed out.
//! Deliberately absent: HTTP, flags, what a workspace is.

mod encode;
pub mod file;
pub mod policy;
mod record;
pub mod sink;
pub mod webhook;

pub use policy::{Level, Policy, Stage};
pub use record::{Auditor, OBJECT_BYTES_MAX, Origin, Receipt, Record};
pub use sink::{Backend, Sink};
