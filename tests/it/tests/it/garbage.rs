//! What an object owns goes with it, before it, or stays.

use it::Server;
use serde_json::{Value, json};

/// Makes a ConfigMap owned by others, and answers its uid.
fn make(server: &Server, name: &str, owners: &[(&str, &str)]) -> String {
    let owner = |(name, uid): &(&str, &str)| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true});
    let owners: Vec<Value> = owners.iter().map(owner).collect();
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": owners}});
    let answer = server.admin("POST", "/clusters/root/api/v1/namespaces/default/configmaps", &body);
    assert_eq!(answer.code, 201, "{}", answer.refusal());
    answer.json()["metadata"]["uid"].as_str().expect("a uid").to_owned()
}

fn is_there(server: &Server, name: &str) -> bool {
    let path = format!("/clusters/root/api/v1/namespaces/default/configmaps/{name}");
    server.admin("GET", &path, &Value::Null).code == 200
}

fn gone(server: &Server, name: &str) {
    server.until(&format!("{name} to go"), || (!is_there(server, name)).then_some(()));
}

/// What has no namespace cannot be owned by what has one.
#[test]
fn a_cluster_scoped_object_outlives_an_owner_in_a_namespace() {
    let server = Server::start();
    let uid = make(&server, "owner", &[]);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid, "blockOwnerDeletion": true});
    let role = json!({"metadata": {"name": "kept", "ownerReferences": [owner]}, "rules": []});
    let roles = "/clusters/root/apis/rbac.authorization.k8s.io/v1/clusterroles";
    assert_eq!(server.admin("POST", roles, &role).code, 201);
    make(&server, "dependent", &[("owner", &uid)]);
    server.kubectl_ok(&["delete", "cm", "owner", "--cascade=foreground", "--wait=false"]);
    gone(&server, "dependent");
    assert_eq!(server.admin("GET", &format!("{roles}/kept"), &Value::Null).code, 200);
}

#[test]
fn owners_and_what_they_own() {
    let server = Server::start();
    // In the background, through two generations; who has another owner stays, without the one.
    let (top, other) = (make(&server, "top", &[]), make(&server, "other", &[]));
    let middle = make(&server, "middle", &[("top", &top)]);
    make(&server, "leaf", &[("middle", &middle)]);
    make(&server, "shared", &[("top", &top), ("other", &other)]);
    server.kubectl_ok(&["delete", "configmap", "top"]);
    gone(&server, "middle");
    gone(&server, "leaf");
    server.until("shared to have one owner", || {
        let owners = server.kubectl_ok(&[
            "get",
            "cm",
            "shared",
            "-o",
            "jsonpath={.metadata.ownerReferences[*].name}",
        ]);
        (owners == "other").then_some(())
    });

    // Nobody is left to own it from the start.
    make(&server, "lost", &[("never", "00000000-0000-0000-0000-000000000000")]);
    gone(&server, "lost");

    // In the foreground: the owner waits.
    let first = make(&server, "first", &[]);
    make(&server, "second", &[("first", &first)]);
    server.kubectl_ok(&[
        "patch",
        "cm",
        "second",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":["example.dev/hold"]}}"#,
    ]);
    server.kubectl_ok(&["delete", "cm", "first", "--cascade=foreground", "--wait=false"]);
    server.until("second to be deleted", || {
        let at = server.kubectl_ok(&[
            "get",
            "cm",
            "second",
            "-o",
            "jsonpath={.metadata.deletionTimestamp}",
        ]);
        (!at.is_empty()).then_some(())
    });
    assert!(is_there(&server, "first"), "it waits for what it owns");
    server.kubectl_ok(&[
        "patch",
        "cm",
        "second",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":null}}"#,
    ]);
    gone(&server, "second");
    gone(&server, "first");

    // Left behind.
    let owner = make(&server, "owner", &[]);
    make(&server, "orphan", &[("owner", &owner)]);
    server.kubectl_ok(&["delete", "cm", "owner", "--cascade=orphan", "--wait=false"]);
    gone(&server, "owner");
    let owners =
        server.kubectl_ok(&["get", "cm", "orphan", "-o", "jsonpath={.metadata.ownerReferences}"]);
    assert_eq!(owners, "");
}

#[test]
fn a_cycle_of_owners_is_deleted_in_the_foreground() {
    let server = Server::start();
    let a = make(&server, "a", &[]);
    let b = make(&server, "b", &[("a", &a)]);
    let c = make(&server, "c", &[("b", &b)]);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": c, "blockOwnerDeletion": true});
    let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
    server.kubectl_ok(&["patch", "cm", "a", "--type=merge", "-p", &patch]);
    server.kubectl_ok(&["delete", "cm", "a", "--cascade=foreground", "--wait=false"]);
    for name in ["a", "b", "c"] {
        gone(&server, name);
    }
}
