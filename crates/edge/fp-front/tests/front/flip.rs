//! Which slot gets a connection, and which keeps it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use fp_front::control::{ClientError, Code};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::rig::{Echo, LONG, Rig, eventually, greeted, name, roundtrip};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flip_under_load_loses_no_byte_and_no_connection() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let address = rig.running.address();
    let (mut old, tag) = rig.greeted().await;
    assert_eq!(tag, b'a');
    let done = Arc::new(AtomicBool::new(false));
    let by_tag = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let clients = (0..16_u8).map(|client| {
        let (done, by_tag) = (done.clone(), by_tag.clone());
        tokio::spawn(async move {
            let mut n_bytes = 1000 * usize::from(client);
            while !done.load(Ordering::Relaxed) {
                let (mut stream, tag) = greeted(address).await?;
                by_tag[usize::from(tag == b'b')].fetch_add(1, Ordering::Relaxed);
                roundtrip(&mut stream, n_bytes, client).await?;
                stream.shutdown().await?;
                let left = stream.read(&mut [0]).await?;
                assert_eq!(left, 0, "the end is passed on");
                n_bytes = (n_bytes * 7 + 1) % 300_000;
            }
            std::io::Result::Ok(())
        })
    });
    let clients: Vec<_> = clients.collect();
    for turn in 0..20 {
        let slot = if turn % 2 == 0 { "b" } else { "a" };
        let status = rig.flip(slot).await;
        assert_eq!(status.live, Some(name(slot)));
        let (_, tag) = rig.greeted().await;
        assert_eq!(tag, slot.as_bytes()[0], "after the answer new connections go there");
        roundtrip(&mut old, 10_000, turn).await.expect("an old connection stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    done.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("no panic").expect("no connection is lost");
    }
    let [to_a, to_b] = &*by_tag;
    assert!(to_a.load(Ordering::Relaxed) > 0 && to_b.load(Ordering::Relaxed) > 0, "both served");
    let status = rig.control.status().await.expect("status");
    assert_eq!((status.connections.refused, status.generation), (0, 23));
}

#[tokio::test]
async fn a_live_slot_that_moves_takes_new_connections_along() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let (mut old, _) = rig.greeted().await;
    let moved = Echo::start(b'A').await;
    rig.set("a", moved.address).await;
    assert_eq!(rig.greeted().await.1, b'A');
    roundtrip(&mut old, 100, 0).await.expect("the old one stays");
}

#[tokio::test]
async fn a_drained_slot_is_reset_at_its_deadline_and_not_before() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let (mut old, _) = rig.greeted().await;
    rig.flip("b").await;
    let status = rig.control.drain(&name("a"), None).await.expect("drain");
    let a = &status.slots[&name("a")];
    assert_eq!((a.open, a.draining, status.standby), (1, true, None));
    roundtrip(&mut old, 100, 0).await.expect("it may go on");
    let (mut new, _) = rig.greeted().await;
    rig.control.drain(&name("a"), Some(Duration::ZERO)).await.expect("drain");
    let end = timeout(LONG, old.read(&mut [0])).await.expect("no wait").expect_err("a reset");
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
    roundtrip(&mut new, 100, 0).await.expect("the live slot's connection stays");
    eventually("nothing is open", async || {
        rig.control.status().await.expect("status").slots[&name("a")].open == 0
    })
    .await;
}

#[tokio::test]
async fn a_way_back_ends_a_drain() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let (mut old, _) = rig.greeted().await;
    rig.flip("b").await;
    rig.control.drain(&name("a"), Some(Duration::from_secs(1))).await.expect("drain");
    let status = rig.flip("a").await;
    assert_eq!(status.slots[&name("a")].deadline_seconds, None);
    tokio::time::sleep(Duration::from_millis(1500)).await;
    roundtrip(&mut old, 100, 0).await.expect("the deadline is gone");
    let refused = rig.control.drain(&name("a"), None).await.expect_err("it is live");
    assert!(matches!(refused, ClientError::Refused(fault) if fault.code == Code::SlotIsLive));
}

#[tokio::test]
async fn close_ends_the_connections_of_one_slot_without_a_reset() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let (mut old, _) = rig.greeted().await;
    rig.control.close(&name("a")).await.expect_err("it is live");
    rig.flip("b").await;
    let (mut new, _) = rig.greeted().await;
    rig.control.close(&name("a")).await.expect("close");
    roundtrip(&mut old, 100, 0).await.expect("what was held back is delivered");
    assert_eq!(timeout(LONG, old.read(&mut [0])).await.expect("no wait").expect("no reset"), 0);
    roundtrip(&mut new, 100, 0).await.expect("the live slot's connection stays");
}
