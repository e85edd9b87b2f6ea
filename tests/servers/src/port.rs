//! Finds free ports for test servers that cannot choose their own.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// The range stays below Linux's ephemeral ports (32768 and up, `ip_local_port_range`), which the
/// kernel could assign to another process before the server binds.
const FIRST_PORT: u16 = 12_000;
const N_PORTS: u16 = 20_000;

/// Returns a port on 127.0.0.1 that is currently free. Calls within one process return distinct
/// ports.
///
/// # Panics
///
/// Panics if no port is free.
pub fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| AtomicU16::new(fastrand::u16(..N_PORTS)));
    (0..N_PORTS)
        .map(|_| FIRST_PORT + NEXT.fetch_add(1, Ordering::Relaxed) % N_PORTS)
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .expect("a free port")
}

#[test]
fn ports_are_free_and_distinct() {
    let mut ports: Vec<u16> = (0..100).map(|_| free_port()).collect();
    assert!(ports.iter().all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()));
    ports.sort_unstable();
    ports.dedup();
    assert_eq!(ports.len(), 100);
    assert!(ports[0] >= FIRST_PORT && ports[99] < FIRST_PORT + N_PORTS);
}
