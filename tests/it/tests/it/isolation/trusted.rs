//! Every key that the server trusts, every way of writing it, every user who may not.

use fp_kcp::trusted::{Key, RULES, Rule, Source, Writer};
use serde_json::{Value, json};

use super::{APPLY, JSON, JSON_PATCH, LOGICAL_CLUSTER, MERGE, Rig, WORKSPACES, new_workspace};

const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";
const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const SHIRTS: &str = "shirts.example.dev";

/// Users by how much they may write. `alice` owns the parent workspace, `dave` administers the
/// workspace itself, and `carol` may only create workspaces.
const USERS: [(&str, Writer); 4] = [
    ("kcp-admin", Writer::Administrators),
    ("alice", Writer::Anyone),
    ("dave", Writer::Anyone),
    ("carol", Writer::Anyone),
];

/// How an object is written.
#[derive(Clone, Copy, Debug)]
enum Way {
    Create,
    Put,
    MergePatch,
    JsonPatch,
    Apply,
}

const WAYS: [Way; 5] = [Way::Create, Way::Put, Way::MergePatch, Way::JsonPatch, Way::Apply];

/// An object to write to, for each kind in the table.
fn objects(rig: &Rig) -> Vec<(&'static str, String)> {
    let kind = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": "own"}, "spec": {},
    });
    let export = json!({
        "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIExport",
        "metadata": {"name": "own"}, "spec": {},
    });
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": SHIRTS},
        "spec": {
            "group": "example.dev", "scope": "Namespaced", "versions": [version],
            "names": {"plural": "shirts", "singular": "shirt", "kind": "Shirt", "listKind": "ShirtList"},
        },
    });
    for (collection, object) in [(TYPES, kind), (EXPORTS, export), (CRDS, crd)] {
        let made = rig.ask("alice", "POST", &format!("root:alice/{collection}"), JSON, &object);
        // In later rounds of the siege, alice's own floods fill her queue.
        assert!(matches!(made.code, 201 | 409 | 429), "{}", made.refusal());
    }
    let bindings = rig.stored(&format!("root:alice/{BINDINGS}"));
    let binding = bindings["items"][0]["metadata"]["name"].as_str().expect("a binding");
    vec![
        ("logicalclusters", format!("root:alice:child/{LOGICAL_CLUSTER}")),
        ("workspaces", format!("root:alice/{WORKSPACES}/child")),
        ("workspacetypes", format!("root:alice/{TYPES}/own")),
        ("apiexports", format!("root:alice/{EXPORTS}/own")),
        ("apibindings", format!("root:alice/{BINDINGS}/{binding}")),
        ("customresourcedefinitions", format!("root:alice/{CRDS}/{SHIRTS}")),
    ]
}

/// A path and what to write there; `Null` removes it.
type Change = (Vec<&'static str>, Value);

/// What somebody would write to a key: another value, or none.
fn changes(rule: &Rule, object: &Value) -> Vec<Change> {
    let forged = || Value::from("root");
    match rule.key {
        Key::Annotation(name) => {
            let path = vec!["metadata", "annotations", name];
            vec![(path.clone(), forged()), (path, Value::Null)]
        }
        Key::Label(name) => {
            let path = vec!["metadata", "labels", name];
            vec![(path.clone(), forged()), (path, Value::Null)]
        }
        Key::Labels("initializer.internal.kcp.io/") => {
            vec![(vec!["metadata", "labels", "initializer.internal.kcp.io/x"], forged())]
        }
        Key::Labels(_) => {
            vec![(vec!["metadata", "labels", "terminator.internal.kcp.io/x"], forged())]
        }
        Key::Finalizer(name) => {
            let list = object["metadata"]["finalizers"].as_array().cloned().unwrap_or_default();
            let mut other: Vec<Value> = list.iter().filter(|f| **f != name).cloned().collect();
            if other.len() == list.len() {
                other.push(name.into());
            }
            vec![(vec!["metadata", "finalizers"], other.into())]
        }
        Key::Finalizers => vec![(vec!["metadata", "finalizers"], json!(["example.dev/hold"]))],
        Key::Field(path) => vec![(path.to_vec(), field(rule.resource, path))],
    }
}

fn field(resource: &str, path: &[&str]) -> Value {
    match path {
        ["metadata", ..] => {
            json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "none"}])
        }
        ["spec", "owner"] => json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "resource": "workspaces",
            "name": "thief", "cluster": "root", "uid": "none",
        }),
        ["spec"] => json!({"directlyDeletable": true}),
        ["status"] if resource == "apiexports" => json!({"identityHash": "forged"}),
        ["status"] if resource == "apibindings" => json!({"phase": "Binding"}),
        ["status"] if resource == "workspacetypes" => {
            json!({"virtualWorkspaces": [{"url": "https://127.0.0.1"}]})
        }
        ["status"] => json!({"phase": "Unavailable"}),
        ["status", "phase"] => "Unavailable".into(),
        ["status", "conditions"] => json!([]),
        ["status", "initializers" | "terminators"] => json!(["root:none"]),
        _ => "root".into(),
    }
}

