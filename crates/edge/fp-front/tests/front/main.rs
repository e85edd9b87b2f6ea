//! Integration tests for the front, using real loopback sockets.

mod control;
mod copying;
mod failures;
mod flip;
mod rig;
mod start;
mod takeover;
