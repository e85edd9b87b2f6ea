//! Tests that expensive definitions and requests don't affect other tenants.

use std::io::Read;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Fixture, JSON, new_workspace};

pub const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";

/// Builds a single-version CRD in the group `busy.example.dev`.
pub fn crd(plural: &str, kind: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.busy.example.dev")},
        "spec": {
            "group": "busy.example.dev", "scope": "Cluster",
            "names": {"plural": plural, "singular": plural, "kind": kind, "listKind": format!("{kind}List")},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
            }],
        },
    })
}

/// Builds a WorkspaceType that extends other types in the same workspace.
fn workspace_type(name: &str, with: impl Iterator<Item = usize>) -> Value {
    let with: Vec<Value> = with.map(|n| json!({"name": format!("t{n}")})).collect();
    json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": name}, "spec": {"extend": {"with": with}},
    })
}

impl Fixture {
    /// Returns the status and reason of a condition on one of alice's CRDs.
    fn condition(&self, plural: &str, kind: &str) -> String {
        let crd = self.stored(&format!("root:alice/{CRDS}/{plural}.busy.example.dev"));
        let list = crd["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let found = list.iter().find(|condition| condition["type"] == kind);
        let text = |key: &str| found.map_or("", |c| c[key].as_str().unwrap_or("")).to_owned();
        format!("{} {}", text("status"), text("reason"))
    }

    pub fn wait_until_established(&self, plural: &str) {
        self.server.wait_until(&format!("{plural} to be established"), || {
            (self.condition(plural, "Established") == "True InitialNamesAccepted").then_some(())
        });
    }

    /// Runs `work` and returns the highest latency that bob saw in the meantime.
    pub fn longest_wait(&self, work: impl FnOnce()) -> Duration {
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let bystander = scope.spawn(|| {
                let mut longest = Duration::ZERO;
                for n in 0.. {
                    let started = Instant::now();
                    self.assert_unharmed("costly requests");
                    let small_crd =
                        crd(&format!("calm{n}"), &format!("Calm{n}"), &json!({"type": "object"}));
                    let created =
                        self.send("bob", "POST", &format!("root:bob/{CRDS}"), JSON, &small_crd);
                    assert_eq!(created.code, 201, "{}", created.error_summary());
                    longest = longest.max(started.elapsed());
                    if done.load(Ordering::Relaxed) {
                        break;
                    }
                }
                longest
            });
            work();
            done.store(true, Ordering::Relaxed);
            bystander.join().expect("bob's requests succeed")
        })
    }
}

/// The patterns compile to large automata, which together exceed the limit for one definition.
#[test]
fn rejects_crds_with_oversized_patterns() {
    let fixture = Fixture::start();
    let fields = |pattern: &str| -> Value {
        let field =
            |n| (format!("f{n}"), json!({"type": "string", "pattern": format!("{pattern}{n}")}));
        (0..500).map(field).collect::<serde_json::Map<_, _>>().into()
    };
    let large = r"[\pL\pN]{1,200}".repeat(4);
    let body = crd("heavies", "Heavy", &json!({"type": "object", "properties": fields(&large)}));
    let longest = fixture.longest_wait(|| {
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let rejected =
                        fixture.send("alice", "POST", &format!("root:alice/{CRDS}"), JSON, &body);
                    assert_eq!(rejected.code, 422);
                    let text = rejected.text();
                    assert!(text.contains("pattern: Invalid value") && text.contains("too large"));
                });
            }
        });
    });
    assert!(longest < Duration::from_secs(5), "bob waited for {longest:?}");
    let small = json!({"type": "object", "properties": fields("^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")});
    let created = fixture.send(
        "alice",
        "POST",
        &format!("root:alice/{CRDS}"),
        JSON,
        &crd("lights", "Light", &small),
    );
    assert_eq!(created.code, 201, "{}", created.error_summary());
}

