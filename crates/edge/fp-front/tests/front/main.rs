//! Integration tests for the front, using real loopback sockets.

mod control;
mod copying;
mod failures;
mod fixture;
mod flip;
mod start;
mod takeover;
