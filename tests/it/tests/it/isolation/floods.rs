//! Tests that floods of connections, large bodies and unread responses use bounded memory and don't
//! delay other tenants.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::setpriority_process;
use serde_json::{Value, json};

use super::{CONFIG_MAPS, Fixture, JSON};

const BODY_BYTES: usize = (3 << 20) - 1;
const N_OBJECTS: usize = 400;
const OBJECT_BYTES: usize = 100_000;
/// Real attackers don't share the server's CPU, so run their threads at a low priority.
pub const CLIENT_NICENESS: i32 = 19;
/// The number of connections in a flood.
const N_CLIENTS: usize = 100;

/// An attack in which many connections send the same bytes and then stay open without reading.
pub struct Flood {
    pub name: &'static str,
    payload: Vec<u8>,
    /// The server's memory budget during the flood.
    peak_mib: u64,
}

pub fn floods() -> Vec<Flood> {
    let request = |method: &str, url: &str, user: Option<&str>, rest: &str| {
        let token = user.map(|user| format!("Authorization: Bearer {user}\r\n"));
        let token = token.unwrap_or_default();
        format!("{method} /clusters/{url} HTTP/1.1\r\nHost: localhost\r\n{token}{rest}")
    };
    let maps = format!("root:alice/{CONFIG_MAPS}");
    let body_headers = format!("Content-Type: {JSON}\r\nContent-Length: {BODY_BYTES}\r\n\r\n");
    let body = |user| {
        let head = request("POST", &maps, user, &body_headers);
        [head.into_bytes(), vec![b' '; BODY_BYTES - 1]].concat()
    };
    let read = |query: &str, accept: &str| {
        let rest = format!("Accept: {accept}\r\n\r\n");
        request("GET", &format!("{maps}{query}"), Some("alice"), &rest).into_bytes()
    };
    let filler_headers = format!("X-Filler: {}\r\n", "x".repeat(1000)).repeat(1000);
    let protobuf = "application/vnd.kubernetes.protobuf";
    let flood = |name, peak_mib, payload| Flood { name, payload, peak_mib };
    vec![
        flood("anonymous bodies", 100, body(None)),
        flood("bodies of a user who may not write", 100, body(Some("bob"))),
        flood("bodies of a user who may write", 150, body(Some("alice"))),
        flood(
            "unfinished request heads",
            64,
            request("GET", "root", None, &filler_headers).into_bytes(),
        ),
        flood("lists", 100, read("", JSON)),
        flood("protobuf lists", 100, read("", protobuf)),
        flood("YAML lists", 100, read("", "application/yaml")),
        flood("watches", 100, read("?watch=1", JSON)),
        flood("protobuf watches", 100, read("?watch=1", protobuf)),
    ]
}

pub fn fill(fixture: &Fixture) {
    fill_with(fixture, N_OBJECTS);
}

/// Creates `n` objects of 100 kB in alice's workspace.
pub fn fill_with(fixture: &Fixture, n: usize) {
    for i in 0..n {
        let (name, data) = (format!("large-{i}"), json!({"x": "x".repeat(OBJECT_BYTES)}));
        let object = json!({"metadata": {"name": name}, "data": data});
        let created =
            fixture.send("alice", "POST", &format!("root:alice/{CONFIG_MAPS}"), JSON, &object);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }
}

/// Opens `n` connections for a flood, and calls `meanwhile` while they are open.
pub fn run_flood(fixture: &Fixture, flood: &Flood, n: usize, meanwhile: impl FnOnce()) {
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&done);
        for _ in 0..n {
            scope.spawn(|| {
                let _ = setpriority_process(None, CLIENT_NICENESS);
                let mut raw = fixture.server.connect("http/1.1");
                raw.write(&flood.payload);
                while !done.load(Ordering::Relaxed) {
                    std::thread::sleep(Duration::from_millis(200));
                }
            });
        }
        std::thread::sleep(Duration::from_secs(2));
        meanwhile();
    });
}

/// Stops the background threads, even if an assertion fails.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn floods_use_bounded_memory() {
    let fixture = Fixture::start();
    fill(&fixture);
    for flood in floods() {
        let ((), cost) = fixture.server.measure(|| {
            run_flood(&fixture, &flood, N_CLIENTS, || fixture.assert_unharmed(flood.name));
        });
        cost.assert_peak(flood.name, flood.peak_mib);
    }
    // A streamed list must still be complete.
    let url = format!("root:alice/{CONFIG_MAPS}");
    let list = fixture.send("alice", "GET", &url, JSON, &Value::Null).json();
    let items = list["items"].as_array().expect("a list");
    assert_eq!(items.iter().filter(|item| item["data"]["x"].is_string()).count(), N_OBJECTS);
}

/// A client that sends the whole body before reading must still get the error, and can reuse its
/// connection.
#[test]
fn rejecting_a_large_body_keeps_the_connection_usable() {
    let fixture = Fixture::start();
    let kinds = floods();
    let rejected =
        kinds.iter().find(|flood| flood.name.contains("may not write")).expect("a flood");
    let mut raw = fixture.server.connect("http/1.1");
    for _ in 0..2 {
        raw.write(&rejected.payload);
        raw.write(b" ");
        assert_eq!(raw.read_response().code, 403);
    }
}

#[test]
fn paged_lists_of_one_user_do_not_block_each_other() {
    let fixture = Fixture::start();
    fill_with(&fixture, 24);
    let maps = format!("root:alice/{CONFIG_MAPS}?limit=12");
    let first = fixture.send("alice", "GET", &maps, JSON, &Value::Null).json();
    let next = format!("{maps}&continue={}", first["metadata"]["continue"].as_str().expect("more"));
    // Advance the revision, so that the second page is read at an old one.
    fixture.send("bob", "DELETE", &format!("root:bob/{CONFIG_MAPS}/mine"), JSON, &Value::Null);
    let list = |page: &String| {
        assert_eq!(fixture.send("alice", "GET", page, JSON, &Value::Null).code, 200)
    };
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| [&maps, &next].repeat(5).into_iter().for_each(list));
        }
    });
}
