//! What a server says of itself when a part of it is in trouble, and when it gives up.

use std::path::Path;

use it::{PATIENCE, Server, program};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};
use test_servers::postgres;

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

/// A server whose writes fail, instead of killing it, when a file grows beyond its limit.
fn start_with_limits(dir: &Path) -> Server {
    let script = dir.join("ferroplane");
    let line = format!("#!/bin/sh\ntrap '' XFSZ\nexec {} \"$@\"\n", program().display());
    std::fs::write(&script, line).expect("write a script");
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&script, mode).expect("chmod");
    Server::start_other(&script, &dir.join("root"), &[], PATIENCE).expect("start the server")
}

/// No file of the server can have more bytes from now on.
fn limit_files(server: &Server, n_bytes: Option<u64>) {
    let pid = Pid::from_raw(server.pid().cast_signed());
    let limit = Rlimit { current: n_bytes, maximum: None };
    prlimit(pid, Resource::Fsize, limit).expect("limit the size of files");
}

/// After a failed write to the disk nobody knows what is on it until the file is opened again.
#[test]
fn a_server_whose_store_has_ended_ends_too() {
    let dir = tempfile::tempdir().expect("make a folder");
    let mut server = start_with_limits(dir.path());
    limit_files(&server, Some(64 << 10));
    let body = json!({"metadata": {"name": "a"}, "data": {"x": "y".repeat(100_000)}});
    let headers = [("Content-Type", "application/json")];
    let token = server.token("kcp-admin");
    let asked =
        server.request("POST", CONFIGMAPS, Some(&token), &headers, body.to_string().as_bytes());
    // The process may end before it has answered.
    if let Ok(refused) = asked {
        assert!(refused.code >= 500, "{}", refused.text());
    }
    assert_eq!(server.wait(), Some(1), "{}", server.log());
    let log = server.log();
    assert!(log.contains("error: the store has ended: a write to the disk failed"), "{log}");
    let root = server.root.clone();
    drop(server);
    Server::start_in(&root, &[]).expect("start again");
}

/// The checks of `/readyz` that fail.
fn not_ready(server: &Server) -> Vec<String> {
    let text = server.get("/readyz?verbose").expect("an answer").text();
    let failed = text.lines().filter_map(|line| line.strip_prefix("[-]"));
    failed.map(|line| line.split(' ').next().unwrap_or_default().to_owned()).collect()
}

/// While the database is away for longer than a restart takes, the server is alive, but not ready.
#[test]
fn a_database_that_is_away() {
    let cluster = postgres::Cluster::start(&[]);
    let store = format!("--etcd-servers={}", cluster.url("kine"));
    let server = Server::start_with(&[&store]);
    assert!(not_ready(&server).is_empty());
    cluster.down();
    server.until("it is not ready", || (!not_ready(&server).is_empty()).then_some(()));
    assert_eq!(not_ready(&server), ["store"]);
    assert_eq!(server.get("/livez").expect("an answer").code, 200);
    let why = server.master("GET", "/readyz/store", &Value::Null);
    assert!(why.text().contains("store is unavailable"), "{}", why.text());
    cluster.up();
    server.until("it is ready again", || not_ready(&server).is_empty().then_some(()));
    let made = server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": "after"}}));
    assert_eq!(made.code, 201, "{}", made.text());
}

/// Nothing is acknowledged that would be gone with the process.
#[test]
fn a_database_that_is_moved_away() {
    let mut server = Server::start_with(&["--etcd-servers=embedded"]);
    let (file, aside) = (server.root.join("ferroplane.db"), server.root.join("aside"));
    let create =
        |name: &str| server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": name}}));
    assert_eq!(create("before").code, 201);
    std::fs::rename(&file, &aside).expect("move it away");
    let refused = create("lost").refusal();
    assert!(refused.starts_with("503 ServiceUnavailable"), "{refused}");
    assert!(refused.contains("ferroplane.db was moved or deleted: put it back"), "{refused}");
    server.until("it is not ready", || (not_ready(&server) == ["store"]).then_some(()));
    assert_eq!(server.get("/livez").expect("an answer").code, 200);
    std::fs::rename(&aside, &file).expect("put it back");
    server.until("it is ready again", || not_ready(&server).is_empty().then_some(()));
    assert_eq!(create("after").code, 201);
    server.stop();
}
