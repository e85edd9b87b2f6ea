//! The HTTP layer: request filters, content negotiation, encoding, watch streams, discovery and
//! health checks.
//!
//! `pipeline.rs` defines the steps of a request, and `mounts.rs` selects the surface that serves
//! it.
//!
//! Invariants:
//! - Every request is authorized, either here or by its external backend.
//! - We never redirect.
//! - Informer entries are sent as JSON without being parsed.
//!
//! This crate does not access registries or stores, and does not depend on the Workspace type.

mod authenticate;
pub mod body;
mod cached_body;
mod deadline;
mod discovery;
mod drain;
mod encode;
mod exchange;
mod external;
mod gzip;
pub mod health;
mod impersonate;
mod inflight;
mod list;
mod lookup;
mod mounts;
pub mod negotiate;
mod not_found;
mod openapi;
mod overhead;
mod paths;
mod pending_logins;
mod pipeline;
mod pprof;
mod resource;
pub mod response;
mod server;
mod starting;
mod statusz;
mod table;
mod watch;

pub use authenticate::{Anonymous, Authentication, ProxyHeaders};
pub use body::Body;
pub use deadline::DEADLINE;
pub use external::ExternalBackend;
pub use health::Health;
pub use mounts::{Mount, Mounts};
pub use paths::OpenId;
pub use server::{Config, Server};
pub use starting::StartupGate;
