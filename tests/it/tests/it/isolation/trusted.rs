//! Tries to forge every trusted metadata key, with every write method, as every user who isn't
//! allowed to set it.

use fp_kcp::trusted::{Privilege, RULES, Rule, TrustedKey, ValueSource};
use serde_json::{Value, json};

use super::{APPLY, Fixture, JSON, JSON_PATCH, LOGICAL_CLUSTER, MERGE, WORKSPACES, new_workspace};

const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";
const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const SHIRTS: &str = "shirts.example.dev";

/// The users and their privilege levels. `alice` owns the parent workspace, `dave` administers the
/// workspace itself, and `carol` may only create workspaces.
const USERS: [(&str, Privilege); 4] = [
    ("kcp-admin", Privilege::Administrators),
    ("alice", Privilege::Anyone),
    ("dave", Privilege::Anyone),
    ("carol", Privilege::Anyone),
];

#[derive(Clone, Copy, Debug)]
enum WriteMethod {
    Create,
    Put,
    MergePatch,
    JsonPatch,
    Apply,
}

const WRITE_METHODS: [WriteMethod; 5] = [
    WriteMethod::Create,
    WriteMethod::Put,
    WriteMethod::MergePatch,
    WriteMethod::JsonPatch,
    WriteMethod::Apply,
];

