//! Finds the port that a slot's server listens on. Ferroplane writes it to a file. For Go kcp, it
//! is looked up in `/proc`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use fp_front::ServerKind;

use crate::files;
use crate::layout::SlotDir;

/// The state code of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";
/// The maximum number of descriptors and `/proc/<pid>/net/tcp` lines to scan.
const ENTRIES_MAX: usize = 100_000;

const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Removes the port file of an earlier run.
pub fn remove_port_file(slot: &SlotDir) -> Result<(), files::Error> {
    files::remove(&slot.root().join("port"))
}

/// Returns the address of a slot's server, or `None` if it is not listening yet.
pub fn address(
    slot: &SlotDir,
    kind: ServerKind,
    pid: u32,
) -> Result<Option<SocketAddr>, files::Error> {
    let port = match kind {
        ServerKind::Ferroplane => {
            let text = files::read(&slot.root().join("port"))?.unwrap_or_default();
            std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse().ok())
        }
        ServerKind::Kcp => port_of_process(pid),
    };
    Ok(port.filter(|port| *port != 0).map(|port| SocketAddr::new(HOST, port)))
}

/// Returns the loopback port that a process listens on, or `None` if it has none or has exited.
fn port_of_process(pid: u32) -> Option<u16> {
    let inodes: Vec<String> = std::fs::read_dir(format!("/proc/{pid}/fd"))
        .ok()?
        .take(ENTRIES_MAX)
        .filter_map(|entry| {
            let link = std::fs::read_link(entry.ok()?.path()).ok()?;
            let inode = link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned();
            Some(inode)
        })
        .collect();
    let table = std::fs::read_to_string(format!("/proc/{pid}/net/tcp")).ok()?;
    listening_port(&table, &inodes)
}

/// Searches a `proc_net_tcp(5)` table for a socket in `inodes` that listens on 127.0.0.1, and
/// returns its port.
fn listening_port(table: &str, inodes: &[String]) -> Option<u16> {
    table.lines().skip(1).take(ENTRIES_MAX).find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (local, state, inode) = (fields.get(1)?, fields.get(3)?, fields.get(9)?);
        let (address, port) = local.split_once(':')?;
        // The address is a number in the host's byte order.
        let is_loopback = u32::from_str_radix(address, 16).ok()?.to_ne_bytes() == [127, 0, 0, 1];
        let is_match = *state == LISTEN && is_loopback && inodes.iter().any(|i| i == inode);
        is_match.then(|| u16::from_str_radix(port, 16).ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_listening_port_of_process() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").expect("listen");
        let wildcard = std::net::TcpListener::bind("0.0.0.0:0").expect("listen");
        let port = socket.local_addr().expect("an address").port();
        let table = std::fs::read_to_string("/proc/self/net/tcp").expect("read");
        let inode = |socket: &std::net::TcpListener| {
            use std::os::fd::AsRawFd;
            let link = format!("/proc/self/fd/{}", socket.as_raw_fd());
            let link = std::fs::read_link(link).expect("a link");
            let link = link.to_string_lossy().into_owned();
            link.trim_start_matches("socket:[").trim_end_matches(']').to_owned()
        };
        assert_eq!(listening_port(&table, &[inode(&wildcard), inode(&socket)]), Some(port));
        assert_eq!(listening_port(&table, &[inode(&wildcard)]), None);
        assert_eq!(listening_port("", &[inode(&socket)]), None);
        assert!(port_of_process(std::process::id()).is_some());
    }
}
