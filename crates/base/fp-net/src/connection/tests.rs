//! Connections in memory, with a clock that jumps to what is waited for next.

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
/// What is under way between the two ends.
const PIPE_BYTES: usize = 64 << 10;

/// A client's end of a connection, and what it saw when.
struct Rig {
    client: DuplexStream,
    left: watch::Sender<Option<Instant>>,
    all_told: mpsc::Receiver<Infallible>,
    /// Lets one request to `/slow` be answered.
    go: Arc<Notify>,
    task: JoinHandle<()>,
    began: Instant,
    told: String,
}

impl Rig {
    fn new(h2: bool) -> Self {
        let (client, server) = duplex(PIPE_BYTES);
        let (left, seen) = watch::channel(None);
        let (untold, all_told) = mpsc::channel(1);
        let leaving = Leaving { left: seen, untold };
        let go = Arc::new(Notify::new());
        let wait = go.clone();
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
        let task = tokio::spawn(serve(stream, h2, peer, 10, handler, leaving));
        Self { client, left, all_told, go, task, began: Instant::now(), told: String::new() }
    }

    fn tell(&mut self, what: &str) {
        let secs = self.began.elapsed().as_secs_f64();
        self.told += &format!("{secs:.1} {what}\n");
    }

    async fn send(&mut self, text: &str) {
        self.client.write_all(text.as_bytes()).await.expect("send");
    }

    async fn wait(&mut self, secs: u64) {
        sleep(Duration::from_secs(secs)).await;
    }

    fn leave(&mut self, idle_secs: u64) {
        self.left.send_replace(Some(Instant::now() + Duration::from_secs(idle_secs)));
        self.tell("told to leave");
    }

    /// Tells the head of an answer without its date; its body is `ok`.
    async fn answer(&mut self) {
        let mut seen = Vec::new();
        while !seen.ends_with(b"\r\n\r\nok") {
            seen.push(self.client.read_u8().await.expect("an answer"));
        }
        let text = String::from_utf8(seen).expect("text");
        let lines = text.split("\r\n").filter(|l| !l.is_empty() && !l.starts_with("date"));
        self.tell(&lines.collect::<Vec<_>>().join(" | "));
    }

    /// Waits until the server has closed, with no byte before.
    async fn closed(&mut self) {
        let mut rest = Vec::new();
        let _ = self.client.read_to_end(&mut rest).await;
        self.tell(&format!("closed after {} bytes", rest.len()));
    }

