//! What a resource is: names, versions, schema, columns, strategy. Built-ins and CRDs alike become
//! an `Arc<ResourceInfo>` and take one path through the server.
//!
//! Deliberately absent: the store, HTTP, clusters.

pub mod canceled;
pub mod crd;
pub mod merge;
pub mod openapi;
pub mod resource;
pub mod structural;
pub mod table;

pub use crd::from_crd;
pub use resource::{
    Column, Convert, Origin, ResourceInfo, Scale, Scope, Strategy, Sub, VersionInfo,
};
