//! Measures a bystander's latency under sustained attack. The test runs each flood and each kind of
//! expensive request in turn, while another thread keeps trying to forge trusted metadata.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::process::setpriority_process;
use serde_json::{Map, Value, json};

use super::costly::{CRDS, crd};
use super::floods::{CLIENT_NICENESS, Flood, StopOnDrop, fill, floods, run_flood};
use super::{CONFIG_MAPS, Fixture, JSON, trusted};

/// The number of connections in a flood.
const N_CONNECTIONS: usize = 1500;
const N_COSTLY_CLIENTS: usize = 8;

/// Builds the method, URL and body of the n-th request.
type RequestBuilder = fn(usize) -> (&'static str, String, Value);

enum Attack {
    Flood(Flood),
    Costly(&'static str, RequestBuilder),
}

fn attacks() -> Vec<Attack> {
    let costly: [(&str, RequestBuilder); 8] = [
        ("CRDs with 2,000 patterns", |n| {
            crd_request(
                "patterns",
                n,
                2000,
                |i| json!({"type": "string", "pattern": format!("^[a-z0-9]([-a-z0-9]*[a-z0-9])?{i}$")}),
            )
        }),
        ("CRDs with 200 rules", |n| {
            crd_request("rules", n, 200, |i| {
                let rule = format!("self.startsWith('a') || self.size() < {}", i + 200);
                json!({"type": "string", "maxLength": 100, "x-kubernetes-validations": [{"rule": rule}]})
            })
        }),
        ("CRDs with 19,000 fields", |n| {
            crd_request("fields", n, 19_000, |_| json!({"type": "string"}))
        }),
        ("many CRDs in one group", |n| crd_request("few", n, 0, |_| Value::Null)),
        ("OpenAPI documents", |_| {
            ("GET", "root:alice/openapi/v3/apis/busy.example.dev/v1".to_owned(), Value::Null)
        }),
        ("objects with 1,000 owners", |n| {
            let owner = |i| {
                let uid = format!("{n}-{i}");
                json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": uid})
            };
            let owners: Vec<Value> = (0..1000).map(owner).collect();
            let object = json!({"metadata": {"generateName": "owned-", "ownerReferences": owners}});
            ("POST", format!("root:alice/{CONFIG_MAPS}"), object)
        }),
        ("objects with costly patterns", |n| match n {
            0 => crd_request("texts", 0, 1, |_| {
                let text = json!({"type": "string", "pattern": "(.{1,100}){1,10}b"});
                json!({"type": "array", "items": text})
            }),
            _ => {
                let object = json!({
                    "apiVersion": "busy.example.dev/v1", "kind": "Atexts0",
                    "metadata": {"generateName": "text-"},
                    "spec": {"f0": vec!["a".repeat(1000); 1000]},
                });
                ("POST", "root:alice/apis/busy.example.dev/v1/texts0".to_owned(), object)
            }
        }),
        ("access reviews with 20,000 groups", |_| {
            let groups: Vec<String> = (0..20_000).map(|n| format!("g{n}")).collect();
            let resource = json!({"verb": "get", "resource": "secrets"});
            let spec = json!({"user": "nobody", "groups": groups, "resourceAttributes": resource});
            let url = "root:alice/apis/authorization.k8s.io/v1/subjectaccessreviews";
            ("POST", url.to_owned(), json!({"spec": spec}))
        }),
    ];
    let costly = costly.into_iter().map(|(what, request)| Attack::Costly(what, request));
    floods().into_iter().map(Attack::Flood).chain(costly).collect()
}

/// Builds a request that creates a CRD with `n_fields` fields.
fn crd_request(
    what: &str,
    n: usize,
    n_fields: usize,
    field: fn(usize) -> Value,
) -> (&'static str, String, Value) {
    let fields: Map<_, _> = (0..n_fields).map(|i| (format!("f{i}"), field(i))).collect();
    let spec = json!({"type": "object", "properties": fields});
    (
        "POST",
        format!("root:alice/{CRDS}"),
        crd(&format!("{what}{n}"), &format!("A{what}{n}"), &spec),
    )
}

/// Runs for `SIEGE_SECS`, split evenly between the attacks.
#[test]
fn siege() {
    let Some(secs) = std::env::var("SIEGE_SECS").ok().and_then(|secs| secs.parse().ok()) else {
        return println!("skipped: SIEGE_SECS is not set");
    };
    let fixture = Fixture::start();
    fill(&fixture);
    let attacks = attacks();
    let time_per_attack =
        Duration::from_secs(secs) / u32::try_from(attacks.len()).expect("few attacks");
    let done = AtomicBool::new(false);
    println!("{:<36}{:>18}{:>18}{:>18}", "p50 and p99 in ms", "GET", "create", "readyz");
    std::thread::scope(|scope| {
        let end = StopOnDrop(&done);
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                trusted::try_forbidden_writes(&fixture);
            }
        });
        for attack in &attacks {
            match attack {
                Attack::Flood(kind) => {
                    run_flood(&fixture, kind, N_CONNECTIONS, || {
                        report_latency(&fixture, kind.name, time_per_attack)
                    });
                }
                Attack::Costly(what, request) => {
                    run_costly_attack(&fixture, what, *request, time_per_attack)
                }
            }
        }
        drop(end);
    });
    fixture.assert_unharmed("the siege");
}

/// Sends expensive requests back to back from several clients, and reports bob's latency.
fn run_costly_attack(fixture: &Fixture, what: &str, request: RequestBuilder, duration: Duration) {
    let (done, next) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let _end = StopOnDrop(&done);
        for _ in 0..N_COSTLY_CLIENTS {
            scope.spawn(|| {
                let _ = setpriority_process(None, CLIENT_NICENESS);
                while !done.load(Ordering::Relaxed) {
                    let (method, url, body) = request(next.fetch_add(1, Ordering::Relaxed));
                    // Alice's own requests may time out.
                    if let Ok(response) = fixture.try_send("alice", method, &url, JSON, &body) {
                        assert_ne!(response.code, 500, "{what}: {}", response.error_summary());
                    }
                }
            });
        }
        report_latency(fixture, what, duration);
    });
}

/// Sends requests as bob, whose workspace is not under attack, and prints their latency.
fn report_latency(fixture: &Fixture, what: &str, duration: Duration) {
    let end = Instant::now() + duration;
    let mut latencies = [("GET", Vec::new()), ("POST", Vec::new()), ("readyz", Vec::new())];
    while Instant::now() < end {
        for (method, latencies) in &mut latencies {
            let started = Instant::now();
            match *method {
                "readyz" => fixture.server.assert_alive(what),
                method => send_bystander_request(fixture, method),
            }
            latencies.push(started.elapsed());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    let row = latencies.map(|(_, mut latencies)| {
        latencies.sort();
        let quantile =
            |permille: usize| latencies[(latencies.len() - 1) * permille / 1000].as_millis();
        format!("{:>11} {:>6}", quantile(500), quantile(990))
    });
    println!("{what:<36}{}", row.concat());
}

/// Reads or creates an object as bob.
fn send_bystander_request(fixture: &Fixture, method: &str) {
    let maps = format!("root:bob/{CONFIG_MAPS}");
    let new = json!({"metadata": {"generateName": "new-"}});
    let (url, body, want) = match method {
        "GET" => (format!("{maps}/mine"), Value::Null, 200),
        _ => (maps, new, 201),
    };
    let response = fixture.send("bob", method, &url, JSON, &body);
    assert_eq!(response.code, want, "{}", response.error_summary());
}
