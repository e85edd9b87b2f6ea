//! kcp's controllers. For each controller, `x.rs` declares the changes that trigger it and gathers
//! its inputs, `x/plan.rs` decides what to write using pure functions, and [`action`] performs the
//! writes.
//!
//! Invariants: a reconcile reads from the informer and writes through `fp-verbs`. Any state kept
//! between reconciles can be rebuilt. Every controller is listed in [`table`].
//!
//! Controllers do not use HTTP or the store directly, and do not communicate with each other.

pub mod action;
mod api_binding;
mod api_binding_deletion;
mod api_export;
mod builtin_names;
mod claim_labels;
mod cluster_roles;
mod content;
pub mod context;
mod crd;
mod crd_cleanup;
mod endpoint_slice;
pub mod garbage;
pub mod leader;
mod logical_cluster;
mod logical_cluster_deletion;
mod namespace;
mod namespace_defaults;
mod outlines;
mod partition_set;
mod replicate;
pub mod routes;
pub mod table;
mod token_secret;
mod workspace;
mod workspace_type;
