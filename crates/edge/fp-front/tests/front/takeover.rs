//! Tests for replacing a running front with a new one.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use fp_front::control::{Client, ClientError};
use fp_front::{Error, ExitReason, Front, FrontHandle, FrontOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::fixture::{
    Echo, Fixture, Process, TIMEOUT, connect_and_read_tag, eventually, front_command, name,
    options, roundtrip, slot_spec,
};

const ANY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

async fn start_successor(fixture: &Fixture) -> FrontHandle {
    let take = FrontOptions { take: true, ..options(fixture.dir.path()) };
    Front::start(take).await.expect("the takeover succeeds")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn takeover_under_load_refuses_no_connections() {
    let (mut fixture, _a, _b) = Fixture::with_echoes().await;
    let address = fixture.running.address();
    let (mut old, _) = fixture.connect_and_read_tag().await;
    let done = Arc::new(AtomicBool::new(false));
    let n_served = Arc::new(AtomicUsize::new(0));
    let storm = (0..24_u8).map(|client| {
        let (done, n_served) = (done.clone(), n_served.clone());
        tokio::spawn(async move {
            while !done.load(Ordering::Relaxed) {
                let (mut stream, _) = connect_and_read_tag(address).await?;
                roundtrip(&mut stream, 500, client).await?;
                n_served.fetch_add(1, Ordering::Relaxed);
            }
            std::io::Result::Ok(())
        })
    });
    let storm: Vec<_> = storm.collect();
    let (control, control_done) = (fixture.control.clone(), done.clone());
    let control_task = tokio::spawn(async move {
        while !control_done.load(Ordering::Relaxed) {
            control.status().await.expect("one of the two fronts responds");
        }
    });
    let mut before = 0;
    for _ in 0..5 {
        let next = start_successor(&fixture).await;
        assert_eq!(next.address(), address);
        let mut replaced = std::mem::replace(&mut fixture.running, next);
        let (_, tag) = fixture.connect_and_read_tag().await;
        assert_eq!(tag, b'a', "the live slot should be unchanged");
        fixture.flip("b").await;
        fixture.flip("a").await;
        assert!(n_served.load(Ordering::Relaxed) > before, "clients should keep making progress");
        before = n_served.load(Ordering::Relaxed);
        let exited = timeout(Duration::from_millis(100), replaced.wait()).await;
        tokio::spawn(async move {
            if exited.is_err() {
                assert_eq!(replaced.wait().await, ExitReason::HandedOver);
            }
        });
    }
    done.store(true, Ordering::Relaxed);
    control_task.await.expect("no panic");
    for client in storm {
        client.await.expect("no panic").expect("no connection is refused or lost");
    }
    roundtrip(&mut old, 100_000, 1).await.expect("the first front's connection stays open");
}

#[tokio::test]
async fn replaced_front_exits_after_last_connection() {
    let (mut fixture, _a, _b) = Fixture::with_echoes().await;
    let (old, _) = fixture.connect_and_read_tag().await;
    let next = start_successor(&fixture).await;
    let mut replaced = std::mem::replace(&mut fixture.running, next);
    let exited = timeout(Duration::from_millis(100), replaced.wait()).await;
    assert!(exited.is_err(), "the old front still has a connection");
    drop(old);
    assert_eq!(timeout(TIMEOUT, replaced.wait()).await, Ok(ExitReason::HandedOver));
    assert!(
        fixture.control.status().await.is_ok(),
        "the new front should serve the control socket"
    );
    let third = Front::start(options(fixture.dir.path())).await;
    assert!(matches!(third.err(), Some(Error::StateDir(_))), "the new front should hold the lock");
}

#[tokio::test]
async fn hands_over_all_descriptors_between_processes() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Echo::start(b'a').await;
    let mut first = Process::start(&mut front_command(dir.path(), ANY));
    let control = Client::new(dir.path());
    control.set(slot_spec("a", a.address)).await.expect("set");
    control.flip(&name("a")).await.expect("flip");
    let (mut old, _) = connect_and_read_tag(first.address).await.expect("a greeting");
    let second = Process::start(front_command(dir.path(), ANY).arg("--take"));
    assert_eq!(second.address, first.address);
    roundtrip(&mut old, 1000, 0).await.expect("the first process still forwards its connection");
    assert!(
        first.child.try_wait().expect("wait").is_none(),
        "the old front still has a connection"
    );
    drop(old);
    eventually("the first process exits", async || {
        first.child.try_wait().expect("wait").is_some_and(|status| status.success())
    })
    .await;
    let third = Front::start(options(dir.path())).await;
    assert!(
        matches!(third.err(), Some(Error::StateDir(_))),
        "the lock should outlive the first process"
    );
    control.flip(&name("a")).await.expect("the control socket outlives the first process");
    assert_eq!(connect_and_read_tag(second.address).await.expect("a greeting").1, b'a');
}

#[tokio::test]
async fn failed_takeover_leaves_old_front_serving() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let path = fixture.dir.path().join("front.sock");
    for message in ["", "nonsense"] {
        let mut stream = UnixStream::connect(&path).await.expect("connect");
        stream.write_all(b"{\"version\": 1, \"op\": \"take\"}\n").await.expect("write");
        let n = stream.read(&mut [0; 4096]).await.expect("a response");
        assert!(n > 0, "the front should offer its sockets");
        stream.write_all(message.as_bytes()).await.expect("write");
        drop(stream);
        fixture.flip("b").await;
        assert_eq!(fixture.connect_and_read_tag().await.1, b'b');
        fixture.flip("a").await;
    }
    let elsewhere = SocketAddr::from(([127, 0, 0, 2], 0));
    let take = FrontOptions { take: true, listen: elsewhere, ..options(fixture.dir.path()) };
    let error = Front::start(take).await.err().expect("the address does not match");
    assert!(matches!(error, Error::AddressMismatch { .. }), "{error}");
    assert_eq!(fixture.connect_and_read_tag().await.1, b'a');
}

#[tokio::test]
async fn take_starts_normally_without_running_front() {
    let dir = tempfile::tempdir().expect("a directory");
    let take = FrontOptions { take: true, ..options(dir.path()) };
    let running = Front::start(take).await.expect("the front starts normally");
    let control = Client::new(dir.path());
    assert_eq!(control.status().await.expect("status").listen, running.address());
    assert_eq!(running.stop().await, ExitReason::Stopped);
    let error = control.status().await.expect_err("no front is running");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
}
