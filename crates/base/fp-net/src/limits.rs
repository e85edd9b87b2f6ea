//! The limits of a connection. Where Kubernetes has one, it is the same.

use std::time::Duration;

/// Connections that are open at once. At the limit, the user with the most loses some.
pub const CONNECTIONS_MAX: usize = 20_000;
/// Connections that the kernel holds for us while we are busy.
pub const BACKLOG: u32 = 1024;
/// From the accepted socket to the end of the TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// HTTP/1: from a request's first byte, or from the handshake, to the end of its head
/// (kube-apiserver's `ReadHeaderTimeout`).
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(32);
/// How long a connection may be idle (HTTP/1), and how long a client may take for one part of a
/// response (at most 1 MiB, or one object). Clients keep an idle connection for 90 s, as
/// kube-apiserver does; the more lets them leave first, so that none sends a request on a
/// connection that was just closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(95);
/// How long a connection without a request may still begin one when the server leaves
/// (Go's `http.Server.Shutdown`).
pub const NEW_GRACE: Duration = Duration::from_secs(5);
/// HTTP/2: how long a connection that is left waits for an answer to send GOAWAY in front of. A
/// client that asks less often seldom asks just when GOAWAY comes.
pub const ANSWER_AWAITED: Duration = Duration::from_millis(200);
/// HTTP/2: the pause in a client's requests that a GOAWAY waits for, and how long it waits for it
/// before a shorter one will do. Responses are held back meanwhile.
pub const PAUSES: &[(Duration, Duration)] = LONG_PAUSES.split_at(1).1;
/// The same for Node and Python. Their event loops fail a request that begins in the turn in which
/// they read the GOAWAY, and a turn can be long.
pub const LONG_PAUSES: &[(Duration, Duration)] = &[
    (Duration::from_millis(200), Duration::from_millis(500)),
    (Duration::from_millis(10), Duration::from_millis(50)),
    (Duration::from_micros(2500), Duration::from_millis(50)),
];
/// HTTP/2: how often a Python client gets a frame during that pause.
pub const NUDGE: Duration = Duration::from_millis(2);
/// HTTP/2: how long a server that shuts down waits until it has sent every GOAWAY.
pub const GOAWAY_TIMEOUT: Duration = Duration::from_secs(1);
/// From the decision to close an idle connection, or one whose client does not read, to its end.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long, and for how many bytes, a client that was told to leave is listened to at the end
/// (Go's `goAwayTimeout`).
pub const LINGER: Duration = Duration::from_secs(1);
pub const LINGER_BYTES_MAX: usize = 4 << 20;
/// Request line and headers together; beyond it the answer is 431 (Go's `DefaultMaxHeaderBytes`).
pub const HEADER_BYTES_MAX: usize = 1 << 20;
/// Heads that are longer than this take one of a few seats while they are read.
pub const LONG_HEAD_BYTES: usize = 32 << 10;
/// How many long heads are read at once. A connection that finds no seat ends.
pub const LONG_HEADS_MAX: usize = 16;
/// HTTP/1: how much is read at once, and so, within a factor of two, how large a connection's
/// buffer gets while it reads a body.
pub const READ_BYTES_MAX: usize = 16 << 10;
/// HTTP/1: how much of an answer may wait for its client before more of it is made.
pub const UNSENT_BYTES_MAX: usize = 16 << 10;
/// How much a connection reads and writes before others have their turn.
pub const TURN_BYTES: usize = 256 << 10;
/// HTTP/2: frames that carry neither a head nor a body. A client may send so many at once, so many
/// each second, and one for so many bytes that it gets.
pub const EMPTY_FRAMES_MAX: usize = 100_000;
pub const EMPTY_FRAMES_PER_SEC: usize = 20_000;
pub const BYTES_PER_EMPTY_FRAME: usize = 1 << 10;
/// HTTP/2: streams per connection, when the flag `--http2-max-streams-per-connection` is 0.
pub const STREAMS_MAX: u32 = 250;
/// HTTP/2: streams that are tracked for a cutoff. Python's `h2` opens at most 100.
pub const TRACKED_STREAMS_MAX: usize = 2000;
/// HTTP/2: how much of one request body may be under way before the handler reads it.
pub const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// HTTP/2: a connection's window covers those of all its streams, up to this. With a smaller one, the
/// bodies of queued requests would block those of running ones.
pub const CONNECTION_WINDOW_BYTES_MAX: u32 = 1 << 30;
/// HTTP/2: how much of one response is buffered for a client that does not read.
pub const SEND_BUFFER_BYTES: usize = 32 << 10;
/// HTTP/2: streams that the peer opened and reset at once and that are not accepted yet; more is
/// a rapid-reset attack and ends the connection (ENHANCE_YOUR_CALM).
pub const PENDING_RESETS_MAX: usize = 20;
/// HTTP/2: streams that this side reset because of the peer's errors, before the connection ends.
pub const ERROR_RESETS_MAX: usize = 128;
/// HTTP/2: a silent connection is asked whether its peer still lives.
pub const PING_INTERVAL: Duration = Duration::from_secs(30);
/// And ended when it does not answer in this time.
pub const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after an `accept` that failed for want of descriptors or memory.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
