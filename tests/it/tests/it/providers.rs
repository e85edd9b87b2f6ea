//! Tests what API providers and their consumers see.

mod bindings;
mod claims;
mod controller;
mod exported;
mod fixture;
mod identities;
mod revocation;
