//! Full-size load tests for release builds. Run them with `make scale`.
//!
//! `make test` ignores them, because they take about ten minutes and need an idle machine.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

use super::floods::{Flood, fill_with, floods, run_flood};
use super::{CONFIG_MAPS, Fixture, JSON, WORKSPACES, new_workspace};

const FLOOD_DURATION: Duration = Duration::from_secs(8);
const N_CREATORS: usize = 16;

fn rss_mib(server: &Server) -> u64 {
    server.memory_kib("VmRSS:") / 1024
}

/// Runs `load` and asserts that the memory is released within a minute. Returns the initial and
/// peak RSS in MiB.
fn measure(server: &Server, what: &str, load: impl FnOnce()) -> (u64, u64) {
    let (before, _) = server.measure(|| {
        let before = rss_mib(server);
        load();
        before
    });
    let (peak, ended) = (server.memory_kib("VmHWM:") / 1024, Instant::now());
    let allowed = before + (before / 5).max(32);
    while rss_mib(server) > allowed && ended.elapsed() < Duration::from_secs(60) {
        std::thread::sleep(Duration::from_secs(1));
    }
    let (after, secs) = (rss_mib(server), ended.elapsed().as_secs());
    println!("{what}: {before} MiB before, {peak} at the peak, {after} after {secs} s");
    assert!(after <= allowed, "{what}: the memory is not released");
    (before, peak)
}

fn find_flood(what: &str) -> Flood {
    floods().into_iter().find(|flood| flood.name == what).expect("a flood")
}

/// Sends `n` parallel requests to alice's ConfigMaps. Returns their status codes.
pub fn curl(fixture: &Fixture, n: usize, flags: &[&str]) -> String {
    let output = Command::new("curl")
        .args(["-skZ", "--noproxy", "*", "--parallel-max", "300", "-o", "/dev/null"])
        .args(["-w", "%{http_code} "])
        .args(flags)
        .arg(format!("{}/clusters/root:alice/{CONFIG_MAPS}?n=[1-{n}]", fixture.server.url))
        .stderr(Stdio::null())
        .output();
    String::from_utf8_lossy(&output.expect("run curl").stdout).into_owned()
}

#[test]
#[ignore = "make scale"]
fn body_floods_use_bounded_memory() {
    for (what, header) in [
        ("anonymous bodies", "Accept: */*"),
        ("bodies of a user who may write", "Authorization: Bearer alice"),
    ] {
        let fixture = Fixture::start();
        let load =
            || run_flood(&fixture, &find_flood(what), 1500, || std::thread::sleep(FLOOD_DURATION));
        assert!(measure(&fixture.server, what, load).1 < 400);
        let file = fixture.server.root.join("body");
        std::fs::write(&file, vec![b' '; (3 << 20) - 1]).expect("write");
        let (file, kind) = (file.display().to_string(), format!("Content-Type: {JSON}"));
        let flags = ["--http2", "-H", header, "-H", &kind, "-X", "POST", "-T", &file];
        let load = || {
            let codes = curl(&fixture, 250, &flags);
            assert_eq!(
                codes.split(' ').filter(|code| code.starts_with('4')).count(),
                250,
                "{codes}"
            );
        };
        assert!(measure(&fixture.server, "250 of them over HTTP/2", load).1 < 400);
    }
}

#[test]
#[ignore = "make scale"]
fn unfinished_heads_use_bounded_memory() {
    let (fixture, what) = (Fixture::start(), "unfinished request heads");
    let load =
        || run_flood(&fixture, &find_flood(what), 200, || std::thread::sleep(FLOOD_DURATION));
    let (before, peak) = measure(&fixture.server, what, load);
    assert!(peak - before <= 64);
}

#[test]
#[ignore = "make scale"]
fn large_lists_use_bounded_memory() {
    let fixture = Fixture::start();
    fill_with(&fixture, 5000);
    let flags = ["--http1.1", "--parallel-immediate", "-H", "Authorization: Bearer alice"];
    let read = || assert_eq!(curl(&fixture, 32, &flags), "200 ".repeat(32));
    let load = || run_flood(&fixture, &find_flood("lists"), 6, read);
    assert!(measure(&fixture.server, "32 readers of 500 MB, and 6 that stall", load).1 < 1024);
}