    fn check(self, want: Expect) {
        want.assert_eq(&self.told);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_outlives_its_client() {
    let mut rig = Rig::new(false);
    rig.send(GET).await;
    rig.answer().await;
    rig.wait(90).await;
    rig.send(GET).await;
    rig.answer().await;
    rig.closed().await;
    rig.check(expect![[r#"
        0.0 HTTP/1.1 200 OK | content-length: 2 | ok
        90.0 HTTP/1.1 200 OK | content-length: 2 | ok
        185.0 closed after 0 bytes
    "#]]);
}

/// What a client sees that sends these pieces a second apart, and wants so many answers.
async fn slow_head(pieces: &[&str], answers: usize, want: &str) {
    let mut rig = Rig::new(false);
    for piece in pieces {
        rig.wait(1).await;
        rig.send(piece).await;
    }
    for _ in 0..answers {
        rig.answer().await;
    }
    rig.closed().await;
    assert_eq!(rig.told.trim_end().replace('\n', ", "), want, "{pieces:?}");
}

#[tokio::test(start_paused = true)]
async fn a_head_must_come_within_32_seconds() {
    slow_head(&[], 0, "32.0 closed after 0 bytes").await;
    // The pieces that follow win no time.
    slow_head(&["G", "E", "T / HTTP/1.1\r\nHost:"], 0, "33.0 closed after 0 bytes").await;
    // Nor does an answer before it, whether it was given before the head began or after.
    let answered = "HTTP/1.1 200 OK | content-length: 2 | ok";
    let want = format!("2.0 {answered}, 34.0 closed after 0 bytes");
    slow_head(&[GET, "GET / "], 1, &want).await;
    let want = format!("1.0 {answered}, 33.0 closed after 0 bytes");
    slow_head(&[&format!("{GET}GET / ")], 1, &want).await;
}

#[tokio::test(start_paused = true)]
async fn a_response_must_be_taken_in_time() {
    for (pause_secs, want) in [(10, 8), (20, 4)] {
        let mut rig = Rig::new(false);
        rig.send(&GET.replace("GET /", "GET /big")).await;
        let mut piece = vec![0; 128 << 10];
        let mut n_read = 0;
        for _ in 0..8 {
            rig.wait(pause_secs).await;
            n_read += usize::from(rig.client.read_exact(&mut piece).await.is_ok());
        }
        assert_eq!(n_read, want, "a piece each {pause_secs} s");
    }
}

#[tokio::test(start_paused = true)]
async fn http2_clients_must_read() {
    let mut rig = Rig::new(true);
    rig.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    // No stream may send anything.
    rig.frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]).await;
    rig.request(1, "/").await;
    while !rig.told.ends_with("end\n") {
        let ping = rig.frames("PING").await;
        if !rig.told.ends_with("end\n") {
            rig.pong(ping).await;
        }
    }
    rig.check(expect![[r#"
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
async fn whoever_is_idle_is_told_with_the_next_answer() {
    let mut rig = Rig::new(false);
    rig.send(GET).await;
    rig.answer().await;
    rig.leave(95);
    rig.wait(60).await;
    rig.send(GET).await;
    rig.answer().await;
    rig.closed().await;
    rig.check(expect![[r#"
        0.0 HTTP/1.1 200 OK | content-length: 2 | ok
        0.0 told to leave
        60.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
        60.0 closed after 0 bytes
    "#]]);
}

/// When the server closes a connection that sends nothing, once it has been told to leave.
async fn left_alone(requests: usize, idle_secs: u64, want: Expect) {
    let mut rig = Rig::new(false);
    for _ in 0..requests {
        rig.send(GET).await;
        rig.answer().await;
    }
    rig.wait(10).await;
    rig.leave(idle_secs);
    rig.closed().await;
    let lines: Vec<&str> = rig.told.lines().skip(requests).collect();
    want.assert_eq(&lines.join(", "));
}

#[tokio::test(start_paused = true)]
async fn idle_connections_are_closed_in_time() {
    left_alone(1, 0, expect!["10.0 told to leave, 10.0 closed after 0 bytes"]).await;
    left_alone(1, 60, expect!["10.0 told to leave, 70.0 closed after 0 bytes"]).await;
    left_alone(1, 200, expect!["10.0 told to leave, 95.0 closed after 0 bytes"]).await;
    // One on which nothing has come may be about to begin.
    left_alone(0, 0, expect!["10.0 told to leave, 10.0 closed after 0 bytes"]).await;
    left_alone(0, 60, expect!["10.0 told to leave, 32.0 closed after 0 bytes"]).await;
    let mut rig = Rig::new(false);
    rig.leave(0);
    rig.wait(4).await;
    rig.send(GET).await;
    rig.answer().await;
    rig.check(expect![[r#"
        0.0 told to leave
        4.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn what_is_in_flight_completes_and_the_end_lingers() {
    let mut rig = Rig::new(false);
    rig.send(&GET.replace("GET /", "GET /slow")).await;
    rig.wait(1).await;
    rig.leave(0);
    rig.wait(50).await;
    rig.go.notify_one();
    rig.answer().await;
    rig.closed().await;
    // What the client sends before it knows is taken, and does not reset the answer.
    rig.send(&GET.repeat(4000)).await;
    rig.tell("sent too much");
    let _ = (&mut rig.task).await;
    rig.tell("ended");
    rig.check(expect![[r#"
        1.0 told to leave
        51.0 HTTP/1.1 200 OK | connection: close | content-length: 2 | ok
        51.0 closed after 0 bytes
        51.0 sent too much
        52.0 ended
    "#]]);
}

/// HTTP/2 frames as they are on the wire.
impl Rig {
    async fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let bytes = crate::frame::encode(kind, flags, stream, payload);
        self.client.write_all(&bytes).await.expect("send a frame");
    }

    async fn begin_h2(&mut self) {
        self.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        // ENABLE_PUSH is 0.
        self.frame(4, 0, 0, &[0, 2, 0, 0, 0, 0]).await;
    }

    /// `GET`, whole, of a path that is written as it is.
    async fn request(&mut self, stream: u32, path: &str) {
        // Indexed :method and :scheme; :path by its name's index.
        let mut block = vec![0x82, 0x86, 0x04, path.len() as u8];
        block.extend(path.as_bytes());
        self.frame(1, 0x5, stream, &block).await;
    }

    /// Tells frames up to the one that begins with `last`, or to the end; a ping's payload is
    /// answered. Settings and windows are left out.
    async fn frames(&mut self, last: &str) -> [u8; 8] {
        let mut ping = [0; 8];
        loop {
            let mut head = [0; 9];
            if self.client.read_exact(&mut head).await.is_err() {
                self.tell("end");
                return ping;
            }
            let len = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            let mut payload = vec![0; len];
            self.client.read_exact(&mut payload).await.expect("a payload");
            let what = match head[3] {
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
            self.tell(&what);
            if what.starts_with(last) {
                return ping;
            }
        }
    }

    async fn pong(&mut self, ping: [u8; 8]) {
        self.frame(6, 1, 0, &ping).await;
    }
}

#[tokio::test(start_paused = true)]
async fn http2_is_left_in_two_steps() {
    let mut rig = Rig::new(true);
    rig.begin_h2().await;
    rig.request(1, "/slow").await;
    rig.wait(1).await;
    rig.leave(0);
    // No answer comes to go in front of.
    let ping = rig.frames("PING").await;
    // Sent before the client knew: it is served.
    rig.request(3, "/").await;
    rig.frames("DATA 3").await;
    rig.pong(ping).await;
    rig.frames("GOAWAY").await;
    rig.wait(5).await;
    rig.go.notify_one();
    rig.frames("end").await;
    let _ = (&mut rig.task).await;
    rig.tell("ended");
    rig.check(expect![[r#"
        1.0 told to leave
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
async fn goaway_goes_in_front_of_an_answer() {
    let mut rig = Rig::new(true);
    rig.begin_h2().await;
    rig.request(1, "/slow").await;
    rig.wait(1).await;
    rig.leave(0);
    sleep(limits::ANSWER_AWAITED / 2).await;
    assert!(!rig.all_told.is_closed());
    rig.request(3, "/").await;
    let ping = rig.frames("DATA 3").await;
    assert!(rig.all_told.recv().await.is_none());
    // Later answers wait for nothing.
    rig.request(5, "/").await;
    rig.frames("DATA 5").await;
    rig.go.notify_one();
    rig.frames("DATA 1").await;
    rig.pong(ping).await;
    rig.frames("end").await;
    rig.check(expect![[r#"
        1.0 told to leave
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
async fn http2_that_never_begins_is_not_waited_for() {
    let mut rig = Rig::new(true);
    rig.leave(60);
    let _ = (&mut rig.task).await;
    rig.tell("ended");
    // One that begins late is served to its end.
    let mut late = Rig::new(true);
    late.leave(0);
    late.wait(4).await;
    late.begin_h2().await;
    late.request(1, "/slow").await;
    late.wait(20).await;
    late.go.notify_one();
    late.frames("DATA").await;
    rig.told += &late.told;
    rig.check(expect![[r#"
        0.0 told to leave
        5.2 ended
        0.0 told to leave
        24.0 GOAWAY 0x7fffffff 0
        24.0 PING
        24.0 HEADERS 1
        24.0 DATA 1 "ok"
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn a_handler_sends_an_http2_client_away() {
    let mut rig = Rig::new(true);
    rig.begin_h2().await;
    rig.request(1, "/away").await;
    let ping = rig.frames("DATA").await;
    rig.pong(ping).await;
    rig.frames("end").await;
    rig.check(expect![[r#"
        0.0 GOAWAY 0x7fffffff 0
        0.0 PING
        0.0 HEADERS 1
        0.0 DATA 1 "ok"
        0.0 GOAWAY 0x1 0
        0.0 end
    "#]]);
}

/// A connection that begins as httpx does, one byte at a time.
async fn python() -> Rig {
    let mut rig = Rig::new(true);
    rig.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    let settings = [(1, 4096_u32), (2, 0), (4, 65_535), (5, 16_384), (3, 100), (6, 65_536)];
    let settings = settings.map(|(id, value)| [&[0, id][..], &value.to_be_bytes()].concat());
    for byte in crate::frame::encode(4, 0, 0, &settings.concat()) {
        rig.client.write_u8(byte).await.expect("send");
        tokio::task::yield_now().await;
    }
    rig
}

#[tokio::test(start_paused = true)]
async fn python_gets_its_responses_and_then_one_goaway() {
    let mut rig = python().await;
    rig.request(1, "/slow").await;
    rig.wait(1).await;
    rig.leave(95);
    rig.wait(1).await;
    rig.request(3, "/").await;
    rig.wait(1).await;
    rig.go.notify_one();
    rig.frames("end").await;
    rig.check(expect![[r#"
        1.0 told to leave
        3.0 HEADERS 1
        3.0 DATA 1 "ok"
        3.2 GOAWAY 0x1 0
        3.2 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_python_connection_stays_open_until_its_time_is_up() {
    let mut rig = python().await;
    rig.request(1, "/").await;
    rig.frames("DATA 1").await;
    rig.leave(10);
    rig.frames("end").await;
    rig.check(expect![[r#"
        0.0 HEADERS 1
        0.0 DATA 1 "ok"
        0.0 told to leave
        10.2 GOAWAY 0x1 0
        10.2 end
    "#]]);
}

#[tokio::test(start_paused = true)]
async fn python_is_not_sent_away_while_it_watches() {
    let mut rig = python().await;
    rig.request(1, "/slow").await;
    rig.request(3, "/away").await;
    rig.frames("DATA 3").await;
    rig.request(5, "/").await;
    rig.frames("DATA 5").await;
    rig.go.notify_one();
    rig.frames("DATA 1").await;
    rig.request(7, "/").await;
    rig.frames("end").await;
    assert!(rig.told.ends_with("0.2 GOAWAY 0x5 0\n0.2 end\n"), "{}", rig.told);
}
