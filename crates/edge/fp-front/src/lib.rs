//! The front of a blue/green deployment: a TCP proxy that owns the public address and forwards
//! connections to the live slot.
//!
//! A roll controls the front over a Unix socket ([`control`]). The front records the live slot in a
//! file and keeps serving when no control client is connected. A new front can take over the
//! sockets of a running one without refusing any connection.
//!
//! Invariant: a slot is recorded as live in the slot file before it receives any connection.
//!
//! The front does not handle HTTP or TLS, and it does not manage or health-check the slots'
//! processes. This crate only supports Linux.

pub mod control;
mod copy;
pub mod files;
mod front;
pub mod limits;
mod owner;
mod pause;
mod pipes;
mod relay;
mod slot_file;
mod slots;
mod state_dir;
pub mod systemd;
mod takeover;

pub use front::{Error, Front, FrontHandle, FrontOptions, read_slots, run};
pub use owner::ExitReason;
pub use slot_file::NAME as SLOT_FILE_NAME;
pub use slots::{ServerKind, Slot, SlotError, SlotName, SlotTable};
pub use state_dir::socket_path;
