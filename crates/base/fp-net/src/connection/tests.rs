//! Connection tests that use in-memory pipes and tokio's paused clock.

use std::time::Duration;

use expect_test::{Expect, expect};
use http_body_util::Full;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::*;
use crate::tls::ClientCert;

const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
const BIG_BYTES: usize = 1 << 20;
/// The capacity of the pipe between client and server.
const PIPE_BYTES: usize = 64 << 10;

/// The client side of a connection, with a timestamped log of events.
struct Harness {
    client: DuplexStream,
    shutdown_tx: watch::Sender<Option<Instant>>,
    goaways_sent: mpsc::Receiver<Infallible>,
    /// Lets one pending request to `/slow` complete.
    release_slow: Arc<Notify>,
    task: JoinHandle<()>,
    started: Instant,
    transcript: String,
}

impl Harness {
    fn new(h2: bool) -> Self {
        let (client, server) = duplex(PIPE_BYTES);
        let (shutdown_tx, shutdown_rx) = watch::channel(None);
        let (goaway_pending, goaways_sent) = mpsc::channel(1);
        let shutdown = ShutdownHandle { signal: shutdown_rx, goaway_pending };
        let release_slow = Arc::new(Notify::new());
        let wait = release_slow.clone();
        let handler = move |request: Request<Incoming>, _| {
            let wait = wait.clone();
            async move {
                let body = match request.uri().path() {
                    "/big" => Bytes::from(vec![b'x'; BIG_BYTES]),
                    _ => Bytes::from_static(b"ok"),
                };
                let mut response = Response::new(Full::new(body));
                match request.uri().path() {
                    "/slow" => wait.notified().await,
                    "/away" => {
                        let close = HeaderValue::from_static("close");
                        response.headers_mut().insert(CONNECTION, close);
                    }
                    _ => {}
                }
                response
            }
        };
        let peer = Arc::new(Peer::new("127.0.0.1:1".parse().unwrap(), ClientCert::None));
        let stream = Stream::new(server);
        let task = tokio::spawn(serve(stream, h2, peer, 10, handler, shutdown));
        Self {
            client,
            shutdown_tx,
            goaways_sent,
            release_slow,
            task,
            started: Instant::now(),
            transcript: String::new(),
        }
    }

    fn log(&mut self, event: &str) {
        let secs = self.started.elapsed().as_secs_f64();
        self.transcript += &format!("{secs:.1} {event}\n");
    }

    async fn send(&mut self, text: &str) {
        self.client.write_all(text.as_bytes()).await.expect("send");
    }

    async fn wait(&mut self, secs: u64) {
        sleep(Duration::from_secs(secs)).await;
    }

    fn start_shutdown(&mut self, idle_secs: u64) {
        self.shutdown_tx.send_replace(Some(Instant::now() + Duration::from_secs(idle_secs)));
        self.log("shutdown started");
    }

    /// Reads a response whose body is `ok` and logs it without the `date` header.
    async fn read_response(&mut self) {
        let mut received = Vec::new();
        while !received.ends_with(b"\r\n\r\nok") {
            received.push(self.client.read_u8().await.expect("read response"));
        }
        let text = String::from_utf8(received).expect("text");
        let lines = text.split("\r\n").filter(|l| !l.is_empty() && !l.starts_with("date"));
        self.log(&lines.collect::<Vec<_>>().join(" | "));
    }

    /// Waits for the server to close the connection and logs the number of remaining bytes.
    async fn wait_for_close(&mut self) {
        let mut rest = Vec::new();
        let _ = self.client.read_to_end(&mut rest).await;
        self.log(&format!("closed after {} bytes", rest.len()));
    }

