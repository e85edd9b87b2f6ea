//! CPU and heap profiles that `go tool pprof` can read.
//!
//! Deliberately absent: HTTP, authorization.

pub mod cpu;
mod format;
pub mod heap;
