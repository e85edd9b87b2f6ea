//! Describes API resources: their names, versions, schemas, columns and strategies. Built-ins and
//! CRDs are both represented as an `Arc<ResourceInfo>`, so they share one code path through the
//! server.
//!
//! This crate does not depend on the store, HTTP or clusters.

pub mod canceled;
pub mod crd;
pub mod merge;
pub mod openapi;
pub mod resource;
pub mod structural;
pub mod table;

pub use crd::from_crd;
pub use resource::{
    Column, Converter, Origin, ResourceInfo, Scale, Scope, Strategy, Subresource, VersionInfo,
};
