//! Virtual workspaces. Each one is a function that derives a `Surface` from the shard's surface.
//! The home workspace is here too, because its Workspace object is virtual.
//!
//! This crate does not deal with HTTP or with mounting them.

pub mod api_export;
mod filtered;
pub mod home;
pub mod lifecycle;
pub mod schemas;
mod single;
