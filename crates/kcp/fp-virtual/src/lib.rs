//! Virtual workspaces. Each one is a function that derives a `Surface` from the shard's.
//!
//! Deliberately absent: where they are mounted, HTTP.

mod filtered;
pub mod lifecycle;
mod single;
