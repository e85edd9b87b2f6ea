//! Repeatedly kills the server with SIGKILL under write load. It must always restart, never lose an
//! acknowledged write and never reuse a revision.
//!
//! `CRASH_SECS` sets the duration (default 60). `CRASH_FILL_MIB` prefills the database (default 0).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

const WRITERS: usize = 4;
const PATH: &str = "/clusters/root/api/v1/namespaces/default/configmaps";
const FILL_PATH: &str = "/clusters/root/api/v1/namespaces/default/secrets";
const FILL_KIB: usize = 16;

/// The state that an object should have after a restart.
#[derive(Clone, Copy, Debug)]
struct ExpectedState {
    /// The revision of the last acknowledged write; `None` after a delete.
    revision: Option<u64>,
    /// Whether the last write got no response, in which case it may or may not have been committed.
    in_doubt: bool,
}

#[derive(Default)]
struct Ledger(Mutex<BTreeMap<String, ExpectedState>>);

impl Ledger {
    fn with<T>(&self, f: impl FnOnce(&mut BTreeMap<String, ExpectedState>) -> T) -> T {
        f(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn record_sent(&self, name: &str) {
        self.with(|all| {
            let expected = all.entry(name.to_owned());
            expected.or_insert(ExpectedState { revision: None, in_doubt: true }).in_doubt = true;
        });
    }

    fn record_acknowledged(&self, name: &str, revision: Option<u64>) {
        let expected = ExpectedState { revision, in_doubt: false };
        self.with(|all| {
            all.insert(name.to_owned(), expected);
        });
    }

    fn newest_revision(&self) -> u64 {
        self.with(|all| all.values().filter_map(|expected| expected.revision).max().unwrap_or(0))
    }
}

#[test]
fn acknowledged_writes_survive_kill_9() {
    let number = |name: &str| std::env::var(name).ok().and_then(|n| n.parse().ok());
    let secs = number("CRASH_SECS").unwrap_or(60);
    let dir = tempfile::tempdir().expect("create a directory");
    let root = dir.path().join("root");
    fill(&root, number("CRASH_FILL_MIB").unwrap_or(0) as usize);
    let end = Instant::now() + Duration::from_secs(secs);
    let ledger = Ledger::default();
    let mut rounds = 0;
    let mut starts = Vec::new();
    while Instant::now() < end {
        let started = Instant::now();
        let mut server = Server::start_in(&root, &[]).expect("restart the server");
        starts.push(started.elapsed());
        check(&server, &ledger);
        write_until_killed(&mut server, rounds, &ledger);
        rounds += 1;
    }
    let server = Server::start_in(&root, &[]).expect("restart the server");
    check(&server, &ledger);
    let count = ledger.with(|all| all.len());
    println!("{rounds} kills, {count} objects written, nothing acknowledged lost");
    starts.sort_unstable();
    let percentile = |percent: usize| starts[(starts.len() - 1) * percent / 100];
    println!(
        "restart time: p50 {:?}, p99 {:?}, max {:?}",
        percentile(50),
        percentile(99),
        percentile(100)
    );
    assert!(rounds > 3 && count > 100);
}

fn fill(root: &Path, n_mib: usize) {
    let n_objects = n_mib * 1024 / FILL_KIB;
    if n_objects == 0 {
        return;
    }
    let mut server = Server::start_in(root, &[]).expect("start the server");
    let token = server.token("kcp-admin");
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (token, server) = (&token, &server);
            scope.spawn(move || {
                for n in (writer..n_objects).step_by(WRITERS) {
                    let data = json!({"x": "y".repeat(FILL_KIB << 10)});
                    let object =
                        json!({"metadata": {"name": format!("fill-{n}")}, "stringData": data});
                    let headers = [("Content-Type", "application/json")];
                    let body = object.to_string();
                    let created =
                        server.request("POST", FILL_PATH, Some(token), &headers, body.as_bytes());
                    assert_eq!(created.expect("a response").code, 201);
                }
            });
        }
    });
    server.stop();
    println!("filled with {n_objects} objects of {FILL_KIB} KiB");
}

fn write_until_killed(server: &mut Server, round: usize, ledger: &Ledger) {
    let stop = AtomicBool::new(false);
    let (token, this) = (server.token("kcp-admin"), &*server);
    let revision_at_start = ledger.newest_revision();
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (stop, token) = (&stop, &token);
            scope.spawn(move || {
                let send = |method: &str, path: &str, body: &Value| {
                    let headers = [("Content-Type", "application/json")];
                    this.request(method, path, Some(token), &headers, body.to_string().as_bytes())
                };
                for n in 0.. {
                    let name = format!("r{round}-w{writer}-{n}");
                    let path = format!("{PATH}/{name}");
                    let mut object =
                        json!({"metadata": {"name": name}, "data": {"x": "y".repeat(500)}});
                    // Create every object, update every second one and delete every fourth one.
                    let writes = [("POST", 1), ("PUT", 2), ("DELETE", 4)];
                    for (method, _) in writes.into_iter().filter(|(_, every)| n % every == 0) {
                        ledger.record_sent(&name);
                        object["data"]["by"] = method.into();
                        let url = if method == "POST" { PATH } else { &path };
                        match send(method, url, &object) {
                            Ok(response) if matches!(response.code, 200 | 201) => {
                                let written =
                                    (method != "DELETE").then(|| revision(&response.json()));
                                assert!(
                                    written.is_none_or(|r| r > revision_at_start),
                                    "{name} reuses {written:?}"
                                );
                                ledger.record_acknowledged(&name, written);
                            }
                            _ if stop.load(Ordering::Acquire) => return,
                            _ => {}
                        }
                    }
                }
            });
        }
        // Vary the delay between one and three seconds, so that the kills hit different stages
        // after startup.
        std::thread::sleep(Duration::from_millis(1000 + 367 * (round as u64 % 6)));
        stop.store(true, Ordering::Release);
        let pid = rustix::process::Pid::from_raw(this.pid() as i32).expect("a pid");
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    });
    server.kill();
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|v| v.parse().ok()).expect("a revision")
}

/// Asserts that all acknowledged writes are present and that no two objects share a revision.
fn check(server: &Server, ledger: &Ledger) {
    let list = server.admin("GET", PATH, &Value::Null).json();
    let items = list["items"].as_array().expect("items");
    let found: BTreeMap<String, u64> = items
        .iter()
        .map(|o| (o["metadata"]["name"].as_str().expect("a name").to_owned(), revision(o)))
        .collect();
    ledger.with(|all| {
        for (name, expected) in all.iter_mut() {
            let actual = found.get(name).copied();
            assert!(
                expected.in_doubt || actual == expected.revision,
                "{name}: {actual:?}, expected {expected:?}"
            );
            // The outcome of an unacknowledged write is now known and must not change.
            *expected = ExpectedState { revision: actual, in_doubt: false };
        }
    });
    let mut versions: Vec<u64> = found.values().copied().collect();
    versions.sort_unstable();
    versions.dedup();
    assert_eq!(versions.len(), found.len(), "a revision is used twice");
}
