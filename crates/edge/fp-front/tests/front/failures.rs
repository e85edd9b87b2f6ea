//! Tests for dead and unresponsive slots. Clients must get a prompt reset instead of hanging.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::fixture::{Echo, Fixture, TIMEOUT, eventually, name};

/// The maximum delay for a reset to count as immediate.
const RESET_DELAY_MAX: Duration = Duration::from_millis(100);
/// The number of attempts. Only one has to be fast: a busy machine delays some attempts, but a
/// timer in the front would delay all of them.
const TRIES: usize = 10;

async fn time_until_reset(stream: &mut TcpStream) -> Duration {
    let start = Instant::now();
    let end = timeout(TIMEOUT, stream.read(&mut [0])).await.expect("the connection does not hang");
    assert_eq!(end.expect_err("a reset").kind(), ErrorKind::ConnectionReset);
    start.elapsed()
}

async fn assert_resets_immediately(fixture: &Fixture) {
    let mut fastest = TIMEOUT;
    for _ in 0..TRIES {
        let mut stream = fixture.connect().await;
        fastest = fastest.min(time_until_reset(&mut stream).await);
    }
    assert!(fastest < RESET_DELAY_MAX, "{fastest:?}");
}

async fn dead_address() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    listener.local_addr().expect("an address")
}

#[tokio::test]
async fn resets_client_if_slot_refuses_connection() {
    let fixture = Fixture::start().await;
    fixture.set("a", dead_address().await).await;
    fixture.flip("a").await;
    assert_resets_immediately(&fixture).await;
    let status = fixture.control.status().await.expect("status");
    assert_eq!(status.connections.refused, TRIES as u64);
}

#[tokio::test]
async fn fails_over_to_standby() {
    let fixture = Fixture::with_failover().await;
    let b = Echo::start(b'b').await;
    fixture.set("a", dead_address().await).await;
    fixture.set("b", b.address).await;
    fixture.flip("a").await;
    // There is no standby to fail over to yet.
    let mut stream = fixture.connect().await;
    time_until_reset(&mut stream).await;
    fixture.control.standby(&name("b")).await.expect("standby");
    // Concurrent connections all wait for the failover, and none is reset.
    let clients = tokio::join!(
        fixture.connect_and_read_tag(),
        fixture.connect_and_read_tag(),
        fixture.connect_and_read_tag()
    );
    assert_eq!((clients.0.1, clients.1.1, clients.2.1), (b'b', b'b', b'b'));
    let status = fixture.control.status().await.expect("status");
    assert_eq!(status.live, Some(name("b")));
    // The front does not fail back to a standby that is also dead.
    drop(b);
    let mut stream = fixture.connect().await;
    time_until_reset(&mut stream).await;
    let status = fixture.control.status().await.expect("status");
    assert_eq!((status.live, status.standby), (Some(name("b")), Some(name("a"))));
}

#[tokio::test]
async fn failover_is_off_by_default() {
    let fixture = Fixture::start().await;
    let b = Echo::start(b'b').await;
    fixture.set("a", dead_address().await).await;
    fixture.set("b", b.address).await;
    fixture.flip("a").await;
    fixture.control.standby(&name("b")).await.expect("standby");
    assert_resets_immediately(&fixture).await;
    assert_eq!(fixture.control.status().await.expect("status").live, Some(name("a")));
}

#[tokio::test]
async fn resets_client_if_no_slot_is_live() {
    let fixture = Fixture::start().await;
    assert_resets_immediately(&fixture).await;
}

#[tokio::test]
async fn forwards_reset_from_slot() {
    let fixture = Fixture::start().await;
    let slot = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    fixture.set("a", slot.local_addr().expect("an address")).await;
    fixture.flip("a").await;
    let mut fastest = TIMEOUT;
    for _ in 0..TRIES {
        let mut stream = fixture.connect().await;
        let (server, _) = slot.accept().await.expect("accept");
        // Closing a socket with unread data sends a reset, as it does when a process is killed.
        stream.write_all(b"asked").await.expect("write");
        server.peek(&mut [0]).await.expect("the data arrives");
        drop(server);
        fastest = fastest.min(time_until_reset(&mut stream).await);
    }
    assert!(fastest < RESET_DELAY_MAX, "{fastest:?}");
}

#[tokio::test]
async fn forwards_reset_from_client() {
    let fixture = Fixture::start().await;
    let slot = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    fixture.set("a", slot.local_addr().expect("an address")).await;
    fixture.flip("a").await;
    let stream = fixture.connect().await;
    let (mut server, _) = slot.accept().await.expect("accept");
    server.write_all(b"unread").await.expect("write");
    stream.peek(&mut [0]).await.expect("the data arrives");
    drop(stream);
    time_until_reset(&mut server).await;
    eventually("the connection is closed", async || {
        fixture.control.status().await.expect("status").connections.open == 0
    })
    .await;
}

#[tokio::test]
async fn delivers_response_before_request_is_complete() {
    let fixture = Fixture::start().await;
    let slot = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    fixture.set("a", slot.local_addr().expect("an address")).await;
    fixture.flip("a").await;
    let mut stream = fixture.connect().await;
    let (mut server, _) = slot.accept().await.expect("accept");
    server.write_all(b"too large").await.expect("write");
    server.shutdown().await.expect("shut down");
    let mut response = Vec::new();
    timeout(TIMEOUT, stream.read_to_end(&mut response))
        .await
        .expect("no timeout")
        .expect("a clean EOF");
    assert_eq!(response, b"too large");
    drop(server);
    let write_until_error =
        timeout(TIMEOUT, async { while stream.write_all(&[0; 4096]).await.is_ok() {} });
    write_until_error.await.expect("writes fail after the server has closed");
}

/// Returns a listener whose accept queue is full, so the kernel drops further SYNs.
async fn black_hole() -> (TcpListener, Vec<TcpStream>) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("bind");
    let listener = socket.listen(1).expect("listen");
    let address = listener.local_addr().expect("an address");
    let mut queued = Vec::new();
    while let Ok(connected) = timeout(RESET_DELAY_MAX * 3, TcpStream::connect(address)).await {
        queued.push(connected.expect("the connection is queued"));
    }
    (listener, queued)
}

#[tokio::test]
async fn pending_connect_times_out_or_follows_flip() {
    let fixture = Fixture::start().await;
    let (hole, _queued) = black_hole().await;
    let b = Echo::start(b'b').await;
    fixture.set("a", hole.local_addr().expect("an address")).await;
    fixture.set("b", b.address).await;
    fixture.flip("a").await;
    let mut timed_out = fixture.connect().await;
    let waited = time_until_reset(&mut timed_out).await;
    assert!(waited > RESET_DELAY_MAX, "expected a timeout, not an immediate reset: {waited:?}");
    let mut redirected = fixture.connect().await;
    eventually("the front is connecting to slot a", async || {
        let status = fixture.control.status().await.expect("status");
        status.slots[&name("a")].open == 1
    })
    .await;
    let start = Instant::now();
    fixture.flip("b").await;
    assert_eq!(redirected.read_u8().await.expect("a greeting"), b'b');
    let waited = start.elapsed();
    assert!(
        waited < Duration::from_secs(2),
        "the flip should redirect the pending connection immediately: {waited:?}"
    );
}
