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

pub mod context;
pub mod limits;
pub mod read;
pub mod request;
pub mod response;
pub mod surface;
pub mod webhook_client;

mod serve;

pub mod authorize;
pub mod report;
mod resolved_request;

mod conversion;
pub mod view;

pub mod write;

mod reviews;
mod scale;

pub mod local;
pub mod status;

pub use context::RequestContext;
pub use local::LocalClient;
pub use report::ALL_REQUESTS;
pub use serve::serve;
pub use surface::{ClusterLocation, Directory, Resolution, Resolver, Surface};
