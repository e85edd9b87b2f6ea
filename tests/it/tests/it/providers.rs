//! Tests what API providers and their consumers see.

mod bindings;
mod claims;
mod controller;
mod exported;
pub(super) mod fixture;
mod identities;
mod revocation;
