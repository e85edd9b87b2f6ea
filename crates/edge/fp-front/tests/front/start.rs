//! Tests for startup, shutdown and crash recovery.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};

use expect_test::expect;
use fp_front::control::Client;
use fp_front::{Error, ExitReason, Front, FrontOptions};

use crate::fixture::{
    Echo, Fixture, Process, connect_and_read_tag, front_binary, front_command, name, options,
    roundtrip, slot_spec,
};

#[tokio::test]
async fn restores_live_slot_after_kill() {
    let dir = tempfile::tempdir().expect("a directory");
    let (a, b) = (Echo::start(b'a').await, Echo::start(b'b').await);
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut first = Process::start(&mut front_command(dir.path(), any));
    let control = Client::new(dir.path());
    for (slot, echo) in [("a", &a), ("b", &b)] {
        control.set(slot_spec(slot, echo.address)).await.expect("set");
    }
    control.flip(&name("a")).await.expect("flip");
    let before = control.flip(&name("b")).await.expect("flip");
    first.kill();
    assert!(dir.path().join("front.sock").exists(), "a killed front leaves its socket behind");

    let second = Process::start(&mut front_command(dir.path(), first.address));
    assert_eq!(second.address, first.address);
    assert_eq!(connect_and_read_tag(second.address).await.expect("a greeting").1, b'b');
    let after = control.status().await.expect("status");
    assert_eq!((after.live, after.standby), (before.live, before.standby));
    assert_eq!(after.generation, before.generation);
}

#[tokio::test]
async fn acknowledged_flips_survive_kill() {
    let dir = tempfile::tempdir().expect("a directory");
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    for round in 0..8 {
        let mut process = Process::start(&mut front_command(dir.path(), any));
        let control = Client::new(dir.path());
        for slot in ["a", "b"] {
            control.set(slot_spec(slot, SocketAddr::from(([127, 0, 0, 1], 1)))).await.expect("set");
        }
        let (n_flips, count) = tokio::sync::watch::channel(0);
        let flips = tokio::spawn(async move {
            let mut acknowledged = 0;
            for i in 0.. {
                let slot = name(if i % 2 == 0 { "a" } else { "b" });
                match control.flip(&slot).await {
                    Ok(status) => acknowledged = status.generation,
                    Err(_) => break,
                }
                n_flips.send_replace(i + 1);
            }
            acknowledged
        });
        let enough = count.clone().wait_for(|n| *n > round).await.map(|n| *n);
        enough.expect("the flips succeed");
        process.kill();
        let acknowledged = flips.await.expect("no panic");
        let table = fp_front::read_slots(dir.path()).expect("a valid file").expect("a table");
        assert!(
            (acknowledged..=acknowledged + 1).contains(&table.generation()),
            "generation {acknowledged} was acknowledged, but the file has {}",
            table.generation()
        );
    }
}

#[tokio::test]
async fn uses_socket_from_service_manager() {
    let dir = tempfile::tempdir().expect("a directory");
    let passed = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let address = passed.local_addr().expect("an address");
    let mut shell = Command::new("sh");
    shell
        .args(["-c", "LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=front exec \"$@\" 3<&0", "sh"])
        .arg(front_binary())
        .arg(dir.path())
        .arg(address.to_string())
        .stdin(Stdio::from(OwnedFd::from(passed)));
    let process = Process::start(&mut shell);
    assert_eq!(process.address, address);
    let a = Echo::start(b'a').await;
    let control = Client::new(dir.path());
    control.set(slot_spec("a", a.address)).await.expect("set");
    control.flip(&name("a")).await.expect("flip");
    assert_eq!(connect_and_read_tag(address).await.expect("a greeting").1, b'a');
}

#[tokio::test]
async fn rejects_invalid_slot_file() {
    let files = [
        ("torn", r#"{"format": "kcp-slots", "version": 1, "generation""#),
        ("foreign", r#"{"active": "a", "ports": {"a": 6443}}"#),
        ("newer", r#"{"format": "kcp-slots", "version": 2}"#),
    ];
    let mut out = String::new();
    for (kind, text) in files {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(fp_front::SLOT_FILE_NAME);
        std::fs::write(&path, text).expect("write");
        let error = Front::start(options(dir.path())).await.err().expect(kind).to_string();
        let message = error.replace(&dir.path().display().to_string(), "DIR");
        out += &format!("{kind}: {message}\n");
        assert_eq!(std::fs::read_to_string(&path).expect("the file still exists"), text);
        assert!(!dir.path().join("front.sock").exists(), "nothing was bound");
    }
    expect![[r#"
        torn: DIR/kcp-slots.json is not a valid slot file: truncated or corrupt (EOF while parsing an object at line 1 column 50)
        foreign: DIR/kcp-slots.json is not a valid slot file: not in the kcp-slots format
        newer: DIR/kcp-slots.json is not a valid slot file: version 2 is too new; this binary supports up to version 1
    "#]].assert_eq(&out);
}

#[tokio::test]
async fn rejects_second_front_in_same_directory() {
    let fixture = Fixture::start().await;
    let error =
        Front::start(options(fixture.dir.path())).await.err().expect("the directory is locked");
    assert!(matches!(error, Error::StateDir(_)), "{error}");
    assert!(error.to_string().contains("is in use by another front"), "{error}");
    let taken = FrontOptions { listen: fixture.running.address(), ..options(fixture.dir.path()) };
    let other = tempfile::tempdir().expect("a directory");
    let error = Front::start(FrontOptions { dir: other.path().into(), ..taken }).await;
    assert!(matches!(error.err(), Some(Error::Listen { .. })), "the address is in use");
}

#[tokio::test]
async fn stop_drains_connections_and_cleans_up() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let address = fixture.running.address();
    let (mut old, _) = fixture.connect_and_read_tag().await;
    let stopping = tokio::spawn(fixture.running.stop());
    while std::net::TcpStream::connect(address).is_ok() {
        tokio::task::yield_now().await;
    }
    roundtrip(&mut old, 1000, 0).await.expect("the connection stays open while draining");
    assert!(!stopping.is_finished());
    drop(old);
    assert_eq!(stopping.await.expect("no panic"), ExitReason::Stopped);
    assert!(!fixture.dir.path().join("front.sock").exists());
    // A child that another test has just forked holds a copy of the lock until it calls exec.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
    let restarted = loop {
        match Front::start(FrontOptions { listen: address, ..options(fixture.dir.path()) }).await {
            Err(_) if std::time::Instant::now() < deadline => tokio::task::yield_now().await,
            result => break result.expect("the address and the directory are free"),
        }
    };
    assert_eq!(connect_and_read_tag(restarted.address()).await.expect("a greeting").1, b'a');
    let (mut stream, _) = connect_and_read_tag(restarted.address()).await.expect("a greeting");
    drop(restarted);
    roundtrip(&mut stream, 1000, 0)
        .await
        .expect("the front keeps serving after its handle is dropped");
}

#[tokio::test]
async fn run_returns_when_stop_resolves() {
    let dir = tempfile::tempdir().expect("a directory");
    let control = Client::new(dir.path());
    let served =
        async { drop(control.status().await.expect("the front serves until it is stopped")) };
    let ended = fp_front::run(options(dir.path()), served).await.expect("the front starts");
    assert_eq!(ended, ExitReason::Stopped);
}
