//! Connection limits and timeouts. They match Kubernetes wherever it has an equivalent.

use std::time::Duration;

/// The maximum number of open connections. At the limit, we close some connections of the user who
/// has the most.
pub const CONNECTIONS_MAX: usize = 20_000;
/// The length of the kernel's accept queue.
pub const BACKLOG: u32 = 1024;
/// The time allowed from accepting a socket to completing the TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// HTTP/1: the time allowed for receiving a request's headers, counted from its first byte or from
/// the handshake (kube-apiserver's `ReadHeaderTimeout`).
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(32);
/// How long an HTTP/1 connection may be idle, and how long a client may take to read one chunk of a
/// response (at most 1 MiB, or one object).
///
/// Clients, like kube-apiserver, close idle connections after 90 s. The extra five seconds let the
/// client close first, so that it never sends a request on a connection that we have just closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(95);
/// During shutdown, how long a new connection has to send its first request (as in Go's
/// `http.Server.Shutdown`).
pub const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(5);
/// HTTP/2: during shutdown, how long to wait for a response that the GOAWAY can precede. A client
/// that sends requests less often than this is unlikely to race with the GOAWAY.
pub const GOAWAY_RESPONSE_WAIT: Duration = Duration::from_millis(200);
/// HTTP/2: pairs of `(pause, max_wait)`. Before sending a GOAWAY, we wait up to `max_wait` for the
/// client to stop sending requests for `pause`, and then try the next, shorter pause. Responses are
/// held back in the meantime.
pub const GOAWAY_PAUSES: &[(Duration, Duration)] = LONG_GOAWAY_PAUSES.split_at(1).1;
/// Like [`GOAWAY_PAUSES`], but for Node and Python. They fail any request that starts in the same
/// event loop iteration that reads the GOAWAY, and an iteration can take a long time.
pub const LONG_GOAWAY_PAUSES: &[(Duration, Duration)] = &[
    (Duration::from_millis(200), Duration::from_millis(500)),
    (Duration::from_millis(10), Duration::from_millis(50)),
    (Duration::from_micros(2500), Duration::from_millis(50)),
];
/// HTTP/2: how often to send a frame to a Python client while waiting for a pause.
pub const WINDOW_UPDATE_INTERVAL: Duration = Duration::from_millis(2);
/// HTTP/2: how long shutdown waits for all GOAWAYs to be sent.
pub const GOAWAY_TIMEOUT: Duration = Duration::from_secs(1);
/// The time allowed for gracefully closing an idle or stalled connection.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to keep discarding input after we have asked a client to disconnect and closed our side
/// (Go's `goAwayTimeout`).
pub const LINGER: Duration = Duration::from_secs(1);
pub const LINGER_BYTES_MAX: usize = 4 << 20;
/// The maximum combined size of the request line and headers. Larger requests get a 431 (Go's
/// `DefaultMaxHeaderBytes`).
pub const HEADER_BYTES_MAX: usize = 1 << 20;
/// Reading a request head (request line and headers) longer than this requires a permit.
pub const LONG_HEAD_BYTES: usize = 32 << 10;
/// The maximum number of long request heads that are read concurrently. A connection that cannot
/// get a permit is closed.
pub const LONG_HEADS_MAX: usize = 16;
/// HTTP/1: the maximum size of a single read. While it reads a body, a connection's buffer grows to
/// at most twice this size.
pub const READ_BYTES_MAX: usize = 16 << 10;
/// HTTP/1: we stop polling a response body while this many bytes are waiting to be sent.
pub const UNSENT_BYTES_MAX: usize = 16 << 10;
/// The number of bytes that a connection reads and writes before it yields to other tasks.
pub const YIELD_AFTER_BYTES: usize = 256 << 10;
/// HTTP/2: the burst limit for frames that carry neither headers nor data. A client regains
/// [`EMPTY_FRAMES_PER_SEC`] frames per second, plus one for every [`BYTES_PER_EMPTY_FRAME`] bytes
/// that it receives.
pub const EMPTY_FRAMES_MAX: usize = 100_000;
pub const EMPTY_FRAMES_PER_SEC: usize = 20_000;
pub const BYTES_PER_EMPTY_FRAME: usize = 1 << 10;
/// HTTP/2: the maximum number of streams per connection if `--http2-max-streams-per-connection` is
/// 0.
pub const STREAMS_MAX: u32 = 250;
/// HTTP/2: the maximum number of streams tracked for a cutoff. Python's `h2` opens at most 100.
pub const TRACKED_STREAMS_MAX: usize = 2000;
/// HTTP/2: how much of a request body a client may send before the handler reads it.
pub const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// HTTP/2: the maximum connection window. Up to this limit, it is the sum of all stream windows.
/// With a smaller window, the bodies of queued requests would block the bodies of running requests.
pub const CONNECTION_WINDOW_BYTES_MAX: u32 = 1 << 30;
/// HTTP/2: how much of one response is buffered for a client that does not read.
pub const SEND_BUFFER_BYTES: usize = 32 << 10;
/// HTTP/2: the maximum number of streams that the peer has reset before we accepted them. Exceeding
/// it counts as a rapid reset attack and closes the connection with ENHANCE_YOUR_CALM.
pub const PENDING_RESETS_MAX: usize = 20;
/// HTTP/2: the number of streams that we reset due to peer errors before closing the connection.
pub const ERROR_RESETS_MAX: usize = 128;
/// HTTP/2: the interval between keep-alive pings on a silent connection.
pub const PING_INTERVAL: Duration = Duration::from_secs(30);
/// HTTP/2: the connection is closed if a ping is not acknowledged within this time.
pub const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay after `accept` fails, typically because we are out of file descriptors or memory.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
