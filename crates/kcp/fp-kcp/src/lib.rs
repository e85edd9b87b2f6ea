//! The kcp-specific parts of the server: API types, tiers of resource definitions, the path index,
//! API binding, authorizers, admission, and the content that a new server starts with.
//!
//! Invariant: decisions in this crate are pure or based on in-memory state. It has no tasks, queues
//! or sockets.

pub mod admission;
pub mod api;
pub mod assets;
pub mod authorizer;
pub mod bootstrap;
pub mod bound;
pub mod claim_labels;
pub mod claims;
pub mod clusters;
pub mod conditions;
pub mod consumers;
pub mod conversion;
pub mod directory;
pub mod export_watches;
pub mod exports;
pub mod hash;
pub mod indexes;
pub mod issuers;
pub mod named;
pub mod names;
pub mod references;
pub mod resolver;
pub mod trusted;
pub mod workspacetype;

#[cfg(test)]
mod testing;