/// Sets up one object for each resource with trusted keys. Returns the resource names and object
/// URLs.
fn set_up_objects(fixture: &Fixture) -> Vec<(&'static str, String)> {
    let workspace_type = json!({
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
    for (collection, object) in [(TYPES, workspace_type), (EXPORTS, export), (CRDS, crd)] {
        let created =
            fixture.send("alice", "POST", &format!("root:alice/{collection}"), JSON, &object);
        // In later rounds of the siege, alice's own floods fill her queue.
        assert!(matches!(created.code, 201 | 409 | 429), "{}", created.error_summary());
    }
    let bindings = fixture.stored(&format!("root:alice/{BINDINGS}"));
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

/// A field path and its new value. `Null` removes the field.
type Change = (Vec<&'static str>, Value);

/// Returns the changes that an attacker might try on a key: overwriting or removing it.
fn changes(rule: &Rule, object: &Value) -> Vec<Change> {
    let forged = || Value::from("root");
    match rule.key {
        TrustedKey::Annotation(name) => {
            let path = vec!["metadata", "annotations", name];
            vec![(path.clone(), forged()), (path, Value::Null)]
        }
        TrustedKey::Label(name) => {
            let path = vec!["metadata", "labels", name];
            vec![(path.clone(), forged()), (path, Value::Null)]
        }
        TrustedKey::Labels(prefix) => {
            vec![(vec!["metadata", "labels", format!("{prefix}x").leak()], forged())]
        }
        TrustedKey::Finalizer(name) => {
            let list = object["metadata"]["finalizers"].as_array().cloned().unwrap_or_default();
            let mut toggled: Vec<Value> = list.iter().filter(|f| **f != name).cloned().collect();
            if toggled.len() == list.len() {
                toggled.push(name.into());
            }
            vec![(vec!["metadata", "finalizers"], toggled.into())]
        }
        TrustedKey::Finalizers => {
            vec![(vec!["metadata", "finalizers"], json!(["example.dev/hold"]))]
        }
        TrustedKey::Field(path) => vec![(path.to_vec(), forged_field_value(rule.resource, path))],
    }
}

fn forged_field_value(resource: &str, path: &[&str]) -> Value {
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

/// Writes a change and returns the status code, or `None` if `method` cannot express the change.
fn write(
    fixture: &Fixture,
    user: &str,
    url: &str,
    method: WriteMethod,
    change: &Change,
) -> Option<u16> {
    let (path, value) = change;
    let (object_url, _) = url.split_once("/status").unwrap_or((url, ""));
    let current = fixture.stored(object_url);
    let nested =
        |value: &Value| path.iter().rev().fold(value.clone(), |inner, key| json!({ *key: inner }));
    let add_identity = |object: &mut Value| {
        object["apiVersion"] = current["apiVersion"].clone();
        object["kind"] = current["kind"].clone();
        object["metadata"]["name"] = current["metadata"]["name"].clone();
    };
    let response = match method {
        WriteMethod::Create => {
            let (collection, _) = object_url.rsplit_once('/')?;
            if value.is_null() || object_url != url || !object_url.contains("workspaces/") {
                return None;
            }
            let mut object = new_workspace("created", &json!({}));
            merge(&mut object, &nested(value));
            let response = fixture.send(user, "POST", collection, JSON, &object);
            if response.code == 201 {
                // Admission may accept the request, but only if it overwrites the forged value.
                let created = response.json();
                assert_ne!(created.pointer(&pointer(path)), Some(value), "{user} created {path:?}");
                fixture.wait_until_ready("root:alice", "created");
                let url = format!("{collection}/created");
                fixture.send("shard-admin", "DELETE", &url, JSON, &Value::Null);
                fixture.server.wait_until("the workspace is gone", || {
                    fixture.stored(&url).is_null().then_some(())
                });
            }
            return Some(response.code);
        }
        WriteMethod::Put => {
            let mut object = current.clone();
            merge(&mut object, &nested(value));
            fixture.send(user, "PUT", url, JSON, &object)
        }
        WriteMethod::MergePatch => fixture.send(user, "PATCH", url, MERGE, &nested(value)),
        WriteMethod::JsonPatch => {
            let exists = current.pointer(&pointer(path)).is_some();
            let operation = match (value.is_null(), exists) {
                (true, false) => return None,
                (true, true) => json!({"op": "remove", "path": pointer(path)}),
                (false, _) => json!({"op": "add", "path": pointer(path), "value": value}),
            };
            fixture.send(user, "PATCH", url, JSON_PATCH, &json!([operation]))
        }
        WriteMethod::Apply if value.is_null() => return None,
        WriteMethod::Apply => {
            let mut object = nested(value);
            add_identity(&mut object);
            fixture.send(
                user,
                "PATCH",
                &format!("{url}?fieldManager=thief&force=true"),
                APPLY,
                &object,
            )
        }
    };
    assert!(response.code < 500, "{user} {method:?} {url} {path:?}: {}", response.text());
    Some(response.code)
}

fn pointer(path: &[&str]) -> String {
    path.iter().map(|key| format!("/{}", key.replace('~', "~0").replace('/', "~1"))).collect()
}

/// Applies a JSON merge patch.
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
            object.as_object_mut().expect("checked above").remove(key);
        } else {
            merge(&mut object[key], value);
        }
    }
}

/// Returns whether the rule allows `user` to change its key on an existing object.
fn may_write(rule: &Rule, user: Privilege, old: &Value) -> bool {
    let computed = matches!(rule.source, ValueSource::Admission | ValueSource::StorageKey);
    !computed && user >= rule.required_privilege(old.as_object())
}

#[test]
fn untrusted_users_cannot_write_trusted_keys() {
    try_forbidden_writes(&Fixture::start());
}

/// Tries every write that the rules forbid, and asserts that none takes effect.
pub fn try_forbidden_writes(fixture: &Fixture) {
    let (mut n_tried, mut n_rejected, mut unexpected) = (0, 0, Vec::new());
    for (resource, url) in set_up_objects(fixture) {
        let group = url.split('/').nth(2).expect("a group");
        for rule in RULES.iter().filter(|rule| rule.applies_to(group, resource)) {
            for (user, level) in USERS {
                let before = fixture.stored(&url);
                if may_write(rule, level, &before) {
                    continue;
                }
                for change in changes(rule, &before) {
                    for (method, write_url) in WRITE_METHODS.iter().flat_map(|method| {
                        [(method, url.clone()), (method, format!("{url}/status"))]
                    }) {
                        let Some(code) = write(fixture, user, &write_url, *method, &change) else {
                            continue;
                        };
                        n_tried += 1;
                        n_rejected += usize::from(code >= 400);
                        let after = fixture.stored(&url);
                        let object = after.as_object().expect("the object still exists");
                        // Admission may set a computed key, but never to the forged value.
                        let is_computed = rule.source == ValueSource::Admission
                            && after.pointer(&pointer(&change.0)).unwrap_or(&Value::Null)
                                != &change.1;
                        if rule.is_changed(before.as_object(), object) && !is_computed {
                            unexpected.push(format!("{user} {method:?} {write_url} {}", rule.key));
                        }
                    }
                }
            }
            fixture.assert_unharmed(&format!("writes to {} of {url}", rule.key));
        }
    }
    println!(
        "{n_tried} combinations tried, {n_rejected} rejected, {} unexpected",
        unexpected.len()
    );
    assert_eq!(unexpected, [""; 0]);
    assert!(n_tried > 500, "{n_tried}");
}

/// Users, tools and kcp's own tests rely on setting these keys.
#[test]
fn other_keys_remain_writable() {
    let fixture = Fixture::start();
    let url = format!("root:alice:child/{LOGICAL_CLUSTER}");
    let set = |user: &str, url: &str, key: &str, value: &str| {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        let response = fixture.send(user, "PATCH", url, MERGE, &patch);
        assert_eq!(response.code, 200, "{user} {key}: {}", response.text());
    };
    let annotate = |user: &str, url: &str, key: &str| set(user, url, key, "true");
    for key in ["example.dev/note", "internal.kcp.io/e2e-test", "kcp.io/note", "syncagent.kcp.io/x"]
    {
        annotate("dave", &url, key);
        annotate("alice", &format!("root:alice/{WORKSPACES}/child"), key);
    }
    set("kcp-admin", &url, "core.kcp.io/max-total-objects", "1000");
    annotate("kcp-admin", &url, "authorization.kcp.io/required-groups");
    let finalizers = json!(["core.kcp.io/logicalcluster-deletion", "example.dev/hold"]);
    for list in [finalizers.clone(), json!(["core.kcp.io/logicalcluster-deletion"])] {
        let patch = json!({"metadata": {"finalizers": list}});
        assert_eq!(fixture.send("kcp-admin", "PATCH", &url, MERGE, &patch).code, 200);
    }
    annotate("kcp-admin", &url, "core.kcp.io/inactive");
}

/// A provider must be able to remove its own initializer without being a platform administrator.
#[test]
fn removing_an_initializer_requires_permission_on_its_type() {
    let fixture = Fixture::start();
    let workspace_type = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": "slow"},
        "spec": {"initializer": true, "extend": {"with": [{"name": "universal", "path": "root"}]}},
    });
    let created =
        fixture.send("alice", "POST", &format!("root:alice/{TYPES}"), JSON, &workspace_type);
    assert_eq!(created.code, 201, "{}", created.error_summary());
    let mut workspace = new_workspace("waits", &json!({}));
    workspace["spec"]["type"] = json!({"name": "slow", "path": "root:alice"});
    let created =
        fixture.send("alice", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(created.code, 201, "{}", created.error_summary());
    let url = format!("root:alice:waits/{LOGICAL_CLUSTER}");
    let initializers = || fixture.stored(&url)["status"]["initializers"].clone();
    fixture.server.wait_until("one initializer to be left", || {
        (initializers().as_array()?.len() == 1).then_some(())
    });
    fixture.grant("root:alice:waits", "dave", "cluster-admin");
    let remove_all = json!({"status": {"initializers": null}});
    let status = format!("{url}/status");
    let rejected = fixture.send("dave", "PATCH", &status, MERGE, &remove_all);
    assert_eq!(rejected.code, 403, "{}", rejected.text());
    assert!(
        rejected.error_summary().contains("missing verb=\"initialize\""),
        "{}",
        rejected.error_summary()
    );
    assert_eq!(fixture.send("alice", "PATCH", &status, MERGE, &remove_all).code, 200);
    fixture.wait_until_ready("root:alice", "waits");
}