/// Writes the change in one way. `None` where that way cannot express it.
fn write(rig: &Rig, user: &str, place: &str, way: Way, change: &Change) -> Option<u16> {
    let (path, value) = change;
    let (main, _) = place.split_once("/status").unwrap_or((place, ""));
    let current = rig.stored(main);
    let nested =
        |value: &Value| path.iter().rev().fold(value.clone(), |inner, key| json!({ *key: inner }));
    let head = |object: &mut Value| {
        object["apiVersion"] = current["apiVersion"].clone();
        object["kind"] = current["kind"].clone();
        object["metadata"]["name"] = current["metadata"]["name"].clone();
    };
    let answer = match way {
        Way::Create => {
            let (collection, _) = main.rsplit_once('/')?;
            if value.is_null() || main != place || !main.contains("workspaces/") {
                return None;
            }
            let mut object = new_workspace("created", &json!({}));
            merge(&mut object, &nested(value));
            let answer = rig.ask(user, "POST", collection, JSON, &object);
            if answer.code == 201 {
                // Admission has replaced what it computes. The workspace must not differ.
                let created = answer.json();
                assert_ne!(created.pointer(&pointer(path)), Some(value), "{user} created {path:?}");
                rig.ready("root:alice", "created");
                let place = format!("{collection}/created");
                rig.ask("shard-admin", "DELETE", &place, JSON, &Value::Null);
                rig.server.until("it to go", || rig.stored(&place).is_null().then_some(()));
            }
            return Some(answer.code);
        }
        Way::Put => {
            let mut object = current.clone();
            merge(&mut object, &nested(value));
            rig.ask(user, "PUT", place, JSON, &object)
        }
        Way::MergePatch => rig.ask(user, "PATCH", place, MERGE, &nested(value)),
        Way::JsonPatch => {
            let exists = current.pointer(&pointer(path)).is_some();
            let operation = match (value.is_null(), exists) {
                (true, false) => return None,
                (true, true) => json!({"op": "remove", "path": pointer(path)}),
                (false, _) => json!({"op": "add", "path": pointer(path), "value": value}),
            };
            rig.ask(user, "PATCH", place, JSON_PATCH, &json!([operation]))
        }
        Way::Apply if value.is_null() => return None,
        Way::Apply => {
            let mut object = nested(value);
            head(&mut object);
            rig.ask(
                user,
                "PATCH",
                &format!("{place}?fieldManager=thief&force=true"),
                APPLY,
                &object,
            )
        }
    };
    assert!(answer.code < 500, "{user} {way:?} {place} {path:?}: {}", answer.text());
    Some(answer.code)
}

fn pointer(path: &[&str]) -> String {
    path.iter().map(|key| format!("/{}", key.replace('~', "~0").replace('/', "~1"))).collect()
}

/// A JSON merge patch.
fn merge(object: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (key, value) in patch {
        if value.is_null() {
            object.as_object_mut().expect("made above").remove(key);
        } else {
            merge(&mut object[key], value);
        }
    }
}

/// Whether the rule lets the user change the key of an object that exists.
fn may(rule: &Rule, user: Writer, old: &Value) -> bool {
    let computed = matches!(rule.source, Source::Admission | Source::StorageKey);
    !computed && user >= rule.writer(old.as_object())
}

#[test]
fn trusted_keys_are_written_by_trusted_users() {
    try_all(&Rig::start());
}

