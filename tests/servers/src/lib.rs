//! Starts the servers that tests need, each on a free port of 127.0.0.1.

pub mod endpoint;
pub mod etcd;
mod port;
pub mod postgres;
pub mod proxy;

pub use port::free_port;
