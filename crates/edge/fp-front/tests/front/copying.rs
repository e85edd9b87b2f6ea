//! Tests for data transfer, half-close and the connection limit.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::fixture::{Echo, Fixture, TIMEOUT, eventually, pattern, roundtrip};

/// Opens a connection through the front and returns its client and server ends.
async fn connect_through_front(fixture: &Fixture) -> (TcpStream, TcpStream) {
    let slot = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    fixture.set("a", slot.local_addr().expect("an address")).await;
    fixture.flip("a").await;
    let client = fixture.connect().await;
    let (server, _) = slot.accept().await.expect("accept");
    (client, server)
}

#[tokio::test]
async fn forwards_half_close() {
    let fixture = Fixture::start().await;
    for client_first in [true, false] {
        let (client, server) = connect_through_front(&fixture).await;
        let (mut first, mut second) =
            if client_first { (client, server) } else { (server, client) };
        first.write_all(b"the last word").await.expect("write");
        first.shutdown().await.expect("shut down");
        let mut received = Vec::new();
        timeout(TIMEOUT, second.read_to_end(&mut received))
            .await
            .expect("no timeout")
            .expect("EOF");
        assert_eq!(received, b"the last word");
        let long = pattern(3 << 20, 1);
        let sending = async {
            second.write_all(&long).await.expect("the other direction is still open");
            second.shutdown().await.expect("shut down");
        };
        let mut got = Vec::new();
        let (_, read) = tokio::join!(sending, timeout(TIMEOUT, first.read_to_end(&mut got)));
        read.expect("no timeout").expect("EOF");
        assert!(got == long, "{} of {} bytes", got.len(), long.len());
        eventually("the connection is closed", async || {
            fixture.control.status().await.expect("status").connections.open == 0
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwards_small_and_large_payloads_intact() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let (mut stream, _) = fixture.connect_and_read_tag().await;
    for n_bytes in [1, 16_383, 16_384, 65_536, 65_537, 32 << 20, 3, 1 << 20, 0, 5] {
        roundtrip(&mut stream, n_bytes, 3).await.expect("the data is echoed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_reader_loses_no_data() {
    let fixture = Fixture::start().await;
    let (mut client, mut server) = connect_through_front(&fixture).await;
    let sent = pattern(24 << 20, 9);
    let expected = sent.clone();
    let writer = tokio::spawn(async move {
        server.write_all(&sent).await.expect("write");
        server.shutdown().await.expect("shut down");
    });
    let mut got = vec![0; expected.len()];
    for (i, part) in got.chunks_mut(2 << 20).enumerate() {
        if i % 3 == 0 {
            tokio::time::sleep(Duration::from_millis(60)).await;
        }
        timeout(TIMEOUT, client.read_exact(part)).await.expect("no timeout").expect("read");
    }
    assert!(got == expected);
    assert_eq!(client.read(&mut [0]).await.expect("EOF"), 0);
    writer.await.expect("written");
}

#[tokio::test]
async fn queues_connections_above_the_limit() {
    let fixture = Fixture::with_connections(2).await;
    let a = Echo::start(b'a').await;
    fixture.set("a", a.address).await;
    fixture.flip("a").await;
    let (first, _) = fixture.connect_and_read_tag().await;
    let (_second, _) = fixture.connect_and_read_tag().await;
    let mut third = fixture.connect().await;
    let mut tag = [0];
    let early = timeout(Duration::from_millis(200), third.read_exact(&mut tag)).await;
    assert!(early.is_err(), "the third connection should wait: {early:?}");
    let status = fixture.control.status().await.expect("the control socket still works");
    assert_eq!((status.connections.open, status.connections.limit), (2, 2));
    drop(first);
    timeout(TIMEOUT, third.read_exact(&mut tag))
        .await
        .expect("the third connection is accepted")
        .expect("a greeting");
    roundtrip(&mut third, 1000, 0).await.expect("the data is echoed");
}