#[test]
#[ignore = "make scale"]
fn stuck_watchers_use_bounded_memory() {
    let fixture = Fixture::start();
    let url = format!("root:alice/{CONFIG_MAPS}/kube-root-ca.crt");
    // 10 MB for each watcher, which is more than the kernel buffers.
    let write = || {
        for n in 0..2000 {
            let patch = json!({"metadata": {"annotations": {"x": format!("{n:5000}")}}});
            assert_eq!(fixture.send("shard-admin", "PATCH", &url, super::MERGE, &patch).code, 200);
        }
    };
    // Warm up, so that the memory used by the writes isn't attributed to the watchers.
    write();
    write();
    let load = || run_flood(&fixture, &find_flood("watches"), 1500, write);
    let (before, peak) = measure(&fixture.server, "1,500 stuck watchers", load);
    assert!((peak - before) * 1024 <= 1500 * 64);
}

fn wait_until_empty(server: &Server, list: &str) {
    let (path, started) = (format!("/clusters/{list}&limit=1"), Instant::now());
    while server.shard_admin("GET", &path, &Value::Null).json()["items"] != json!([]) {
        assert!(started.elapsed() < Duration::from_secs(300), "{list} is not empty");
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn create_workspaces(server: &Server, n: usize) {
    let (path, token) = (format!("/clusters/root/{WORKSPACES}"), server.token("kcp-admin"));
    let create = |i: usize| {
        let body = new_workspace(&format!("w{i}"), &json!({})).to_string();
        let created =
            server.request("POST", &path, Some(&token), &[("Content-Type", JSON)], body.as_bytes());
        assert_eq!(created.expect("a response").code, 201);
    };
    std::thread::scope(|scope| {
        for first in 0..N_CREATORS {
            scope.spawn(move || (first..n).step_by(N_CREATORS).for_each(create));
        }
    });
    wait_until_empty(
        server,
        &format!("root/{WORKSPACES}?labelSelector=tenancy.kcp.io/phase!=Ready"),
    );
}

fn delete_workspaces(server: &Server) {
    let started = Instant::now();
    let (mut raw, token) = (server.connect("http/1.1"), server.token("kcp-admin"));
    // Longer than the server's own timeout.
    raw.set_read_timeout(Duration::from_secs(70));
    let headers = format!("Host: a\r\nConnection: close\r\nAuthorization: Bearer {token}");
    raw.write(
        format!("DELETE /clusters/root/{WORKSPACES} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes(),
    );
    assert!(raw.read_to_end().starts_with(b"HTTP/1.1 200"));
    let response_time = started.elapsed();
    // A Workspace is only removed after its content.
    wait_until_empty(server, &format!("root/{WORKSPACES}?"));
    println!("DELETE returned after {response_time:.1?}, all gone after {:.1?}", started.elapsed());
}

#[test]
#[ignore = "make scale"]
fn deleting_workspaces_releases_memory() {
    let server = &Server::start();
    measure(server, "5,000 workspaces created and deleted", || {
        create_workspaces(server, 5000);
        delete_workspaces(server);
    });
}

#[test]
#[ignore = "make scale"]
fn start_with_many_workspaces() {
    let (dir, port) = (tempfile::tempdir().expect("create a directory"), test_servers::free_port());
    let start = || Server::start_on(&dir.path().join("root"), port, &[]).expect("start");
    let mut server = start();
    create_workspaces(&server, 20_000);
    server.wait_until_idle();
    for _ in 0..5 {
        server.stop();
        let started = Instant::now();
        server = start();
        println!(
            "20,000 workspaces: ready after {:.2?}, {} MiB",
            started.elapsed(),
            rss_mib(&server)
        );
    }
    delete_workspaces(&server);
}
