//! CPU and heap profiles that `go tool pprof` can read.
//!
//! Serving them over HTTP and authorizing access is up to the caller.

pub mod cpu;
mod format;
pub mod heap;
