//! Dynamic Kubernetes objects: metadata, `Status`, selectors, patches, and JSON, YAML and protobuf
//! encoding.
//!
//! Invariant: this crate has no kind-specific code. Callers pass in anything kind-specific as data.
//! It does not depend on schemas, clusters or the store.

pub mod field;
pub mod json;
pub mod jsonpath;
pub mod meta;
pub mod names;
pub mod object_meta;
pub mod partial;
pub mod patch;
pub mod proto;
pub mod selector;
pub mod status;
pub mod uid;
pub mod yaml;

/// A Kubernetes object as a JSON map. Keys are sorted, which matches how Go encodes maps.
pub type Object = serde_json::Map<String, serde_json::Value>;

pub use serde_json::Value;