#[test]
fn rejects_long_chains_of_workspace_types() {
    let fixture = Fixture::start();
    // Each type extends the next one. A type may refer to another in its workspace that doesn't
    // exist yet.
    for n in 0..=40 {
        let kind = workspace_type(&format!("t{n}"), (n < 40).then_some(n + 1).into_iter());
        let created = fixture.send("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &kind);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }
    let mut workspace = new_workspace("deep", &json!({}));
    for (kind, code) in [("t0", 403), ("t9", 201)] {
        workspace["spec"]["type"] = json!({"name": kind, "path": "root:alice"});
        let response = fixture.send(
            "alice",
            "POST",
            &format!("root:alice/{}", super::WORKSPACES),
            JSON,
            &workspace,
        );
        assert_eq!(response.code, code, "{kind}: {}", response.error_summary());
        assert_eq!(
            code == 403,
            response.text().contains("more than 32 others"),
            "{}",
            response.text()
        );
    }
    let wide = workspace_type("wide", 0..2000);
    let rejected = fixture.send("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &wide);
    assert_eq!(rejected.code, 403, "{}", rejected.error_summary());
    fixture.assert_unharmed("long chains");
}

/// Adding a CRD to a large group stays cheap, and a CRD with a naming conflict is established once
/// the name becomes free.
#[test]
fn many_definitions_in_one_group() {
    let fixture = Fixture::start();
    let empty_schema = json!({"type": "object"});
    let create = |plural: &str, kind: &str| {
        let created = fixture.send(
            "alice",
            "POST",
            &format!("root:alice/{CRDS}"),
            JSON,
            &crd(plural, kind, &empty_schema),
        );
        assert_eq!(created.code, 201, "{}", created.error_summary());
    };
    let longest = fixture.longest_wait(|| {
        for n in 0..200 {
            create(&format!("things{n}"), &format!("Thing{n}"));
        }
        fixture.wait_until_established("things199");
    });
    assert!(longest < Duration::from_secs(5), "bob waited for {longest:?}");
    let add = |range: std::ops::Range<usize>| {
        range.clone().for_each(|n| create(&format!("things{n}"), &format!("Thing{n}")));
        fixture.wait_until_established(&format!("things{}", range.end - 1));
    };
    add(200..400);
    let ((), cost) = fixture.server.measure(|| {
        add(400..401);
        fixture.server.wait_until_idle();
    });
    cost.assert_within_slack("one more CRD", 10, 16);
    create("others", "Thing7");
    fixture.server.wait_until("the conflict", || {
        fixture.condition("others", "NamesAccepted").starts_with("False ").then_some(())
    });
    let path = format!("root:alice/{CRDS}/things7.busy.example.dev");
    assert_eq!(fixture.send("alice", "DELETE", &path, JSON, &Value::Null).code, 200);
    fixture.wait_until_established("others");
}

/// Objects can be deleted even if their conversion webhook never responds.
#[test]
fn hanging_conversion_webhook_does_not_block_deletion() {
    let fixture = Fixture::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("https://{}/convert", listener.local_addr().expect("it is bound"));
    // Accept connections and read from them, but never respond.
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let mut connection = connection;
                while connection.read(&mut [0; 1024]).is_ok_and(|n| n > 0) {}
            });
        }
    });
    let path = format!("root:alice/{CRDS}");
    let mut crd = crd("olds", "Old", &json!({"type": "object"}));
    assert_eq!(fixture.send("alice", "POST", &path, JSON, &crd).code, 201);
    let olds = "root:alice/apis/busy.example.dev/v1/olds";
    fixture.server.wait_until("the resource", || {
        (fixture.send("alice", "GET", olds, JSON, &Value::Null).code == 200).then_some(())
    });
    for n in 0..20 {
        let old = json!({
            "apiVersion": "busy.example.dev/v1", "kind": "Old", "metadata": {"name": format!("o{n}")},
        });
        assert_eq!(fixture.send("alice", "POST", olds, JSON, &old).code, 201);
    }
    // Change the storage version, so that the existing objects need conversion.
    let mut newer = crd["spec"]["versions"][0].clone();
    newer["name"] = "v2".into();
    crd["spec"]["versions"][0]["storage"] = false.into();
    crd["spec"]["versions"].as_array_mut().expect("a list").push(newer);
    crd["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": {
        "conversionReviewVersions": ["v1"], "clientConfig": {"url": url},
    }});
    let crd_url = format!("{path}/olds.busy.example.dev");
    let changed =
        fixture.send("alice", "PATCH", &crd_url, super::MERGE, &json!({"spec": crd["spec"]}));
    assert_eq!(changed.code, 200, "{}", changed.error_summary());
    let started = Instant::now();
    assert_eq!(
        fixture.send("alice", "DELETE", &format!("{olds}/o0"), JSON, &Value::Null).code,
        200
    );
    assert_eq!(fixture.send("alice", "DELETE", &crd_url, JSON, &Value::Null).code, 200);
    fixture.server.wait_until("the CRD and its objects are gone", || {
        fixture.stored(&crd_url).is_null().then_some(())
    });
    assert!(started.elapsed() < Duration::from_secs(15), "it took {:?}", started.elapsed());
}

#[test]
fn limits_the_number_of_objects() {
    let fixture = Fixture::start();
    let limit = |max: &str| {
        let annotations =
            json!({"metadata": {"annotations": {"core.kcp.io/max-total-objects": max}}});
        let url = format!("root:alice/{}", super::LOGICAL_CLUSTER);
        assert_eq!(
            fixture.send("shard-admin", "PATCH", &url, super::MERGE, &annotations).code,
            200
        );
    };
    let create = |name: &str| {
        let map = json!({"metadata": {"name": name}});
        fixture.send("alice", "POST", &format!("root:alice/{}", super::CONFIG_MAPS), JSON, &map)
    };
    limit("5");
    let rejected = create("a");
    assert_eq!(rejected.code, 403);
    assert!(
        rejected.text().contains("has reached its total object count limit"),
        "{}",
        rejected.text()
    );
    limit("500");
    assert_eq!(create("a").code, 201);
    fixture.assert_unharmed("another workspace reached its limit");
}

#[test]
fn limits_the_total_size_of_objects() {
    let fixture = Fixture::start_with(&["--max-workspace-mib=2"]);
    let maps = format!("root:alice/{}", super::CONFIG_MAPS);
    let data = |kib: usize| json!({"text": "x".repeat(kib << 10)});
    let create = |name: &str, kib| {
        let map = json!({"metadata": {"name": name}, "data": data(kib)});
        fixture.send("alice", "POST", &maps, JSON, &map)
    };
    assert_eq!(create("a", 900).code, 201);
    assert_eq!(create("b", 900).code, 201);
    assert_eq!(create("c", 900).code, 201);
    let rejected = create("d", 1);
    assert_eq!(rejected.code, 403);
    assert!(rejected.text().contains("and the limit is 2 MiB"), "{}", rejected.text());
    let change = |kib| {
        let url = format!("{maps}/a");
        fixture.send("alice", "PATCH", &url, super::MERGE, &json!({"data": data(kib)})).code
    };
    assert_eq!((change(901), change(899)), (403, 200));
    assert_eq!(fixture.send("alice", "DELETE", &format!("{maps}/b"), JSON, &Value::Null).code, 200);
    assert_eq!(create("d", 1).code, 201);
    fixture.assert_unharmed("another workspace reached its limit");
}
