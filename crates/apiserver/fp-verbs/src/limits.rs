//! Limits the concurrency, CPU time and memory of each tenant's requests.

pub mod fairness;
pub mod keyed_lock;
pub mod memory;
pub mod pool;
