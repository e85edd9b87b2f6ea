//! The verbs over a [`Surface`]: create, update, patch, delete, deletecollection, get, list, watch,
//! subresources, reviews; and [`LocalClient`] for callers in the process.
//!
//! Invariants: every write of the program comes through here; there is one retry loop,
//! `rounds`; which error becomes which `Status` is decided in [`status`].
//! Deliberately absent: hyper, SQL, what a Workspace is.

pub mod context;
pub mod limits;
pub mod outbound;
pub mod read;
pub mod request;
pub mod response;
pub mod surface;

mod serve;

pub mod authorize;
pub mod report;
mod target;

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
pub use surface::{Directory, Located, Resolved, Resolver, Surface};
