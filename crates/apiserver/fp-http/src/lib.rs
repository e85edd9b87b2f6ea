//! HTTP: the order of the filters, negotiation, encoding, watch streams, discovery, health.
//!
//! `pipeline.rs` has the order in which a request is handled, and `mounts.rs` selects its surface.
//!
//! Invariants: every request is authorized, here or by its external backend; we never redirect;
//! an entry's bytes are not parsed to be sent as JSON.
//! Deliberately absent: registries, stores, what a Workspace is.

pub mod answer;
pub mod body;
mod deadline;
mod discovery;
mod drain;
mod encode;
mod exchange;
mod external;
mod gzip;
pub mod health;
mod identity;
mod inflight;
mod list;
mod lookup;
mod mounts;
pub mod negotiate;
mod openapi;
mod packed;
mod paths;
mod pipeline;
mod pprof;
mod resource;
mod server;
mod spare;
mod starting;
mod statusz;
mod table;
mod unknown;
mod watch;

pub use body::Body;
pub use deadline::DEADLINE;
pub use external::External;
pub use health::Health;
pub use mounts::{Mount, Mounts};
pub use paths::OpenId;
pub use server::{Config, Server};
pub use starting::Starting;
