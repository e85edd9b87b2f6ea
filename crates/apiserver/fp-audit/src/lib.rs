//! Kubernetes-compatible audit logging. A policy selects requests, a [`Record`] turns each request
//! into events, and every [`Sink`] passes the events to its [`Backend`].
//!
//! Invariant: when [`Receipt::wait`] returns, every blocking backend has written the event, failed
//! or timed out.
//!
//! This crate is independent of HTTP, flags and workspaces.

mod encode;
pub mod file;
pub mod policy;
mod record;
pub mod sink;
pub mod webhook;

pub use policy::{Level, Policy, Stage};
pub use record::{Auditor, OBJECT_BYTES_MAX, Origin, Receipt, Record};
pub use sink::{Backend, Sink};
