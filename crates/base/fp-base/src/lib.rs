//! Identifier types (clusters, paths, resources, revisions, export identities) and the shared URL
//! parser.
//!
//! Identifiers are parsed once, at the edge. From there on they are passed around as these types,
//! never as `String`s.
//!
//! This crate does not use async, I/O or JSON.

mod ca_files;
pub mod cluster;
mod error;
pub mod fair;
pub mod resource;
pub mod revision;
pub mod segment;
pub mod url;
pub mod well_known;

pub use ca_files::SYSTEM_CA_FILES;
pub use cluster::{ClusterName, ClusterPath, ClusterScope, PATH_BYTES_MAX, top_level_path};
pub use error::error_chain;
pub use resource::{Gr, Gv, Gvk, Gvr};
pub use revision::Revision;
pub use segment::{Identity, Segment};
