//! The built-in resources, with their descriptors, defaults, validation and strategies.
//!
//! The entry point is [`resources`], which returns one [`fp_schema::ResourceInfo`] per resource.
//! Each kind's strategy is defined in its own module.
//!
//! Invariant: this crate only reads and modifies the objects passed to it. Controller,
//! authorization and admission logic belongs elsewhere.

mod admission;
mod certificate;
mod columns;
pub mod core_v1;
pub mod crd;
mod docs;
mod lease;
pub mod merge;
pub mod openapi;
mod rbac;
mod resources;
mod review;
mod rules;
mod strategy;
pub mod tables;

pub use resources::{
    resource, resources, storage_version_hash, stored_as, stored_gv, token_request,
};
