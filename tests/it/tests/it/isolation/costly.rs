//! Definitions and requests that take the server long.

use std::io::Read;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{JSON, Rig, new_workspace};

pub const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";

/// A CRD of the group `busy.example.dev` with one version.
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

/// A WorkspaceType that extends others of its workspace.
fn workspace_type(name: &str, with: impl Iterator<Item = usize>) -> Value {
    let with: Vec<Value> = with.map(|n| json!({"name": format!("t{n}")})).collect();
    json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": name}, "spec": {"extend": {"with": with}},
    })
}

impl Rig {
    /// A condition of a CRD of alice's: status and reason.
    fn condition(&self, plural: &str, kind: &str) -> String {
        let crd = self.stored(&format!("root:alice/{CRDS}/{plural}.busy.example.dev"));
        let list = crd["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let found = list.iter().find(|condition| condition["type"] == kind);
        let text = |key: &str| found.map_or("", |c| c[key].as_str().unwrap_or("")).to_owned();
        format!("{} {}", text("status"), text("reason"))
    }

    pub fn established(&self, plural: &str) {
        self.server.until(&format!("{plural} to be established"), || {
            (self.condition(plural, "Established") == "True InitialNamesAccepted").then_some(())
        });
    }

    /// The longest that bob waits for an answer while `work` runs.
    pub fn longest_wait(&self, work: impl FnOnce()) -> Duration {
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let bystander = scope.spawn(|| {
                let mut longest = Duration::ZERO;
                for n in 0.. {
                    let began = Instant::now();
                    self.assert_unharmed("costly requests");
                    let own =
                        crd(&format!("calm{n}"), &format!("Calm{n}"), &json!({"type": "object"}));
                    let made = self.ask("bob", "POST", &format!("root:bob/{CRDS}"), JSON, &own);
                    assert_eq!(made.code, 201, "{}", made.refusal());
                    longest = longest.max(began.elapsed());
                    if done.load(Ordering::Relaxed) {
                        break;
                    }
                }
                longest
            });
            work();
            done.store(true, Ordering::Relaxed);
            bystander.join().expect("bob gets his answers")
        })
    }
}

/// Patterns whose automata are large, and together larger than a definition may have.
#[test]
fn patterns() {
    let rig = Rig::start();
    let fields = |pattern: &str| -> Value {
        let field =
            |n| (format!("f{n}"), json!({"type": "string", "pattern": format!("{pattern}{n}")}));
        (0..500).map(field).collect::<serde_json::Map<_, _>>().into()
    };
    let large = r"[\pL\pN]{1,200}".repeat(4);
    let body = crd("heavies", "Heavy", &json!({"type": "object", "properties": fields(&large)}));
    let longest = rig.longest_wait(|| {
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let refused =
                        rig.ask("alice", "POST", &format!("root:alice/{CRDS}"), JSON, &body);
                    assert_eq!(refused.code, 422);
                    let text = refused.text();
                    assert!(text.contains("pattern: Invalid value") && text.contains("too large"));
                });
            }
        });
    });
    assert!(longest < Duration::from_secs(5), "bob waited for {longest:?}");
    let small = json!({"type": "object", "properties": fields("^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")});
    let made = rig.ask(
        "alice",
        "POST",
        &format!("root:alice/{CRDS}"),
        JSON,
        &crd("lights", "Light", &small),
    );
    assert_eq!(made.code, 201, "{}", made.refusal());
}

