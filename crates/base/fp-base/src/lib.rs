//! Names: clusters, paths, resources, revisions, identities, and the one URL parser.
//!
//! Invariant: an identity is parsed once, at the edge; inside the house it is a type, never a
//! `String`.
//! Deliberately absent: async, I/O, JSON.

pub mod cluster;
mod error;
pub mod fair;
pub mod resource;
pub mod revision;
pub mod segment;
pub mod url;
pub mod well_known;

pub use cluster::{ClusterName, ClusterPath, ClusterScope, PATH_BYTES_MAX};
pub use error::error_chain;
pub use resource::{Gr, Gv, Gvk, Gvr};
pub use revision::Revision;
pub use segment::{Identity, Segment};
