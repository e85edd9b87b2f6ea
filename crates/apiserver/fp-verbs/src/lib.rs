//! The verbs over a [`Surface`]: create, update, patch, delete, deletecollection, get, list, watch,
//! subresources, reviews; and [`LocalClient`] for callers in the process.
//!
//! Invariants: every write of the program comes through here; there is one retry loop,
//! `rounds`; which error becomes which `Status` is decided in [`status`].
//! Deliberately absent: hyper, SQL, what a Workspace is.

pub mod context;
pub mod outbound;
pub mod request;
pub mod response;
pub mod surface;

mod audited;
mod serve;

pub mod authorize;
pub mod fairness;
pub mod memory;
mod report;
mod target;
pub mod usage;

mod conversion;
mod lens;
pub mod options;
mod select;
mod token;
pub mod view;

mod get;
pub mod list;
mod watch;

pub mod pool;
pub mod turns;

mod body;
mod fields;
mod namespace;
mod replicas;
mod rounds;
mod write;

mod apply;
mod crd;
mod create;
pub mod delete;
mod metadata;
mod patch;
mod update;

mod reviews;
mod scale;

pub mod local;
pub mod status;

pub use context::RequestContext;
pub use local::LocalClient;
pub use report::ALL_REQUESTS;
pub use serve::serve;
pub use surface::{Directory, Located, Resolved, Resolver, Surface};
