//! Tests for the control socket.

use std::net::SocketAddr;

use expect_test::expect;
use fp_front::control::{Client, ClientError, ErrorCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::rig::{Rig, TIMEOUT, name, slot_spec};

/// Sends raw bytes and reads responses until the front closes the connection.
async fn send_raw(rig: &Rig, bytes: &[u8]) -> String {
    let path = rig.dir.path().join("front.sock");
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
    let rig = Rig::start().await;
    let lines = [
        "{}\n",
        "{\"version\": 1, \"op\": \"explode\"}\n",
        "{\"version\": 7, \"op\": \"status\"}\n",
        "{\"version\": 1, \"op\": \"flip\", \"slot\": \"b\"}\nnonsense\n",
        "{\"version\": 1, \"op\": \"status\"",
    ];
    let mut out = String::new();
    for line in lines {
        out += &send_raw(&rig, line.as_bytes()).await;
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
    assert!(send_raw(&rig, long.as_bytes()).await.contains("at most 32768 bytes"));
    assert_eq!(rig.control.status().await.expect("the front is still serving").generation, 0);
}

#[tokio::test]
async fn serializes_concurrent_requests() {
    let rig = Rig::start().await;
    for (slot, port) in [("a", 1), ("b", 2)] {
        rig.set(slot, SocketAddr::from(([127, 0, 0, 1], port))).await;
    }
    let tasks = (0..40).map(|i| {
        let control = Client::new(rig.dir.path());
        tokio::spawn(async move {
            let slot = name(if i % 2 == 0 { "a" } else { "b" });
            let status = control.flip(&slot).await.expect("flip");
            assert_eq!(status.live, Some(slot), "the response should reflect this request");
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.expect("every client gets a response");
    }
    let status = rig.control.status().await.expect("status");
    let file = std::fs::read(rig.dir.path().join("kcp-slots.json")).expect("a file");
    let file: serde_json::Value = serde_json::from_slice(&file).expect("JSON");
    assert_eq!(file["generation"], status.generation);
    assert_eq!(file["active"], serde_json::json!(status.live));
}

#[tokio::test]
async fn does_not_flip_if_slot_file_write_fails() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let before = rig.control.status().await.expect("status");
    std::fs::create_dir(rig.dir.path().join("kcp-slots.json.new"))
        .expect("block the temporary file");
    let rejection = rig.control.flip(&name("b")).await.expect_err("the slot file is not writable");
    let ClientError::Rejected(error) = rejection else { panic!("{rejection:?}") };
    assert_eq!(error.code, ErrorCode::SlotFile);
    assert_eq!(rig.connect_and_read_tag().await.1, b'a');
    assert_eq!(rig.control.status().await.expect("status").generation, before.generation);
    std::fs::remove_dir(rig.dir.path().join("kcp-slots.json.new")).expect("remove");
    rig.flip("b").await;
    assert_eq!(rig.connect_and_read_tag().await.1, b'b');
}

#[tokio::test]
async fn rejects_unknown_slot_and_invalid_address() {
    let rig = Rig::start().await;
    let rejection = rig.control.flip(&name("b")).await.expect_err("slot b does not exist");
    assert!(
        matches!(rejection, ClientError::Rejected(error) if error.code == ErrorCode::UnknownSlot)
    );
    let port_0 = SocketAddr::from(([127, 0, 0, 1], 0));
    for address in [port_0, rig.running.address()] {
        let rejection =
            rig.control.set(slot_spec("b", address)).await.expect_err("the address is invalid");
        assert!(
            matches!(rejection, ClientError::Rejected(error) if error.code == ErrorCode::Invalid)
        );
    }
}
