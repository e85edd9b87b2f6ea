//! Tests how the server reports storage failures in its health checks, and when it exits.

use std::path::Path;

use it::{Server, TIMEOUT, binary};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};
use test_servers::postgres;

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

/// Starts a server that ignores SIGXFSZ, so that exceeding the file size limit fails the write
/// instead of killing the process.
fn start_ignoring_sigxfsz(dir: &Path) -> Server {
    let script = dir.join("ferroplane");
    let line = format!("#!/bin/sh\ntrap '' XFSZ\nexec {} \"$@\"\n", binary().display());
    std::fs::write(&script, line).expect("write a script");
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&script, mode).expect("chmod");
    Server::start_binary(&script, &dir.join("root"), &[], TIMEOUT).expect("start the server")
}

/// Sets the file size limit of a running server.
fn limit_file_size(server: &Server, n_bytes: Option<u64>) {
    let pid = Pid::from_raw(server.pid().cast_signed());
    let limit = Rlimit { current: n_bytes, maximum: None };
    prlimit(pid, Resource::Fsize, limit).expect("limit the size of files");
}

/// After a failed disk write, the state of the file is unknown until it is reopened.
#[test]
fn exits_after_a_failed_disk_write() {
    let dir = tempfile::tempdir().expect("create a directory");
    let mut server = start_ignoring_sigxfsz(dir.path());
    limit_file_size(&server, Some(64 << 10));
    let body = json!({"metadata": {"name": "a"}, "data": {"x": "y".repeat(100_000)}});
    let headers = [("Content-Type", "application/json")];
    let token = server.token("kcp-admin");
    let result =
        server.request("POST", CONFIGMAPS, Some(&token), &headers, body.to_string().as_bytes());
    // The process may exit before it responds.
    if let Ok(rejected) = result {
        assert!(rejected.code >= 500, "{}", rejected.text());
    }
    assert_eq!(server.wait(), Some(1), "{}", server.log());
    let log = server.log();
    assert!(log.contains("error: the store has stopped: a write to the disk failed"), "{log}");
    let root = server.root.clone();
    drop(server);
    Server::start_in(&root, &[]).expect("restart the server");
}

/// Returns the names of the failing `/readyz` checks.
fn failing_checks(server: &Server) -> Vec<String> {
    let text = server.get_anonymous("/readyz?verbose").expect("a response").text();
    let failed = text.lines().filter_map(|line| line.strip_prefix("[-]"));
    failed.map(|line| line.split(' ').next().unwrap_or_default().to_owned()).collect()
}

/// If the database is down for longer than a restart takes, the server stays live but becomes
/// unready.
#[test]
fn unready_while_the_database_is_down() {
    let cluster = postgres::Cluster::start(&[]);
    let store = format!("--etcd-servers={}", cluster.url("kine"));
    let server = Server::start_with(&[&store]);
    assert!(failing_checks(&server).is_empty());
    cluster.down();
    server.wait_until("the server is unready", || {
        (!failing_checks(&server).is_empty()).then_some(())
    });
    assert_eq!(failing_checks(&server), ["store"]);
    assert_eq!(server.get_anonymous("/livez").expect("a response").code, 200);
    let details = server.shard_admin("GET", "/readyz/store", &Value::Null);
    assert!(details.text().contains("store is unavailable"), "{}", details.text());
    cluster.up();
    server.wait_until("the server is ready again", || {
        failing_checks(&server).is_empty().then_some(())
    });
    let created = server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": "after"}}));
    assert_eq!(created.code, 201, "{}", created.text());
}

/// The server must not acknowledge writes that would be lost when it exits.
#[test]
fn rejects_writes_while_the_database_file_is_missing() {
    let mut server = Server::start_with(&["--etcd-servers=embedded"]);
    let (file, aside) = (server.root.join("ferroplane.db"), server.root.join("aside"));
    let create =
        |name: &str| server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": name}}));
    assert_eq!(create("before").code, 201);
    std::fs::rename(&file, &aside).expect("move it away");
    let rejected = create("lost").error_summary();
    assert!(rejected.starts_with("503 ServiceUnavailable"), "{rejected}");
    assert!(rejected.contains("ferroplane.db was moved or deleted: put it back"), "{rejected}");
    server.wait_until("the server is unready", || {
        (failing_checks(&server) == ["store"]).then_some(())
    });
    assert_eq!(server.get_anonymous("/livez").expect("a response").code, 200);
    std::fs::rename(&aside, &file).expect("put it back");
    server.wait_until("the server is ready again", || {
        failing_checks(&server).is_empty().then_some(())
    });
    assert_eq!(create("after").code, 201);
    server.stop();
}
