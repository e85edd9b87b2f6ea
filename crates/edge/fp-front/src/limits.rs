//! The front's limits and timeouts, including the connection limit derived from the file descriptor
//! limit.

use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The default limit on concurrent connections.
pub const CONNECTIONS_DEFAULT: u32 = 20_000;
/// The length of the public socket's accept queue. `net.core.somaxconn` may lower it.
pub const BACKLOG: u32 = 4096;
/// The timeout for connecting to a slot. If the slot's accept queue is full, the kernel retransmits
/// the SYN after one and three seconds.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of attempts per connection when the live slot keeps changing during the
/// connect.
pub const CONNECT_TRIES: usize = 5;
/// The timeout for the test connection to the standby before a failover.
pub const FAIL_OVER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a connection waits for a failover after the live slot refused it. This covers
/// [`FAIL_OVER_TIMEOUT`] plus writing the slot file.
pub const FAIL_OVER_WAIT: Duration = Duration::from_secs(1);
/// Refused connections are logged at most once per period of this length.
pub const REFUSAL_LOG_SECS: u64 = 10;
/// The maximum number of queued reports that the live slot is down. One is enough, because further
/// reports are duplicates.
pub const SLOT_DOWN_REPORTS_MAX: usize = 1;
/// The idle time before the first TCP keepalive probe. Probes repeat every [`KEEPALIVE_INTERVAL`],
/// and the connection is dropped after [`KEEPALIVE_PROBES`] failures.
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
pub const KEEPALIVE_PROBES: u32 = 4;
/// How long a client may keep its side open after the slot has closed the other.
pub const LINGER: Duration = Duration::from_secs(2);
/// How long a client may leave data unread. By then the slot has timed out the client anyway.
pub const UNREAD_MILLIS_MAX: u32 = 120_000;
/// How often a closing connection is checked for a pause.
pub const PAUSE_TICK: Duration = Duration::from_millis(2);
/// The maximum number of response bytes held back while waiting for a pause. More could fill the
/// receive window, and a blocked server would look as if it had finished sending.
pub const HELD_BYTES_MAX: u64 = 48 << 10;
/// How long a client has to read the held-back bytes.
pub const RELEASE_TIMEOUT: Duration = Duration::from_millis(50);
/// The maximum size of a single read.
pub const READ_BYTES: usize = 64 << 10;
/// A read of at least this size switches a transfer to a pipe. A smaller read switches it back.
pub const BULK_BYTES: usize = 16 << 10;
/// The requested capacity of a pipe.
pub const PIPE_BYTES: usize = 256 << 10;
/// The maximum number of pipes. At 64 pages each, this is the allowance of an unprivileged user
/// (`fs.pipe-user-pages-soft`). Bulk transfers fall back to copying when no pipe is available.
pub const PIPES_MAX: usize = 256;
/// The maximum number of empty pipes kept for reuse.
pub const PIPES_IDLE_MAX: usize = 32;
/// The delay before retrying a failed `accept`.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The maximum number of slots in the slot table.
pub const SLOTS_MAX: usize = 16;
/// The maximum length of a slot name.
pub const SLOT_NAME_BYTES_MAX: usize = 63;
/// The maximum length of a slot's other text fields.
pub const SLOT_FIELD_BYTES_MAX: usize = 4096;
/// The maximum size of the slot file. It fits sixteen slots with fields of maximum length.
pub const SLOT_FILE_BYTES_MAX: u64 = 512 << 10;
/// The maximum size of a control request, including the newline.
pub const REQUEST_BYTES_MAX: usize = 32 << 10;
/// The maximum size of a control response, including the newline.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of concurrent control connections. Others wait in the accept queue.
pub const CONTROL_CLIENTS_MAX: usize = 16;
/// The length of the control socket's accept queue.
pub const CONTROL_BACKLOG: i32 = 128;
/// The delay before a control client retries because the accept queue is full or the front is being
/// replaced.
pub const CONTROL_RETRY_DELAY: Duration = Duration::from_millis(20);
/// A control client that is idle for this long is disconnected.
pub const CONTROL_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of times a control client sends a request while the front is being replaced.
pub const CONTROL_TRIES: usize = 5;
/// How long a control client waits for a response.
pub const CONTROL_RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a new front has to start serving after it receives the sockets. After that, the old
/// front cancels the handover.
pub const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The upper bound for a drain deadline.
pub const DRAIN_DEADLINE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How long to wait for connection tasks to exit after a reset.
pub const RESET_TIMEOUT: Duration = Duration::from_secs(5);

/// Each connection uses one descriptor for the client and one for the slot.
const CONNECTION_DESCRIPTORS: u64 = 2;
/// Descriptors reserved for files, the control socket and the runtime.
const OTHER_DESCRIPTORS: u64 = 64;

/// The effective limits of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The file descriptor limit.
    pub descriptors: u64,
    /// The maximum number of concurrent connections. Others wait in the accept queue.
    pub connections: u32,
    /// The maximum number of pipes.
    pub pipes: usize,
}

impl Limits {
    /// Assigns up to four fifths of the descriptors to connections, and the rest to pipes and
    /// files.
    pub fn from_descriptors(descriptors: u64, requested_connections: u32) -> Self {
        let affordable = descriptors / 5 * 4 / CONNECTION_DESCRIPTORS;
        let connections = u64::from(requested_connections).min(affordable).max(1);
        let remaining = descriptors
            .saturating_sub(connections * CONNECTION_DESCRIPTORS)
            .saturating_sub(OTHER_DESCRIPTORS);
        Self {
            descriptors,
            connections: u32::try_from(connections).unwrap_or(requested_connections),
            pipes: usize::try_from(remaining / 2).unwrap_or(PIPES_MAX).min(PIPES_MAX),
        }
    }

    /// Raises the soft descriptor limit to the hard limit and derives the other limits from it.
    /// Uses the current soft limit if it cannot be raised.
    pub fn raise(requested_connections: u32) -> Self {
        let rlimit = getrlimit(Resource::Nofile);
        let raised = Rlimit { current: rlimit.maximum, maximum: rlimit.maximum };
        let current = match setrlimit(Resource::Nofile, raised) {
            Ok(()) => rlimit.maximum,
            Err(_) => rlimit.current,
        };
        Self::from_descriptors(current.unwrap_or(u64::MAX), requested_connections)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn derives_limits_from_descriptors() {
        let mut out = String::new();
        for descriptors in [0, 256, 1024, 20_000, 50_000, 1 << 20, u64::MAX] {
            let limits = Limits::from_descriptors(descriptors, CONNECTIONS_DEFAULT);
            out += &format!("{descriptors}: {} and {}\n", limits.connections, limits.pipes);
        }
        expect![[r#"
            0: 1 and 0
            256: 102 and 0
            1024: 408 and 72
            20000: 8000 and 256
            50000: 20000 and 256
            1048576: 20000 and 256
            18446744073709551615: 20000 and 256
        "#]]
        .assert_eq(&out);
    }
}