#[test]
fn long_chains_of_workspace_types() {
    let rig = Rig::start();
    // The last first: a type may name another one of its workspace before that exists.
    for n in 0..=40 {
        let kind = workspace_type(&format!("t{n}"), (n < 40).then_some(n + 1).into_iter());
        let made = rig.ask("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &kind);
        assert_eq!(made.code, 201, "{}", made.refusal());
    }
    let mut workspace = new_workspace("deep", &json!({}));
    for (kind, code) in [("t0", 403), ("t9", 201)] {
        workspace["spec"]["type"] = json!({"name": kind, "path": "root:alice"});
        let answer = rig.ask(
            "alice",
            "POST",
            &format!("root:alice/{}", super::WORKSPACES),
            JSON,
            &workspace,
        );
        assert_eq!(answer.code, code, "{kind}: {}", answer.refusal());
        assert_eq!(code == 403, answer.text().contains("more than 32 others"), "{}", answer.text());
    }
    let wide = workspace_type("wide", 0..2000);
    let refused = rig.ask("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &wide);
    assert_eq!(refused.code, 403, "{}", refused.refusal());
    rig.assert_unharmed("long chains");
}

/// A CRD that waits for a name gets it when that is free, among many that have nothing to do with
/// it.
#[test]
fn many_definitions_in_one_group() {
    let rig = Rig::start();
    let none = json!({"type": "object"});
    let create = |plural: &str, kind: &str| {
        let made = rig.ask(
            "alice",
            "POST",
            &format!("root:alice/{CRDS}"),
            JSON,
            &crd(plural, kind, &none),
        );
        assert_eq!(made.code, 201, "{}", made.refusal());
    };
    let longest = rig.longest_wait(|| {
        for n in 0..200 {
            create(&format!("things{n}"), &format!("Thing{n}"));
        }
        rig.established("things199");
    });
    assert!(longest < Duration::from_secs(5), "bob waited for {longest:?}");
    let add = |range: std::ops::Range<usize>| {
        range.clone().for_each(|n| create(&format!("things{n}"), &format!("Thing{n}")));
        rig.established(&format!("things{}", range.end - 1));
    };
    add(200..400);
    let ((), cost) = rig.server.cost(|| {
        add(400..401);
        rig.server.rest();
    });
    cost.assert_below("one more CRD", 10, 16);
    create("others", "Thing7");
    rig.server.until("the conflict", || {
        rig.condition("others", "NamesAccepted").starts_with("False ").then_some(())
    });
    let path = format!("root:alice/{CRDS}/things7.busy.example.dev");
    assert_eq!(rig.ask("alice", "DELETE", &path, JSON, &Value::Null).code, 200);
    rig.established("others");
}

/// Objects go although the webhook that converts them never answers.
#[test]
fn webhooks_that_never_answer() {
    let rig = Rig::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("https://{}/convert", listener.local_addr().expect("it is bound"));
    // It takes connections, and what comes on them, until the test ends.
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
    assert_eq!(rig.ask("alice", "POST", &path, JSON, &crd).code, 201);
    let olds = "root:alice/apis/busy.example.dev/v1/olds";
    rig.server.until("the resource", || {
        (rig.ask("alice", "GET", olds, JSON, &Value::Null).code == 200).then_some(())
    });
    for n in 0..20 {
        let old = json!({
            "apiVersion": "busy.example.dev/v1", "kind": "Old", "metadata": {"name": format!("o{n}")},
        });
        assert_eq!(rig.ask("alice", "POST", olds, JSON, &old).code, 201);
    }
    // Another version is stored from now on.
    let mut newer = crd["spec"]["versions"][0].clone();
    newer["name"] = "v2".into();
    crd["spec"]["versions"][0]["storage"] = false.into();
    crd["spec"]["versions"].as_array_mut().expect("a list").push(newer);
    crd["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": {
        "conversionReviewVersions": ["v1"], "clientConfig": {"url": url},
    }});
    let at = format!("{path}/olds.busy.example.dev");
    let changed = rig.ask("alice", "PATCH", &at, super::MERGE, &json!({"spec": crd["spec"]}));
    assert_eq!(changed.code, 200, "{}", changed.refusal());
    let began = Instant::now();
    assert_eq!(rig.ask("alice", "DELETE", &format!("{olds}/o0"), JSON, &Value::Null).code, 200);
    assert_eq!(rig.ask("alice", "DELETE", &at, JSON, &Value::Null).code, 200);
    rig.server
        .until("the definition to go with its objects", || rig.stored(&at).is_null().then_some(()));
    assert!(began.elapsed() < Duration::from_secs(15), "it took {:?}", began.elapsed());
}

#[test]
fn a_limit_on_objects() {
    let rig = Rig::start();
    let limit = |max: &str| {
        let annotations =
            json!({"metadata": {"annotations": {"core.kcp.io/max-total-objects": max}}});
        let place = format!("root:alice/{}", super::LOGICAL_CLUSTER);
        assert_eq!(rig.ask("shard-admin", "PATCH", &place, super::MERGE, &annotations).code, 200);
    };
    let create = |name: &str| {
        let map = json!({"metadata": {"name": name}});
        rig.ask("alice", "POST", &format!("root:alice/{}", super::CONFIG_MAPS), JSON, &map)
    };
    limit("5");
    let refused = create("a");
    assert_eq!(refused.code, 403);
    assert!(
        refused.text().contains("has reached its total object count limit"),
        "{}",
        refused.text()
    );
    limit("500");
    assert_eq!(create("a").code, 201);
    rig.assert_unharmed("the limit of another workspace");
}

#[test]
fn a_limit_on_what_objects_take() {
    let rig = Rig::start_with(&["--max-workspace-mib=2"]);
    let maps = format!("root:alice/{}", super::CONFIG_MAPS);
    let data = |kib: usize| json!({"text": "x".repeat(kib << 10)});
    let create = |name: &str, kib| {
        let map = json!({"metadata": {"name": name}, "data": data(kib)});
        rig.ask("alice", "POST", &maps, JSON, &map)
    };
    assert_eq!(create("a", 900).code, 201);
    assert_eq!(create("b", 900).code, 201);
    assert_eq!(create("c", 900).code, 201);
    let refused = create("d", 1);
    assert_eq!(refused.code, 403);
    assert!(refused.text().contains("and may take 2 MiB"), "{}", refused.text());
    let change = |kib| {
        let place = format!("{maps}/a");
        rig.ask("alice", "PATCH", &place, super::MERGE, &json!({"data": data(kib)})).code
    };
    assert_eq!((change(901), change(899)), (403, 200));
    assert_eq!(rig.ask("alice", "DELETE", &format!("{maps}/b"), JSON, &Value::Null).code, 200);
    assert_eq!(create("d", 1).code, 201);
    rig.assert_unharmed("the limit of another workspace");
}
