//! Protobuf descriptors for the built-in kinds and `metav1`, with one module per API group.
//!
//! To regenerate the modules, run `go run . tables DIR` in `tests/tools/typetables` and format the
//! output.

pub mod admissionregistration;
pub mod apiextensions;
pub mod apiextensions_v1beta1;
pub mod authentication;
pub mod authorization;
pub mod autoscaling;
pub mod certificates;
pub mod coordination;
pub mod core;
pub mod events;
pub mod meta;
pub mod rbac;
