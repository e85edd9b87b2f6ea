//! Tests for how flips and drains affect new and existing connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use fp_front::control::{ClientError, ErrorCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::fixture::{Echo, Fixture, TIMEOUT, connect_and_read_tag, eventually, name, roundtrip};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flip_under_load_loses_no_data_or_connections() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let address = fixture.running.address();
    let (mut old, tag) = fixture.connect_and_read_tag().await;
    assert_eq!(tag, b'a');
    let done = Arc::new(AtomicBool::new(false));
    let by_tag = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let clients = (0..16_u8).map(|client| {
        let (done, by_tag) = (done.clone(), by_tag.clone());
        tokio::spawn(async move {
            let mut n_bytes = 1000 * usize::from(client);
            while !done.load(Ordering::Relaxed) {
                let (mut stream, tag) = connect_and_read_tag(address).await?;
                by_tag[usize::from(tag == b'b')].fetch_add(1, Ordering::Relaxed);
                roundtrip(&mut stream, n_bytes, client).await?;
                stream.shutdown().await?;
                let n_read = stream.read(&mut [0]).await?;
                assert_eq!(n_read, 0, "EOF should be forwarded");
                n_bytes = (n_bytes * 7 + 1) % 300_000;
            }
            std::io::Result::Ok(())
        })
    });
    let clients: Vec<_> = clients.collect();
    for i in 0..20 {
        let slot = if i % 2 == 0 { "b" } else { "a" };
        let status = fixture.flip(slot).await;
        assert_eq!(status.live, Some(name(slot)));
        let (_, tag) = fixture.connect_and_read_tag().await;
        assert_eq!(tag, slot.as_bytes()[0], "new connections should go to the new live slot");
        roundtrip(&mut old, 10_000, i).await.expect("the old connection stays open");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    done.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("no panic").expect("no connection is lost");
    }
    let [to_a, to_b] = &*by_tag;
    assert!(
        to_a.load(Ordering::Relaxed) > 0 && to_b.load(Ordering::Relaxed) > 0,
        "both slots should receive connections"
    );
    let status = fixture.control.status().await.expect("status");
    assert_eq!((status.connections.refused, status.generation), (0, 23));
}

#[tokio::test]
async fn new_connections_follow_address_change() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let (mut old, _) = fixture.connect_and_read_tag().await;
    let moved = Echo::start(b'A').await;
    fixture.set("a", moved.address).await;
    assert_eq!(fixture.connect_and_read_tag().await.1, b'A');
    roundtrip(&mut old, 100, 0).await.expect("the old connection stays open");
}

#[tokio::test]
async fn a_drained_slot_is_reset_at_its_deadline_and_not_before() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let (mut old, _) = fixture.connect_and_read_tag().await;
    fixture.flip("b").await;
    let status = fixture.control.drain(&name("a"), None).await.expect("drain");
    let a = &status.slots[&name("a")];
    assert_eq!((a.open, a.draining, status.standby), (1, true, None));
    roundtrip(&mut old, 100, 0).await.expect("the connection stays open while draining");
    let (mut new, _) = fixture.connect_and_read_tag().await;
    fixture.control.drain(&name("a"), Some(Duration::ZERO)).await.expect("drain");
    let end = timeout(TIMEOUT, old.read(&mut [0])).await.expect("no timeout").expect_err("a reset");
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
    roundtrip(&mut new, 100, 0).await.expect("the live slot's connection stays open");
    eventually("slot a has no open connections", async || {
        fixture.control.status().await.expect("status").slots[&name("a")].open == 0
    })
    .await;
}

#[tokio::test]
async fn flipping_back_cancels_drain() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let (mut old, _) = fixture.connect_and_read_tag().await;
    fixture.flip("b").await;
    fixture.control.drain(&name("a"), Some(Duration::from_secs(1))).await.expect("drain");
    let status = fixture.flip("a").await;
    assert_eq!(status.slots[&name("a")].deadline_seconds, None);
    tokio::time::sleep(Duration::from_millis(1500)).await;
    roundtrip(&mut old, 100, 0).await.expect("the deadline was cancelled");
    let rejection = fixture.control.drain(&name("a"), None).await.expect_err("slot a is live");
    assert!(
        matches!(rejection, ClientError::Rejected(error) if error.code == ErrorCode::SlotIsLive)
    );
}

#[tokio::test]
async fn close_ends_the_connections_of_one_slot_without_a_reset() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let (mut old, _) = fixture.connect_and_read_tag().await;
    fixture.control.close(&name("a")).await.expect_err("slot a is live");
    fixture.flip("b").await;
    let (mut new, _) = fixture.connect_and_read_tag().await;
    fixture.control.close(&name("a")).await.expect("close");
    roundtrip(&mut old, 100, 0).await.expect("the held-back bytes are delivered");
    assert_eq!(
        timeout(TIMEOUT, old.read(&mut [0])).await.expect("no timeout").expect("no reset"),
        0
    );
    roundtrip(&mut new, 100, 0).await.expect("the live slot's connection stays open");
}
