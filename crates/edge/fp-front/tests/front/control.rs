//! The control socket.

use std::net::SocketAddr;

use expect_test::expect;
use fp_front::control::{Client, ClientError, Code};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::rig::{LONG, Rig, facts, name};

/// Sends bytes and reads answers until the front closes.
async fn speak(rig: &Rig, bytes: &[u8]) -> String {
    let path = rig.folder.path().join("front.sock");
    let mut stream = UnixStream::connect(path).await.expect("connect");
    stream.write_all(bytes).await.expect("write");
    stream.shutdown().await.expect("shut down");
    let mut answers = Vec::new();
    // A front that closes with half a request unread resets, after its answer.
    let _ = timeout(LONG, stream.read_to_end(&mut answers)).await.expect("no wait");
    String::from_utf8(answers).expect("text")
}

#[tokio::test]
async fn what_is_no_request_is_answered_with_an_error() {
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
        out += &speak(&rig, line.as_bytes()).await;
    }
    expect![[r#"
        {"version":1,"error":{"code":"Malformed","message":"a request is an object with a version"}}
        {"version":1,"error":{"code":"Malformed","message":"unknown variant `explode`, expected one of `status`, `set`, `flip`, `standby`, `drain`, `close`, `take`"}}
        {"version":1,"error":{"code":"Version","message":"this front speaks version 1, not 7"}}
        {"version":1,"error":{"code":"UnknownSlot","message":"there is no slot b"}}
        {"version":1,"error":{"code":"Malformed","message":"expected ident at line 1 column 2"}}
        {"version":1,"error":{"code":"Malformed","message":"a request ends with a newline"}}
    "#]].assert_eq(&out);
    let long = "x".repeat(40 << 10);
    assert!(speak(&rig, long.as_bytes()).await.contains("at most 32768 bytes"));
    assert_eq!(rig.control.status().await.expect("it serves on").generation, 0);
}

#[tokio::test]
async fn controllers_at_once_are_served_one_after_the_other() {
    let rig = Rig::start().await;
    for (slot, port) in [("a", 1), ("b", 2)] {
        rig.set(slot, SocketAddr::from(([127, 0, 0, 1], port))).await;
    }
    let tasks = (0..40).map(|turn| {
        let control = Client::new(rig.folder.path());
        tokio::spawn(async move {
            let slot = name(if turn % 2 == 0 { "a" } else { "b" });
            let status = control.flip(&slot).await.expect("flip");
            assert_eq!(status.live, Some(slot), "an answer is of its own request");
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.expect("each is answered");
    }
    let status = rig.control.status().await.expect("status");
    let file = std::fs::read(rig.folder.path().join("kcp-slots.json")).expect("a file");
    let file: serde_json::Value = serde_json::from_slice(&file).expect("JSON");
    assert_eq!(file["generation"], status.generation);
    assert_eq!(file["active"], serde_json::json!(status.live));
}

#[tokio::test]
async fn where_the_file_cannot_be_written_nothing_is_flipped() {
    let (rig, _a, _b) = Rig::with_echoes().await;
    let before = rig.control.status().await.expect("status");
    std::fs::create_dir(rig.folder.path().join("kcp-slots.json.new")).expect("in the way");
    let refused = rig.control.flip(&name("b")).await.expect_err("no file, no flip");
    let ClientError::Refused(fault) = refused else { panic!("{refused:?}") };
    assert_eq!(fault.code, Code::SlotFile);
    assert_eq!(rig.greeted().await.1, b'a');
    assert_eq!(rig.control.status().await.expect("status").generation, before.generation);
    std::fs::remove_dir(rig.folder.path().join("kcp-slots.json.new")).expect("remove");
    rig.flip("b").await;
    assert_eq!(rig.greeted().await.1, b'b');
}

#[tokio::test]
async fn a_slot_that_is_not_there_is_refused() {
    let rig = Rig::start().await;
    let refused = rig.control.flip(&name("b")).await.expect_err("there is none");
    assert!(matches!(refused, ClientError::Refused(fault) if fault.code == Code::UnknownSlot));
    let port_0 = SocketAddr::from(([127, 0, 0, 1], 0));
    for address in [port_0, rig.running.address()] {
        let refused = rig.control.set(facts("b", address)).await.expect_err("no slot");
        assert!(matches!(refused, ClientError::Refused(fault) if fault.code == Code::Invalid));
    }
}
