//! Rolls a blue/green deployment from one version to the next.
//!
//! [`plan`] picks the next step from the observed state and the journal, and [`execute`] carries it
//! out. An interrupted roll resumes from the same two inputs. Between rolls, [`supervise`] keeps
//! the slots running.
//!
//! Invariant: the old slot is not signalled until a probe has shown that the new slot can read and
//! write and that its writes are reconciled. After that, the old slot can still be restarted,
//! because both versions use the same storage format.
//!
//! This crate does not interpret the store's content, serve HTTP or talk to service managers.

pub mod argv;
pub mod begin;
mod child;
mod compatibility;
pub mod config;
pub mod context;
pub mod error;
pub mod events;
pub mod execute;
mod files;
mod http;
pub mod journal;
pub mod key_material;
mod launch;
pub mod layout;
pub mod limits;
pub mod lock;
pub mod manifest;
pub mod plan;
mod ports;
mod probe;
pub mod process;
mod program;
mod slots;
pub mod supervise;
