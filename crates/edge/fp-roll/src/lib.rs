//! The roll of a blue/green pair from one version to the next.
//!
//! [`plan`] decides from what is seen and what the journal says; [`execute`] acts. A roll that was
//! cut off anywhere is planned again from the same two. Between rolls, [`supervise`] keeps the
//! slots running.
//!
//! Invariant: until the new slot has proved that it can read, write and be led, the old one serves
//! and has not been told to end; after that it can be started again, because both store alike.
//! Deliberately absent: what is in a store, HTTP servers, service managers.

pub mod argv;
pub mod begin;
mod child;
pub mod config;
pub mod context;
pub mod error;
pub mod events;
pub mod execute;
mod files;
mod http;
pub mod journal;
mod launch;
pub mod layout;
pub mod limits;
pub mod lock;
pub mod manifest;
pub mod material;
mod pair;
pub mod plan;
mod ports;
mod probe;
pub mod process;
mod program;
mod slots;
pub mod supervise;
