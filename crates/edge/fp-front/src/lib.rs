//! The front of a blue/green pair: it owns the public address and copies bytes to the live slot.
//!
//! Whoever rolls speaks to it over a Unix socket ([`control`]); it keeps which slot is live in a
//! file, and serves on while nobody controls it. A new front takes the sockets of a running one
//! without a refused connection.
//!
//! Invariant: the slot file says what is live before any connection goes there.
//! Deliberately absent: HTTP, TLS, what runs in a slot, whether it is well. The crate is for Linux.

pub mod control;
mod copy;
pub mod files;
mod folder;
mod front;
pub mod limits;
mod owner;
mod pause;
mod pipes;
mod relay;
mod slot_file;
mod slots;
pub mod systemd;
mod takeover;

pub use folder::socket_path;
pub use front::{Error, Front, FrontOptions, Running, read_slots, run};
pub use owner::Ended;
pub use slot_file::NAME as SLOT_FILE_NAME;
pub use slots::{Kind, Refused, Slot, SlotName, SlotTable};