    fn check(self, want: Expect) {
        want.assert_eq(&self.transcript);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_timeout_exceeds_client_idle_timeout() {
    let mut harness = Harness::new(false);
    harness.send(GET).await;
    harness.read_response().await;
    harness.wait(90).await;
    harness.send(GET).await;
    harness.read_response().await;
    harness.wait_for_close().await;
    harness.check(expect![[r#"
        0.0 HTTP/1.1 200 OK | content-length: 2 | ok
        90.0 HTTP/1.1 200 OK | content-length: 2 | ok
        185.0 closed after 0 bytes
    "#]]);
}

/// Sends `pieces` one second apart, reads `n_responses` responses and checks the transcript.
async fn check_slow_headers(pieces: &[&str], n_responses: usize, want: &str) {
    let mut harness = Harness::new(false);
    for piece in pieces {
        harness.wait(1).await;
        harness.send(piece).await;
    }
    for _ in 0..n_responses {
        harness.read_response().await;
    }
    harness.wait_for_close().await;
    assert_eq!(harness.transcript.trim_end().replace('\n', ", "), want, "{pieces:?}");
}

#[tokio::test(start_paused = true)]
async fn headers_time_out_after_32_seconds() {
    check_slow_headers(&[], 0, "32.0 closed after 0 bytes").await;
    // Sending more bytes does not extend the deadline.
    check_slow_headers(&["G", "E", "T / HTTP/1.1\r\nHost:"], 0, "33.0 closed after 0 bytes").await;
    // Neither does the previous response, whether it is sent before or after the headers start.
    let response = "HTTP/1.1 200 OK | content-length: 2 | ok";
    let want = format!("2.0 {response}, 34.0 closed after 0 bytes");
    check_slow_headers(&[GET, "GET / "], 1, &want).await;
    let want = format!("1.0 {response}, 33.0 closed after 0 bytes");
    check_slow_headers(&[&format!("{GET}GET / ")], 1, &want).await;
}

#[tokio::test(start_paused = true)]
async fn disconnects_slow_reader() {
    for (pause_secs, want) in [(10, 8), (20, 4)] {
        let mut harness = Harness::new(false);
        harness.send(&GET.replace("GET /", "GET /big")).await;
        let mut piece = vec![0; 128 << 10];
        let mut n_read = 0;
        for _ in 0..8 {
            harness.wait(pause_secs).await;
            n_read += usize::from(harness.client.read_exact(&mut piece).await.is_ok());
        }
        assert_eq!(n_read, want, "reading every {pause_secs} s");
    }
}

#[tokio::test(start_paused = true)]
async fn http2_clients_must_read() {
    let mut harness = Harness::new(true);
    harness.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    // Set the initial window size to 0, so that the server cannot send any data.
    harness.send_frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]).await;
    harness.send_h2_request(1, "/").await;
    while !harness.transcript.ends_with("end\n") {
        let ping = harness.read_frames_until("PING").await;
        if !harness.transcript.ends_with("end\n") {
            harness.pong(ping).await;
        }
    }
    harness.check(expect![[r#"
        0.0 HEADERS 1
        30.0 PING
        60.0 PING
        90.0 PING
        95.0 GOAWAY 0x7fffffff 0
        95.0 PING
        95.0 GOAWAY 0x1 0
        100.0 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn shutdown_adds_connection_close_to_next_response() {
    let mut harness = Harness::new(false);
    harness.send(GET).await;
    harness.read_response().await;
    harness.start_shutdown(95);
    harness.wait(60).await;
    harness.send(GET).await;
    harness.read_response().await;
    harness.wait_for_close().await;
    harness.check(expect![[r#"
        0.0 HTTP/1.1 200 OK | content-length: 2 | ok
        0.0 shutdown started
        60.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
        60.0 closed after 0 bytes
    "#]]);
}

/// Checks when the server closes a silent connection after shutdown has started.
async fn check_idle_shutdown(requests: usize, idle_secs: u64, want: Expect) {
    let mut harness = Harness::new(false);
    for _ in 0..requests {
        harness.send(GET).await;
        harness.read_response().await;
    }
    harness.wait(10).await;
    harness.start_shutdown(idle_secs);
    harness.wait_for_close().await;
    let lines: Vec<&str> = harness.transcript.lines().skip(requests).collect();
    want.assert_eq(&lines.join(", "));
}

#[tokio::test(start_paused = true)]
async fn idle_connections_are_closed_in_time() {
    check_idle_shutdown(1, 0, expect!["10.0 shutdown started, 10.0 closed after 0 bytes"]).await;
    check_idle_shutdown(1, 60, expect!["10.0 shutdown started, 70.0 closed after 0 bytes"]).await;
    check_idle_shutdown(1, 200, expect!["10.0 shutdown started, 95.0 closed after 0 bytes"]).await;
    // A new connection gets a grace period for its first request.
    check_idle_shutdown(0, 0, expect!["10.0 shutdown started, 10.0 closed after 0 bytes"]).await;
    check_idle_shutdown(0, 60, expect!["10.0 shutdown started, 32.0 closed after 0 bytes"]).await;
    let mut harness = Harness::new(false);
    harness.start_shutdown(0);
    harness.wait(4).await;
    harness.send(GET).await;
    harness.read_response().await;
    harness.check(expect![[r#"
        0.0 shutdown started
        4.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn shutdown_completes_in_flight_request_and_lingers() {
    let mut harness = Harness::new(false);
    harness.send(&GET.replace("GET /", "GET /slow")).await;
    harness.wait(1).await;
    harness.start_shutdown(0);
    harness.wait(50).await;
    harness.release_slow.notify_one();
    harness.read_response().await;
    harness.wait_for_close().await;
    // The server drains data that was sent before the client saw the close. Otherwise a TCP reset
    // could discard the response.
    harness.send(&GET.repeat(4000)).await;
    harness.log("sent too much");
    let _ = (&mut harness.task).await;
    harness.log("ended");
    harness.check(expect![[r#"
        1.0 shutdown started
        51.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
        51.0 closed after 0 bytes
        51.0 sent too much
        52.0 ended
    "#]]);
}

/// Helpers that send and receive raw HTTP/2 frames.
impl Harness {
    async fn send_frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let bytes = crate::frame::encode(kind, flags, stream, payload);
        self.client.write_all(&bytes).await.expect("send a frame");
    }

    async fn send_h2_preface(&mut self) {
        self.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        // ENABLE_PUSH is 0.
        self.send_frame(4, 0, 0, &[0, 2, 0, 0, 0, 0]).await;
    }

    /// Sends a complete `GET` request with a literally encoded path.
    async fn send_h2_request(&mut self, stream: u32, path: &str) {
        // HPACK: `:method` and `:scheme` are fully indexed, `:path` has an indexed name.
        let mut block = vec![0x82, 0x86, 0x04, path.len() as u8];
        block.extend(path.as_bytes());
        self.send_frame(1, 0x5, stream, &block).await;
    }

    /// Logs frames until one starts with `last` or the connection closes, skipping SETTINGS and
    /// WINDOW_UPDATE. Returns the payload of the latest PING.
    async fn read_frames_until(&mut self, last: &str) -> [u8; 8] {
        let mut ping = [0; 8];
        loop {
            let mut head = [0; 9];
            if self.client.read_exact(&mut head).await.is_err() {
                self.log("end");
                return ping;
            }
            let len = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            let mut payload = vec![0; len];
            self.client.read_exact(&mut payload).await.expect("read payload");
            let event = match head[3] {
                0 => format!("DATA {stream} {:?}", String::from_utf8_lossy(&payload)),
                1 => format!("HEADERS {stream}"),
                6 => {
                    ping.copy_from_slice(&payload);
                    "PING".to_owned()
                }
                7 => {
                    let word = |at| u32::from_be_bytes(payload[at..at + 4].try_into().unwrap());
                    format!("GOAWAY {:#x} {}", word(0), word(4))
                }
                4 | 8 => continue,
                kind => format!("frame {kind}"),
            };
            self.log(&event);
            if event.starts_with(last) {
                return ping;
            }
        }
    }

    async fn pong(&mut self, ping: [u8; 8]) {
        self.send_frame(6, 1, 0, &ping).await;
    }
}

#[tokio::test(start_paused = true)]
async fn http2_shutdown_sends_two_goaways() {
    let mut harness = Harness::new(true);
    harness.send_h2_preface().await;
    harness.send_h2_request(1, "/slow").await;
    harness.wait(1).await;
    harness.start_shutdown(0);
    // No response becomes ready, so the GOAWAY is sent after a timeout.
    let ping = harness.read_frames_until("PING").await;
    // A request that was sent before the client saw the GOAWAY is still served.
    harness.send_h2_request(3, "/").await;
    harness.read_frames_until("DATA 3").await;
    harness.pong(ping).await;
    harness.read_frames_until("GOAWAY").await;
    harness.wait(5).await;
    harness.release_slow.notify_one();
    harness.read_frames_until("end").await;
    let _ = (&mut harness.task).await;
    harness.log("ended");
    harness.check(expect![[r#"
        1.0 shutdown started
        1.2 GOAWAY 0x7fffffff 0
        1.2 PING
        1.2 HEADERS 3
        1.2 DATA 3 "ok"
        1.2 GOAWAY 0x3 0
        6.2 HEADERS 1
        6.2 DATA 1 "ok"
        6.2 end
        7.2 ended
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn goaway_precedes_next_response() {
    let mut harness = Harness::new(true);
    harness.send_h2_preface().await;
    harness.send_h2_request(1, "/slow").await;
    harness.wait(1).await;
    harness.start_shutdown(0);
    sleep(limits::GOAWAY_RESPONSE_WAIT / 2).await;
    assert!(!harness.goaways_sent.is_closed());
    harness.send_h2_request(3, "/").await;
    let ping = harness.read_frames_until("DATA 3").await;
    assert!(harness.goaways_sent.recv().await.is_none());
    // Later responses are not delayed.
    harness.send_h2_request(5, "/").await;
    harness.read_frames_until("DATA 5").await;
    harness.release_slow.notify_one();
    harness.read_frames_until("DATA 1").await;
    harness.pong(ping).await;
    harness.read_frames_until("end").await;
    harness.check(expect![[r#"
        1.0 shutdown started
        1.1 GOAWAY 0x7fffffff 0
        1.1 PING
        1.1 HEADERS 3
        1.1 DATA 3 "ok"
        1.1 HEADERS 5
        1.1 DATA 5 "ok"
        1.1 HEADERS 1
        1.1 DATA 1 "ok"
        1.1 GOAWAY 0x5 0
        1.1 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn shutdown_closes_unused_http2_connection() {
    let mut harness = Harness::new(true);
    harness.start_shutdown(60);
    let _ = (&mut harness.task).await;
    harness.log("ended");
    // A request that arrives within the grace period is served to completion.
    let mut late = Harness::new(true);
    late.start_shutdown(0);
    late.wait(4).await;
    late.send_h2_preface().await;
    late.send_h2_request(1, "/slow").await;
    late.wait(20).await;
    late.release_slow.notify_one();
    late.read_frames_until("DATA").await;
    harness.transcript += &late.transcript;
    harness.check(expect![[r#"
        0.0 shutdown started
        5.2 ended
        0.0 shutdown started
        24.0 GOAWAY 0x7fffffff 0
        24.0 PING
        24.0 HEADERS 1
        24.0 DATA 1 "ok"
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn connection_close_header_triggers_goaway() {
    let mut harness = Harness::new(true);
    harness.send_h2_preface().await;
    harness.send_h2_request(1, "/away").await;
    let ping = harness.read_frames_until("DATA").await;
    harness.pong(ping).await;
    harness.read_frames_until("end").await;
    harness.check(expect![[r#"
        0.0 GOAWAY 0x7fffffff 0
        0.0 PING
        0.0 HEADERS 1
        0.0 DATA 1 "ok"
        0.0 GOAWAY 0x1 0
        0.0 end
    "#]]);
}

/// Opens a connection and sends httpx's SETTINGS frame, one byte at a time.
async fn connect_as_httpx() -> Harness {
    let mut harness = Harness::new(true);
    harness.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    let settings = [(1, 4096_u32), (2, 0), (4, 65_535), (5, 16_384), (3, 100), (6, 65_536)];
    let settings = settings.map(|(id, value)| [&[0, id][..], &value.to_be_bytes()].concat());
    for byte in crate::frame::encode(4, 0, 0, &settings.concat()) {
        harness.client.write_u8(byte).await.expect("send");
        tokio::task::yield_now().await;
    }
    harness
}

#[tokio::test(start_paused = true)]
async fn python_gets_its_responses_and_then_one_goaway() {
    let mut harness = connect_as_httpx().await;
    harness.send_h2_request(1, "/slow").await;
    harness.wait(1).await;
    harness.start_shutdown(95);
    harness.wait(1).await;
    harness.send_h2_request(3, "/").await;
    harness.wait(1).await;
    harness.release_slow.notify_one();
    harness.read_frames_until("end").await;
    harness.check(expect![[r#"
        1.0 shutdown started
        3.0 HEADERS 1
        3.0 DATA 1 "ok"
        3.2 GOAWAY 0x1 0
        3.2 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn idle_python_connection_stays_open_until_deadline() {
    let mut harness = connect_as_httpx().await;
    harness.send_h2_request(1, "/").await;
    harness.read_frames_until("DATA 1").await;
    harness.start_shutdown(10);
    harness.read_frames_until("end").await;
    harness.check(expect![[r#"
        0.0 HEADERS 1
        0.0 DATA 1 "ok"
        0.0 shutdown started
        10.2 GOAWAY 0x1 0
        10.2 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn python_goaway_waits_for_open_watch() {
    let mut harness = connect_as_httpx().await;
    harness.send_h2_request(1, "/slow").await;
    harness.send_h2_request(3, "/away").await;
    harness.read_frames_until("DATA 3").await;
    harness.send_h2_request(5, "/").await;
    harness.read_frames_until("DATA 5").await;
    harness.release_slow.notify_one();
    harness.read_frames_until("DATA 1").await;
    harness.send_h2_request(7, "/").await;
    harness.read_frames_until("end").await;
    assert!(harness.transcript.ends_with("0.2 GOAWAY 0x5 0\n0.2 end\n"), "{}", harness.transcript);
}
