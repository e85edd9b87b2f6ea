//! Tests that a flow that has used up its seats doesn't delay other flows. `make fairness` measures
//! the latencies.

use it::raw::RawConnection;

use super::*;

/// Starts a write and never sends its body, so that it keeps its seat.
fn hold_seat(fixture: &Fixture, user: &str, workspace: &str) -> RawConnection {
    let mut raw = fixture.server.connect("http/1.1");
    let head = format!(
        "POST /clusters/{workspace}/{CONFIG_MAPS} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {}\r\n\
         Content-Type: {JSON}\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n",
        fixture.token(user)
    );
    raw.write(head.as_bytes());
    assert!(
        raw.read_exact(12).expect("a response").starts_with(b"HTTP/1.1 100"),
        "{user} got no seat"
    );
    raw
}

#[test]
fn only_the_overloaded_flow_is_rejected() {
    let fixture = Fixture::start_with(&[
        "--fairness-flow-seats=20",
        "--max-requests-inflight=5",
        "--fairness-queue-wait=100ms",
    ]);
    let hold = |n, user, workspace| -> Vec<RawConnection> {
        (0..n).map(|_| hold_seat(&fixture, user, workspace)).collect()
    };
    let get = |workspace, path| {
        fixture.send("alice", "GET", &format!("{workspace}/{path}"), JSON, &Value::Null)
    };
    let single_object = "api/v1/namespaces/default";

    let mut held = hold(19, "alice", "root:alice");
    assert_eq!(get("root:alice", single_object).code, 200);
    assert_eq!(get("root:alice", CONFIG_MAPS).code, 429, "a list takes several seats");
    held.extend(hold(1, "alice", "root:alice"));
    let rejected = get("root:alice", single_object);
    assert_eq!(
        (&*rejected.code_and_reason(), rejected.header("retry-after")),
        ("429 [TooManyRequests]", Some("1"))
    );
    assert_eq!(get("root:alice:child", single_object).code, 200, "another flow of the same user");

    // Now alice holds all of the server's seats.
    held.extend(hold(1, "alice", "root:alice:child"));
    assert_eq!(get("root:alice:child", single_object).code, 429);
    assert_eq!(get("root:alice", "readyz").code, 200);
    assert_eq!(
        get("root:alice", "apis/coordination.k8s.io/v1/namespaces/default/leases/a").code,
        404
    );
    held.extend(hold(18, "kcp-admin", "root"));
    fixture.assert_unharmed("alice took all seats");

    drop(held);
    fixture.server.wait_until("the seats are free", || {
        (get("root:alice", CONFIG_MAPS).code == 200).then_some(())
    });
}

/// The bodies of queued requests must not use up the HTTP/2 window that running ones need.
#[test]
fn queued_uploads_on_one_connection_all_finish() {
    let fixture = Fixture::start_with(&["--fairness-flow-seats=4", "--fairness-queue-wait=50s"]);
    let body = fixture.server.root.join("body");
    std::fs::write(&body, " ".repeat(1 << 20) + r#"{"metadata": {"generateName": "a"}}"#)
        .expect("write");
    let (body, media) = (format!("@{}", body.display()), format!("Content-Type: {JSON}"));
    let flags =
        ["--http2", "-H", "Authorization: Bearer alice", "-H", &media, "--data-binary", &body];
    assert_eq!(scale::curl(&fixture, 40, &flags), "201 ".repeat(40));
}
