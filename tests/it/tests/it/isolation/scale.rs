//! Measurements at full size, for a release build: `make scale`.
//!
//! `make test` ignores them, because they take about ten minutes and need an idle machine.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

use super::floods::{Flood, fill_with, flood, floods};
use super::{CONFIG_MAPS, JSON, Rig, WORKSPACES, new_workspace};

const HOLD: Duration = Duration::from_secs(8);
const N_CREATORS: usize = 16;

fn rss_mib(server: &Server) -> u64 {
    server.memory_kib("VmRSS:") / 1024
}

/// Runs `load`, and checks that the memory is back within a minute. Returns RSS in MiB before the
/// load and at its peak.
fn measure(server: &Server, what: &str, load: impl FnOnce()) -> (u64, u64) {
    let (before, _) = server.cost(|| {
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

fn named(what: &str) -> Flood {
    floods().into_iter().find(|flood| flood.what == what).expect("a flood")
}

/// Sends `n` parallel requests to alice's ConfigMaps. Returns their status codes.
pub fn curl(rig: &Rig, n: usize, flags: &[&str]) -> String {
    let output = Command::new("curl")
        .args(["-skZ", "--noproxy", "*", "--parallel-max", "300", "-o", "/dev/null"])
        .args(["-w", "%{http_code} "])
        .args(flags)
        .arg(format!("{}/clusters/root:alice/{CONFIG_MAPS}?n=[1-{n}]", rig.server.url))
        .stderr(Stdio::null())
        .output();
    String::from_utf8_lossy(&output.expect("run curl").stdout).into_owned()
}

#[test]
#[ignore = "make scale"]
fn bodies() {
    for (what, header) in [
        ("bodies of strangers", "Accept: */*"),
        ("bodies of a user who may write", "Authorization: Bearer alice"),
    ] {
        let rig = Rig::start();
        let load = || flood(&rig, &named(what), 1500, || std::thread::sleep(HOLD));
        assert!(measure(&rig.server, what, load).1 < 400);
        let file = rig.server.root.join("body");
        std::fs::write(&file, vec![b' '; (3 << 20) - 1]).expect("write");
        let (file, kind) = (file.display().to_string(), format!("Content-Type: {JSON}"));
        let flags = ["--http2", "-H", header, "-H", &kind, "-X", "POST", "-T", &file];
        let load = || {
            let codes = curl(&rig, 250, &flags);
            assert_eq!(
                codes.split(' ').filter(|code| code.starts_with('4')).count(),
                250,
                "{codes}"
            );
        };
        assert!(measure(&rig.server, "250 of them over HTTP/2", load).1 < 400);
    }
}

#[test]
#[ignore = "make scale"]
fn heads() {
    let (rig, what) = (Rig::start(), "heads that never end");
    let load = || flood(&rig, &named(what), 200, || std::thread::sleep(HOLD));
    let (before, peak) = measure(&rig.server, what, load);
    assert!(peak - before <= 64);
}

#[test]
#[ignore = "make scale"]
fn lists() {
    let rig = Rig::start();
    fill_with(&rig, 5000);
    let flags = ["--http1.1", "--parallel-immediate", "-H", "Authorization: Bearer alice"];
    let read = || assert_eq!(curl(&rig, 32, &flags), "200 ".repeat(32));
    let load = || flood(&rig, &named("lists"), 6, read);
    assert!(measure(&rig.server, "32 readers of 500 MB, and 6 that stall", load).1 < 1024);
}

#[test]
#[ignore = "make scale"]
fn watchers() {
    let rig = Rig::start();
    let place = format!("root:alice/{CONFIG_MAPS}/kube-root-ca.crt");
    // 10 MB for each watcher, which is more than the kernel buffers.
    let write = || {
        for n in 0..2000 {
            let patch = json!({"metadata": {"annotations": {"x": format!("{n:5000}")}}});
            assert_eq!(rig.ask("shard-admin", "PATCH", &place, super::MERGE, &patch).code, 200);
        }
    };
    // What the writes take by themselves is not the watchers' cost.
    write();
    write();
    let load = || flood(&rig, &named("watches"), 1500, write);
    let (before, peak) = measure(&rig.server, "1,500 stuck watchers", load);
    assert!((peak - before) * 1024 <= 1500 * 64);
}

fn wait_until_none(server: &Server, list: &str) {
    let (path, began) = (format!("/clusters/{list}&limit=1"), Instant::now());
    while server.master("GET", &path, &Value::Null).json()["items"] != json!([]) {
        assert!(began.elapsed() < Duration::from_secs(300), "{list} is not empty");
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn create_workspaces(server: &Server, n: usize) {
    let (path, token) = (format!("/clusters/root/{WORKSPACES}"), server.token("kcp-admin"));
    let create = |i: usize| {
        let body = new_workspace(&format!("w{i}"), &json!({})).to_string();
        let made =
            server.request("POST", &path, Some(&token), &[("Content-Type", JSON)], body.as_bytes());
        assert_eq!(made.expect("an answer").code, 201);
    };
    std::thread::scope(|scope| {
        for first in 0..N_CREATORS {
            scope.spawn(move || (first..n).step_by(N_CREATORS).for_each(create));
        }
    });
    wait_until_none(
        server,
        &format!("root/{WORKSPACES}?labelSelector=tenancy.kcp.io/phase!=Ready"),
    );
}

fn delete_workspaces(server: &Server) {
    let began = Instant::now();
    let (mut raw, token) = (server.connect("http/1.1"), server.token("kcp-admin"));
    // Longer than the server's own timeout.
    raw.patience(Duration::from_secs(70));
    let headers = format!("Host: a\r\nConnection: close\r\nAuthorization: Bearer {token}");
    raw.write(
        format!("DELETE /clusters/root/{WORKSPACES} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes(),
    );
    assert!(raw.rest().starts_with(b"HTTP/1.1 200"));
    let answered = began.elapsed();
    // A Workspace goes after its content.
    wait_until_none(server, &format!("root/{WORKSPACES}?"));
    println!("DELETE answered after {answered:.1?}, all gone after {:.1?}", began.elapsed());
}

#[test]
#[ignore = "make scale"]
fn workspaces_come_and_go() {
    let server = &Server::start();
    measure(server, "5,000 workspaces created and deleted", || {
        create_workspaces(server, 5000);
        delete_workspaces(server);
    });
}

#[test]
#[ignore = "make scale"]
fn start_with_many_workspaces() {
    let (dir, port) = (tempfile::tempdir().expect("make a folder"), test_servers::free_port());
    let start = || Server::start_on(&dir.path().join("root"), port, &[]).expect("start");
    let mut server = start();
    create_workspaces(&server, 20_000);
    server.rest();
    for _ in 0..5 {
        server.stop();
        let began = Instant::now();
        server = start();
        println!(
            "20,000 workspaces: ready after {:.2?}, {} MiB",
            began.elapsed(),
            rss_mib(&server)
        );
    }
    delete_workspaces(&server);
}
