//! Limits the concurrency, CPU time and memory of each tenant's requests.

pub mod fairness;
pub mod memory;
pub mod pool;
pub mod turns;
