//! What many connections, large bodies, large lists and clients that do not read may take of the
//! memory, and of the time of others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::setpriority_process;
use serde_json::{Value, json};

use super::{CONFIG_MAPS, JSON, Rig};

const BODY_BYTES: usize = (3 << 20) - 1;
const N_OBJECTS: usize = 400;
const OBJECT_BYTES: usize = 100_000;
/// Attackers have their own machines, so their threads run at a low priority here.
pub const CLIENT_NICENESS: i32 = 19;
/// How many connections a flood has.
const N_CLIENTS: usize = 100;

/// Many connections that send the same, and then neither read nor go.
pub struct Flood {
    pub what: &'static str,
    sent: Vec<u8>,
    /// How much memory they may take.
    peak_mib: u64,
}

pub fn floods() -> Vec<Flood> {
    let request = |method: &str, place: &str, user: Option<&str>, rest: &str| {
        let token = user.map(|user| format!("Authorization: Bearer {user}\r\n"));
        let token = token.unwrap_or_default();
        format!("{method} /clusters/{place} HTTP/1.1\r\nHost: localhost\r\n{token}{rest}")
    };
    let maps = format!("root:alice/{CONFIG_MAPS}");
    let length = format!("Content-Type: {JSON}\r\nContent-Length: {BODY_BYTES}\r\n\r\n");
    let body = |user| {
        let head = request("POST", &maps, user, &length);
        [head.into_bytes(), vec![b' '; BODY_BYTES - 1]].concat()
    };
    let read = |query: &str, accept: &str| {
        let rest = format!("Accept: {accept}\r\n\r\n");
        request("GET", &format!("{maps}{query}"), Some("alice"), &rest).into_bytes()
    };
    let long = format!("X-Filler: {}\r\n", "x".repeat(1000)).repeat(1000);
    let protobuf = "application/vnd.kubernetes.protobuf";
    let flood = |what, peak_mib, sent| Flood { what, sent, peak_mib };
    vec![
        flood("bodies of strangers", 100, body(None)),
        flood("bodies of a user who may not write", 100, body(Some("bob"))),
        flood("bodies of a user who may write", 150, body(Some("alice"))),
        flood("heads that never end", 64, request("GET", "root", None, &long).into_bytes()),
        flood("lists", 100, read("", JSON)),
        flood("protobuf lists", 100, read("", protobuf)),
        flood("YAML lists", 100, read("", "application/yaml")),
        flood("watches", 100, read("?watch=1", JSON)),
        flood("protobuf watches", 100, read("?watch=1", protobuf)),
    ]
}

pub fn fill(rig: &Rig) {
    fill_with(rig, N_OBJECTS);
}

/// Creates `n` objects of 100 kB in alice's workspace.
pub fn fill_with(rig: &Rig, n: usize) {
    for i in 0..n {
        let (name, data) = (format!("large-{i}"), json!({"x": "x".repeat(OBJECT_BYTES)}));
        let object = json!({"metadata": {"name": name}, "data": data});
        let made = rig.ask("alice", "POST", &format!("root:alice/{CONFIG_MAPS}"), JSON, &object);
        assert_eq!(made.code, 201, "{}", made.refusal());
    }
}

/// Opens `n` connections for a flood, and does `meanwhile` while all are open.
pub fn flood(rig: &Rig, flood: &Flood, n: usize, meanwhile: impl FnOnce()) {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _end = EndOnDrop(&over);
        for _ in 0..n {
            scope.spawn(|| {
                let _ = setpriority_process(None, CLIENT_NICENESS);
                let mut raw = rig.server.connect("http/1.1");
                raw.write(&flood.sent);
                while !over.load(Ordering::Relaxed) {
                    std::thread::sleep(Duration::from_millis(200));
                }
            });
        }
        std::thread::sleep(Duration::from_secs(2));
        meanwhile();
    });
}

/// Stops the background threads, even if an assertion fails.
pub struct EndOnDrop<'a>(pub &'a AtomicBool);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn memory_has_limits() {
    let rig = Rig::start();
    fill(&rig);
    for kind in floods() {
        let ((), cost) = rig.server.cost(|| {
            flood(&rig, &kind, N_CLIENTS, || rig.assert_unharmed(kind.what));
        });
        cost.assert_peak(kind.what, kind.peak_mib);
    }
    // A list in pieces is complete.
    let place = format!("root:alice/{CONFIG_MAPS}");
    let list = rig.ask("alice", "GET", &place, JSON, &Value::Null).json();
    let items = list["items"].as_array().expect("a list");
    assert_eq!(items.iter().filter(|item| item["data"]["x"].is_string()).count(), N_OBJECTS);
}

/// A client that sends all before it reads gets its answer, too, and goes on with its connection.
#[test]
fn a_refusal_comes_after_a_large_body() {
    let rig = Rig::start();
    let kinds = floods();
    let refused = kinds.iter().find(|kind| kind.what.contains("may not write")).expect("a flood");
    let mut raw = rig.server.connect("http/1.1");
    for _ in 0..2 {
        raw.write(&refused.sent);
        raw.write(b" ");
        assert_eq!(raw.answer().code, 403);
    }
}

#[test]
fn paged_lists_of_one_user_do_not_block_each_other() {
    let rig = Rig::start();
    fill_with(&rig, 24);
    let maps = format!("root:alice/{CONFIG_MAPS}?limit=12");
    let first = rig.ask("alice", "GET", &maps, JSON, &Value::Null).json();
    let next = format!("{maps}&continue={}", first["metadata"]["continue"].as_str().expect("more"));
    // Now the second page is at an old revision.
    rig.ask("bob", "DELETE", &format!("root:bob/{CONFIG_MAPS}/mine"), JSON, &Value::Null);
    let list =
        |page: &String| assert_eq!(rig.ask("alice", "GET", page, JSON, &Value::Null).code, 200);
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| [&maps, &next].repeat(5).into_iter().for_each(list));
        }
    });
}
