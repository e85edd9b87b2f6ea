//! Implements the Kubernetes verbs on top of a [`Surface`]: create, update, patch, delete,
//! deletecollection, get, list and watch, as well as subresources and reviews. In-process callers
//! use [`LocalClient`].
//!
//! Invariants:
//! - Every write in the server goes through this crate.
//! - `retry` contains the only conflict retry loop.
//! - Only [`status`] converts registry errors into a `Status`.
//!
//! This crate is independent of hyper, SQL and the Workspace type.

pub mod authorize;
pub mod context;
mod conversion;
pub mod limits;
pub mod local;
pub mod read;
pub mod report;
pub mod request;
mod resolved_request;
pub mod response;
mod reviews;
mod scale;
mod serve;
pub mod status;
pub mod surface;
mod token_request;
pub mod view;
pub mod webhook_client;
pub mod write;

pub use context::RequestContext;
pub use local::LocalClient;
pub use report::ALL_REQUESTS;
pub use serve::serve;
pub use surface::{ClusterLocation, Directory, Resolution, Resolver, Surface};
