//! Tests garbage collection with background, foreground and orphan deletion.

use it::Server;
use serde_json::{Value, json};

/// Creates a ConfigMap with the given owners and returns its uid.
fn create(server: &Server, name: &str, owners: &[(&str, &str)]) -> String {
    let owner = |(name, uid): &(&str, &str)| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true});
    let owners: Vec<Value> = owners.iter().map(owner).collect();
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": owners}});
    let response =
        server.admin("POST", "/clusters/root/api/v1/namespaces/default/configmaps", &body);
    assert_eq!(response.code, 201, "{}", response.error_summary());
    response.json()["metadata"]["uid"].as_str().expect("a uid").to_owned()
}

fn exists(server: &Server, name: &str) -> bool {
    let path = format!("/clusters/root/api/v1/namespaces/default/configmaps/{name}");
    server.admin("GET", &path, &Value::Null).code == 200
}

fn wait_until_gone(server: &Server, name: &str) {
    server.wait_until(&format!("{name} is gone"), || (!exists(server, name)).then_some(()));
}

/// A namespaced object cannot own a cluster-scoped one.
#[test]
fn a_cluster_scoped_object_outlives_an_owner_in_a_namespace() {
    let server = Server::start();
    let uid = create(&server, "owner", &[]);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid, "blockOwnerDeletion": true});
    let role = json!({"metadata": {"name": "kept", "ownerReferences": [owner]}, "rules": []});
    let roles = "/clusters/root/apis/rbac.authorization.k8s.io/v1/clusterroles";
    assert_eq!(server.admin("POST", roles, &role).code, 201);
    create(&server, "dependent", &[("owner", &uid)]);
    server.kubectl_ok(&["delete", "cm", "owner", "--cascade=foreground", "--wait=false"]);
    wait_until_gone(&server, "dependent");
    assert_eq!(server.admin("GET", &format!("{roles}/kept"), &Value::Null).code, 200);
}

#[test]
fn deletion_follows_the_propagation_policy() {
    let server = Server::start();
    // Background deletion cascades through two levels. An object with a second owner only loses the
    // reference.
    let (top, other) = (create(&server, "top", &[]), create(&server, "other", &[]));
    let middle = create(&server, "middle", &[("top", &top)]);
    create(&server, "leaf", &[("middle", &middle)]);
    create(&server, "shared", &[("top", &top), ("other", &other)]);
    server.kubectl_ok(&["delete", "configmap", "top"]);
    wait_until_gone(&server, "middle");
    wait_until_gone(&server, "leaf");
    server.wait_until("shared to have one owner", || {
        let owners = server.kubectl_ok(&[
            "get",
            "cm",
            "shared",
            "-o",
            "jsonpath={.metadata.ownerReferences[*].name}",
        ]);
        (owners == "other").then_some(())
    });

    // An object whose owner never existed is collected.
    create(&server, "lost", &[("never", "00000000-0000-0000-0000-000000000000")]);
    wait_until_gone(&server, "lost");

    // In foreground deletion, the owner waits for its dependents.
    let first = create(&server, "first", &[]);
    create(&server, "second", &[("first", &first)]);
    server.kubectl_ok(&[
        "patch",
        "cm",
        "second",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":["example.dev/hold"]}}"#,
    ]);
    server.kubectl_ok(&["delete", "cm", "first", "--cascade=foreground", "--wait=false"]);
    server.wait_until("second to be deleted", || {
        let timestamp = server.kubectl_ok(&[
            "get",
            "cm",
            "second",
            "-o",
            "jsonpath={.metadata.deletionTimestamp}",
        ]);
        (!timestamp.is_empty()).then_some(())
    });
    assert!(exists(&server, "first"), "the owner should wait for its dependent");
    server.kubectl_ok(&[
        "patch",
        "cm",
        "second",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":null}}"#,
    ]);
    wait_until_gone(&server, "second");
    wait_until_gone(&server, "first");

    // Orphan deletion keeps the dependent and removes its owner reference.
    let owner = create(&server, "owner", &[]);
    create(&server, "orphan", &[("owner", &owner)]);
    server.kubectl_ok(&["delete", "cm", "owner", "--cascade=orphan", "--wait=false"]);
    wait_until_gone(&server, "owner");
    let owners =
        server.kubectl_ok(&["get", "cm", "orphan", "-o", "jsonpath={.metadata.ownerReferences}"]);
    assert_eq!(owners, "");
}

#[test]
fn a_cycle_of_owners_is_deleted_in_the_foreground() {
    let server = Server::start();
    let a = create(&server, "a", &[]);
    let b = create(&server, "b", &[("a", &a)]);
    let c = create(&server, "c", &[("b", &b)]);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": c, "blockOwnerDeletion": true});
    let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
    server.kubectl_ok(&["patch", "cm", "a", "--type=merge", "-p", &patch]);
    server.kubectl_ok(&["delete", "cm", "a", "--cascade=foreground", "--wait=false"]);
    for name in ["a", "b", "c"] {
        wait_until_gone(&server, name);
    }
}
