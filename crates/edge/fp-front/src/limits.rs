//! Every limit of the front, and how the connection limit follows from the file descriptors.

use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Connections that a front wants to carry at once.
pub const CONNECTIONS_WANTED: u32 = 20_000;
/// Connections that the kernel holds for the front (`net.core.somaxconn` may lower it).
pub const BACKLOG: u32 = 4096;
/// From the accepted connection to the slot's answer. A slot on this host whose accept queue is
/// full answers a repeated SYN after one or three seconds.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Slots that one connection tries because the live one changes before it is connected.
pub const CONNECT_TRIES: usize = 5;
/// What the standby may take to accept a connection when the live slot has refused one.
pub const FAIL_OVER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a connection that the live slot refused waits for another to become live: the time
/// above, and that of the slot file.
pub const FAIL_OVER_WAIT: Duration = Duration::from_secs(1);
/// Refused connections are logged once in this time.
pub const REFUSAL_LOG_SECS: u64 = 10;
/// Words of dead slots that wait. One is enough; what finds no room is the same word again.
pub const ALARMS_MAX: usize = 1;
/// A peer that is silent this long is asked whether it is there, then every [`KEEPALIVE_INTERVAL`];
/// one that misses [`KEEPALIVE_PROBES`] is gone.
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
pub const KEEPALIVE_PROBES: u32 = 4;
/// How long a client may keep its side open after the slot has closed the other.
pub const LINGER: Duration = Duration::from_secs(2);
/// How long a client may leave data unread. Its slot has given up on it by then.
pub const UNREAD_MILLIS_MAX: u32 = 120_000;
/// How often a connection that is to close is checked for a pause.
pub const PAUSE_TICK: Duration = Duration::from_millis(2);
/// How much of a slot's bytes is held back meanwhile. More could fill a window, and a server that
/// cannot send would look like one that has finished.
pub const HELD_BYTES_MAX: u64 = 48 << 10;
/// How long a client gets to take what was held back.
pub const RELEASE: Duration = Duration::from_millis(50);
/// Bytes that one read takes at most.
pub const READ_BYTES: usize = 64 << 10;
/// A read of this many bytes makes a flow a bulk flow, which goes through a pipe; a smaller one
/// ends that.
pub const BULK_BYTES: usize = 16 << 10;
/// What a pipe is asked to hold.
pub const PIPE_BYTES: usize = 256 << 10;
/// Pipes at once: of 64 pages each they are what an unprivileged user may have
/// (`fs.pipe-user-pages-soft`). A bulk flow that gets none is copied.
pub const PIPES_MAX: usize = 256;
/// Empty pipes that are kept for the next bulk flow.
pub const PIPES_IDLE_MAX: usize = 32;
/// How long the front waits before it accepts again after the kernel could not give a connection.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// Slots in a table.
pub const SLOTS_MAX: usize = 16;
/// Bytes of a slot's name.
pub const SLOT_NAME_BYTES_MAX: usize = 63;
/// Bytes of each other fact about a slot.
pub const SLOT_FACT_BYTES_MAX: usize = 4096;
/// Bytes of a slot file: sixteen slots with the longest facts fit.
pub const SLOT_FILE_BYTES_MAX: u64 = 512 << 10;
/// Bytes of a control request, its newline included.
pub const REQUEST_BYTES_MAX: usize = 32 << 10;
/// Bytes of a control answer, its newline included.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Control connections at once; others wait in the socket's queue.
pub const CONTROLLERS_MAX: usize = 16;
/// Controllers that the kernel holds besides.
pub const CONTROL_BACKLOG: i32 = 128;
/// How long a client waits before it tries again to get into that queue, or asks the front that
/// has replaced the one it asked.
pub const CONTROL_PAUSE: Duration = Duration::from_millis(20);
/// A controller that asks nothing for this long is let go.
pub const CONTROL_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a client asks when fronts that are being replaced answer.
pub const CONTROL_TRIES: usize = 5;
/// What a client waits for an answer.
pub const CONTROL_ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// From the moment a new front has the sockets until it must serve; else the old one goes on.
pub const TAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest deadline of a drain.
pub const DRAIN_DEADLINE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How long connections that were reset may take to end.
pub const RESET_TIMEOUT: Duration = Duration::from_secs(5);

/// Descriptors of one connection: the client's and the slot's.
const CONNECTION_DESCRIPTORS: u64 = 2;
/// Descriptors for files, the control socket, the runtime.
const OTHER_DESCRIPTORS: u64 = 64;

/// What one process may carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// File descriptors that the process may have.
    pub descriptors: u64,
    /// Connections at once; others wait in the accept queue.
    pub connections: u32,
    /// Pipes at once.
    pub pipes: usize,
}

impl Limits {
    /// Four fifths of the descriptors are for connections, the rest for pipes and files.
    pub fn of(descriptors: u64, connections_wanted: u32) -> Self {
        let affordable = descriptors / 5 * 4 / CONNECTION_DESCRIPTORS;
        let connections = u64::from(connections_wanted).min(affordable).max(1);
        let left = descriptors
            .saturating_sub(connections * CONNECTION_DESCRIPTORS)
            .saturating_sub(OTHER_DESCRIPTORS);
        Self {
            descriptors,
            connections: u32::try_from(connections).unwrap_or(connections_wanted),
            pipes: usize::try_from(left / 2).unwrap_or(PIPES_MAX).min(PIPES_MAX),
        }
    }

    /// Raises the soft limit of descriptors to the hard one; where that is refused the soft one
    /// counts.
    pub fn raise(connections_wanted: u32) -> Self {
        let at = getrlimit(Resource::Nofile);
        let raised = Rlimit { current: at.maximum, maximum: at.maximum };
        let current = match setrlimit(Resource::Nofile, raised) {
            Ok(()) => at.maximum,
            Err(_) => at.current,
        };
        Self::of(current.unwrap_or(u64::MAX), connections_wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn connections_follow_from_descriptors() {
        let mut out = String::new();
        for descriptors in [0, 256, 1024, 20_000, 50_000, 1 << 20, u64::MAX] {
            let limits = Limits::of(descriptors, CONNECTIONS_WANTED);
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
