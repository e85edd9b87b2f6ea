//! Ports for servers that tests start, where the server cannot choose its own.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// Below those that Linux gives to connections and to listeners on port 0 (32768 and up,
/// `ip_local_port_range`): from there another process may be given it before the server listens.
const FIRST: u16 = 12_000;
const N: u16 = 20_000;

/// A port of 127.0.0.1 that nobody listens on now. No two of one process are the same.
///
/// # Panics
/// When there is none.
pub fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| AtomicU16::new(fastrand::u16(..N)));
    (0..N)
        .map(|_| FIRST + NEXT.fetch_add(1, Ordering::Relaxed) % N)
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .expect("a free port")
}

#[test]
fn a_port_is_free_and_given_once() {
    let mut ports: Vec<u16> = (0..100).map(|_| free_port()).collect();
    assert!(ports.iter().all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()));
    ports.sort_unstable();
    ports.dedup();
    assert_eq!(ports.len(), 100);
    assert!(ports[0] >= FIRST && ports[99] < FIRST + N);
}