/// Tries everything that the table forbids, and fails if anything of it works.
pub fn try_all(rig: &Rig) {
    let (mut n_tried, mut n_refused, mut unexpected) = (0, 0, Vec::new());
    for (resource, place) in objects(rig) {
        let group = place.split('/').nth(2).expect("a group");
        for rule in RULES.iter().filter(|rule| rule.is_for(group, resource)) {
            for (user, level) in USERS {
                let before = rig.stored(&place);
                if may(rule, level, &before) {
                    continue;
                }
                for change in changes(rule, &before) {
                    for (way, place_written) in WAYS
                        .iter()
                        .flat_map(|way| [(way, place.clone()), (way, format!("{place}/status"))])
                    {
                        let Some(code) = write(rig, user, &place_written, *way, &change) else {
                            continue;
                        };
                        n_tried += 1;
                        n_refused += usize::from(code >= 400);
                        let after = rig.stored(&place);
                        let object = after.as_object().expect("the object is still there");
                        // A key that is computed may appear, but not with the value that was
                        // written.
                        let is_computed = rule.source == Source::Admission
                            && after.pointer(&pointer(&change.0)).unwrap_or(&Value::Null)
                                != &change.1;
                        if rule.is_changed(before.as_object(), object) && !is_computed {
                            unexpected.push(format!("{user} {way:?} {place_written} {}", rule.key));
                        }
                    }
                }
            }
            rig.assert_unharmed(&format!("writes to {} of {place}", rule.key));
        }
    }
    println!("{n_tried} combinations tried, {n_refused} refused, {} unexpected", unexpected.len());
    assert_eq!(unexpected, [""; 0]);
    assert!(n_tried > 500, "{n_tried}");
}

/// Users, tools and kcp's own tests set these.
#[test]
fn other_keys_are_free() {
    let rig = Rig::start();
    let place = format!("root:alice:child/{LOGICAL_CLUSTER}");
    let set = |user: &str, place: &str, key: &str, value: &str| {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        let answer = rig.ask(user, "PATCH", place, MERGE, &patch);
        assert_eq!(answer.code, 200, "{user} {key}: {}", answer.text());
    };
    let annotate = |user: &str, place: &str, key: &str| set(user, place, key, "true");
    for key in ["example.dev/note", "internal.kcp.io/e2e-test", "kcp.io/note", "syncagent.kcp.io/x"]
    {
        annotate("dave", &place, key);
        annotate("alice", &format!("root:alice/{WORKSPACES}/child"), key);
    }
    set("kcp-admin", &place, "core.kcp.io/max-total-objects", "1000");
    annotate("kcp-admin", &place, "authorization.kcp.io/required-groups");
    let finalizers = json!(["core.kcp.io/logicalcluster-deletion", "example.dev/hold"]);
    for list in [finalizers.clone(), json!(["core.kcp.io/logicalcluster-deletion"])] {
        let patch = json!({"metadata": {"finalizers": list}});
        assert_eq!(rig.ask("kcp-admin", "PATCH", &place, MERGE, &patch).code, 200);
    }
    annotate("kcp-admin", &place, "core.kcp.io/inactive");
}

/// A provider finishes its own initializer without being an administrator of the platform.
#[test]
fn an_initializer_is_removed_by_those_who_act_for_its_type() {
    let rig = Rig::start();
    let kind = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": "slow"},
        "spec": {"initializer": true, "extend": {"with": [{"name": "universal", "path": "root"}]}},
    });
    let made = rig.ask("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &kind);
    assert_eq!(made.code, 201, "{}", made.refusal());
    let mut workspace = new_workspace("waits", &json!({}));
    workspace["spec"]["type"] = json!({"name": "slow", "path": "root:alice"});
    let made = rig.ask("alice", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(made.code, 201, "{}", made.refusal());
    let place = format!("root:alice:waits/{LOGICAL_CLUSTER}");
    let left = || rig.stored(&place)["status"]["initializers"].clone();
    rig.server
        .until("one initializer to be left", || (left().as_array()?.len() == 1).then_some(()));
    rig.grant("root:alice:waits", "dave", "cluster-admin");
    let none = json!({"status": {"initializers": null}});
    let status = format!("{place}/status");
    let refused = rig.ask("dave", "PATCH", &status, MERGE, &none);
    assert_eq!(refused.code, 403, "{}", refused.text());
    assert!(refused.refusal().contains("missing verb=\"initialize\""), "{}", refused.refusal());
    assert_eq!(rig.ask("alice", "PATCH", &status, MERGE, &none).code, 200);
    rig.ready("root:alice", "waits");
}
