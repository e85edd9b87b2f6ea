//! Tests for the control socket.

use std::net::SocketAddr;

use expect_test::expect;
use fp_front::control::{Client, ClientError, ErrorCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::fixture::{Fixture, TIMEOUT, name, slot_spec};

/// Sends raw bytes and reads responses until the front closes the connection.
async fn send_raw(fixture: &Fixture, bytes: &[u8]) -> String {
    let path = fixture.dir.path().join("front.sock");
    let mut stream = UnixStream::connect(path).await.expect("connect");
    stream.write_all(bytes).await.expect("write");
    stream.shutdown().await.expect("shut down");
    let mut responses = Vec::new();
    // If part of the request is unread, the front's response is followed by a reset.
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut responses)).await.expect("no timeout");
    String::from_utf8(responses).expect("text")
}

#[tokio::test]
async fn rejects_malformed_requests() {
    let fixture = Fixture::start().await;
    let lines = [
        "{}\n",
        "{\"version\": 1, \"op\": \"explode\"}\n",
        "{\"version\": 7, \"op\": \"status\"}\n",
        "{\"version\": 1, \"op\": \"flip\", \"slot\": \"b\"}\nnonsense\n",
        "{\"version\": 1, \"op\": \"status\"",
    ];
    let mut out = String::new();
    for line in lines {
        out += &send_raw(&fixture, line.as_bytes()).await;
    }
    expect![[r#"
        {"version":1,"error":{"code":"Malformed","message":"a request must be an object with a version"}}
        {"version":1,"error":{"code":"Malformed","message":"unknown variant `explode`, expected one of `status`, `set`, `flip`, `standby`, `drain`, `close`, `take`"}}
        {"version":1,"error":{"code":"Version","message":"unsupported protocol version 7; this front supports version 1"}}
        {"version":1,"error":{"code":"UnknownSlot","message":"there is no slot b"}}
        {"version":1,"error":{"code":"Malformed","message":"expected ident at line 1 column 2"}}
        {"version":1,"error":{"code":"Malformed","message":"a request must end with a newline"}}
    "#]].assert_eq(&out);
    let long = "x".repeat(40 << 10);
    assert!(send_raw(&fixture, long.as_bytes()).await.contains("at most 32768 bytes"));
    assert_eq!(fixture.control.status().await.expect("the front is still serving").generation, 0);
}

#[tokio::test]
async fn serializes_concurrent_requests() {
    let fixture = Fixture::start().await;
    for (slot, port) in [("a", 1), ("b", 2)] {
        fixture.set(slot, SocketAddr::from(([127, 0, 0, 1], port))).await;
    }
    let tasks = (0..40).map(|i| {
        let control = Client::new(fixture.dir.path());
        tokio::spawn(async move {
            let slot = name(if i % 2 == 0 { "a" } else { "b" });
            let status = control.flip(&slot).await.expect("flip");
            assert_eq!(status.live, Some(slot), "the response should reflect this request");
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.expect("every client gets a response");
    }
    let status = fixture.control.status().await.expect("status");
    let file = std::fs::read(fixture.dir.path().join("kcp-slots.json")).expect("a file");
    let file: serde_json::Value = serde_json::from_slice(&file).expect("JSON");
    assert_eq!(file["generation"], status.generation);
    assert_eq!(file["active"], serde_json::json!(status.live));
}

#[tokio::test]
async fn does_not_flip_if_slot_file_write_fails() {
    let (fixture, _a, _b) = Fixture::with_echoes().await;
    let before = fixture.control.status().await.expect("status");
    std::fs::create_dir(fixture.dir.path().join("kcp-slots.json.new"))
        .expect("block the temporary file");
    let rejection =
        fixture.control.flip(&name("b")).await.expect_err("the slot file is not writable");
    let ClientError::Rejected(error) = rejection else { panic!("{rejection:?}") };
    assert_eq!(error.code, ErrorCode::SlotFile);
    assert_eq!(fixture.connect_and_read_tag().await.1, b'a');
    assert_eq!(fixture.control.status().await.expect("status").generation, before.generation);
    std::fs::remove_dir(fixture.dir.path().join("kcp-slots.json.new")).expect("remove");
    fixture.flip("b").await;
    assert_eq!(fixture.connect_and_read_tag().await.1, b'b');
}

#[tokio::test]
async fn rejects_unknown_slot_and_invalid_address() {
    let fixture = Fixture::start().await;
    let rejection = fixture.control.flip(&name("b")).await.expect_err("slot b does not exist");
    assert!(
        matches!(rejection, ClientError::Rejected(error) if error.code == ErrorCode::UnknownSlot)
    );
    let port_0 = SocketAddr::from(([127, 0, 0, 1], 0));
    for address in [port_0, fixture.running.address()] {
        let rejection =
            fixture.control.set(slot_spec("b", address)).await.expect_err("the address is invalid");
        assert!(
            matches!(rejection, ClientError::Rejected(error) if error.code == ErrorCode::Invalid)
        );
    }
}
