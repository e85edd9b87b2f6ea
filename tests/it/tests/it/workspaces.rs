//! Tests the creation, isolation and deletion of workspaces.

use it::Server;
use serde_json::{Value, json};

#[test]
fn kubectl_creates_a_usable_workspace() {
    let server = Server::start();
    let created = server.kubectl_ok(&["create", "workspace", "acme", "--enter"]);
    assert!(
        created.contains("Workspace \"acme\" (type root:organization) is ready to use."),
        "{created}"
    );
    assert!(
        created.ends_with("Current workspace is 'root:acme' (type root:organization).\n"),
        "{created}"
    );
    assert_eq!(
        server.kubectl_ok(&["get", "ns", "-o", "name"]),
        "namespace/default\nnamespace/kube-system\n"
    );
    server.kubectl_ok(&["create", "configmap", "one", "--from-literal=a=1"]);
    server.kubectl_ok(&["ws", "create", "team", "--enter"]);
    let (output, code) = server.kubectl(&["get", "configmap", "one"]);
    assert_eq!(
        (output.as_str(), code),
        ("Error from server (NotFound): configmaps \"one\" not found\n", 1)
    );
    assert_eq!(server.kubectl_ok(&["ws", "."]), "Current workspace is 'root:acme:team'.\n");
}

#[test]
fn kubectl_explains_kcp_types() {
    let server = Server::start();
    let explained = server.kubectl_ok(&["explain", "apiexport.spec"]);
    assert!(explained.contains("The APIs that the provider offers"), "{explained}");
    assert!(!explained.contains("<no description>"), "{explained}");
}

#[test]
fn a_fresh_workspace_holds_ten_objects() {
    let server = Server::start();
    let cluster = server.create_workspace("acme");
    let count = |path: &str| {
        let list =
            server.shard_admin("GET", &format!("/clusters/{cluster}{path}"), &Value::Null).json();
        list["items"].as_array().map_or(0, Vec::len)
    };
    let collections = [
        "/api/v1/namespaces",
        "/api/v1/serviceaccounts",
        "/api/v1/configmaps",
        "/api/v1/secrets",
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        "/apis/core.kcp.io/v1alpha1/logicalclusters",
        "/apis/apis.kcp.io/v1alpha2/apibindings",
    ];
    server.wait_until("the namespaces are filled", || {
        (count(collections[2]) == 2 && count(collections[1]) == 2).then_some(())
    });
    assert_eq!(collections.map(count), [2, 2, 2, 0, 1, 1, 2]);
}

#[test]
fn role_binding_grants_access_to_one_workspace_only() {
    let dir = tempfile::tempdir().expect("create a directory");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, "user-1-token,user-1,u1,\"team-1\"\n").expect("write the tokens");
    let server = Server::start_with(&[&format!("--token-auth-file={}", tokens.display())]);
    let (one, two) = (server.create_workspace("one"), server.create_workspace("two"));
    let binding = json!({
        "metadata": {"name": "user-1"},
        "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "user-1"}],
        "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "cluster-admin"},
    });
    let path = format!("/clusters/{one}/apis/rbac.authorization.k8s.io/v1/clusterrolebindings");
    assert_eq!(server.admin("POST", &path, &binding).code, 201);
    let get = |cluster: &str| {
        let path = format!("/clusters/{cluster}/api/v1/namespaces");
        server.request("GET", &path, Some("user-1-token"), &[], b"").expect("a response")
    };
    assert_eq!(get(&one).code, 200);
    assert_eq!(get("root:one").code, 200);
    let rejected = get(&two);
    assert_eq!(rejected.code, 403);
    assert!(rejected.error_summary().contains("user-1"), "{}", rejected.error_summary());
    // Any user may list the workspaces in root, so a 404 reveals nothing.
    assert_eq!(
        get("root:none").error_summary(),
        "404 NotFound: workspaces.tenancy.kcp.io \"root:none\" not found"
    );
    // Without access to the parent, the response is the same whether or not the workspace exists.
    let child = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": "real"},
        "spec": {"type": {"name": "universal", "path": "root"}},
    });
    let path = format!("/clusters/{two}/apis/tenancy.kcp.io/v1alpha1/workspaces");
    assert_eq!(server.admin("POST", &path, &child).code, 201);
    server.wait_until("the child workspace is Ready", || {
        let child = server.admin("GET", &format!("{path}/real"), &Value::Null).json();
        (child["status"]["phase"] == "Ready").then_some(())
    });
    let (real, missing) = (get("root:two:real"), get("root:two:none"));
    assert_eq!((real.code, real.body), (403, missing.body));
}

#[test]
fn deleting_a_workspace_leaves_nothing() {
    let server = Server::start();
    server.kubectl_ok(&["create", "workspace", "acme", "--enter"]);
    server.kubectl_ok(&["ws", "create", "team"]);
    server.kubectl_ok(&["create", "configmap", "one", "--from-literal=a=1"]);
    server.kubectl_ok(&["ws", "root"]);
    server.kubectl_ok(&["delete", "workspace", "acme", "--timeout=30s"]);
    assert_eq!(server.kubectl_ok(&["ws", "tree"]), ".\n└── root\n\n");
    let remaining = server
        .shard_admin("GET", "/clusters/*/apis/core.kcp.io/v1alpha1/logicalclusters", &Value::Null)
        .json();
    let clusters: Vec<&str> = remaining["items"]
        .as_array()
        .expect("items")
        .iter()
        .filter_map(|o| o["metadata"]["annotations"]["kcp.io/cluster"].as_str())
        .collect();
    assert_eq!(clusters, ["root", "system:shard"]);
}

/// While finalizers block its deletion, a workspace reports them and rejects new objects.
/// Afterwards it leaves nothing behind.
#[test]
fn deletion_waits_for_finalizers_and_removes_all_content() {
    const HOLD: &str = "example.dev/hold";
    let server = Server::start();
    let cluster = server.create_workspace("acme");
    let send = |method: &str, url: &str, body: &Value| {
        server.admin(method, &format!("/clusters/{cluster}/{url}"), body)
    };
    let held = json!({"metadata": {"name": "held"}, "spec": {"finalizers": [HOLD]}});
    let map = json!({"metadata": {"name": "held", "finalizers": [HOLD]}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "things.example.dev"},
        "spec": {
            "group": "example.dev", "scope": "Namespaced", "names": {"plural": "things", "kind": "Thing"},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object"}}}],
        },
    });
    let child = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": "child"},
    });
    for (url, body) in [
        ("api/v1/namespaces", &held),
        ("api/v1/namespaces/default/configmaps", &map),
        ("apis/apiextensions.k8s.io/v1/customresourcedefinitions", &crd),
        ("apis/tenancy.kcp.io/v1alpha1/workspaces", &child),
    ] {
        let created = send("POST", url, body);
        assert_eq!(created.code, 201, "{url}: {}", created.error_summary());
    }
    server.wait_until("an object of the new kind", || {
        let thing = json!({
            "apiVersion": "example.dev/v1", "kind": "Thing", "metadata": {"generateName": "t-"},
        });
        (send("POST", "apis/example.dev/v1/namespaces/default/things", &thing).code == 201)
            .then_some(())
    });
    // An object that outlives its namespace.
    let mut gone = send("POST", "api/v1/namespaces", &json!({"metadata": {"name": "gone"}})).json();
    assert_eq!(send("POST", "api/v1/namespaces/gone/configmaps", &map).code, 201);
    gone["spec"]["finalizers"] = json!([]);
    gone["metadata"]["resourceVersion"] = Value::Null;
    let finalized = send("PUT", "api/v1/namespaces/gone/finalize", &gone);
    assert_eq!(finalized.code, 200, "{}", finalized.error_summary());
    assert_eq!(send("DELETE", "api/v1/namespaces/gone", &Value::Null).code, 200);
    let workspace = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/acme";
    assert_eq!(server.admin("DELETE", workspace, &Value::Null).code, 200);
    server.wait_until("the workspace reports the blocking finalizer", || {
        let text = server.admin("GET", workspace, &Value::Null).text();
        (text.contains(HOLD) && text.contains("configmaps")).then_some(())
    });
    let rejected = send("POST", "api/v1/namespaces", &json!({"metadata": {"name": "late"}}));
    assert_eq!(rejected.code, 403, "{}", rejected.error_summary());
    assert!(rejected.text().contains("is being deleted"), "{}", rejected.text());
    let free = json!({"metadata": {"finalizers": null}});
    let patch = [("Content-Type", "application/merge-patch+json")];
    let path = format!("/clusters/{cluster}/api/v1/namespaces/default/configmaps/held");
    let token = server.token("kcp-admin");
    let freed = server.request("PATCH", &path, Some(&token), &patch, free.to_string().as_bytes());
    assert_eq!(freed.expect("a response").code, 200);
    std::thread::sleep(std::time::Duration::from_secs(1));
    let blocked = server.admin("GET", workspace, &Value::Null);
    assert_eq!(blocked.code, 200, "the namespace should still block the deletion");
    let mut namespace = send("GET", "api/v1/namespaces/held", &Value::Null).json();
    namespace["spec"]["finalizers"] = json!([]);
    let finalized = send("PUT", "api/v1/namespaces/held/finalize", &namespace);
    assert_eq!(finalized.code, 200, "{}", finalized.error_summary());
    server.wait_until("the workspace is gone", || {
        (server.admin("GET", workspace, &Value::Null).code == 404).then_some(())
    });
    for url in [
        "api/v1/namespaces",
        "api/v1/configmaps",
        "api/v1/serviceaccounts",
        "apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        "apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        "apis/apis.kcp.io/v1alpha2/apibindings",
        "apis/core.kcp.io/v1alpha1/logicalclusters",
    ] {
        let all = server.shard_admin("GET", &format!("/clusters/*/{url}"), &Value::Null);
        assert_eq!(all.code, 200, "{url}: {}", all.error_summary());
        assert!(
            !all.text().contains(&cluster),
            "{url} still has objects from the deleted workspace"
        );
    }
}

#[test]
fn delete_collection_removes_all_workspaces() {
    const N_WORKSPACES: usize = 100;
    let server = Server::start();
    let url = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
    for n in 0..N_WORKSPACES {
        let body = json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
            "metadata": {"name": format!("w{n}")},
        });
        assert_eq!(server.admin("POST", url, &body).code, 201);
    }
    let deleted = server.admin("DELETE", url, &Value::Null);
    assert_eq!(deleted.code, 200, "{}", deleted.text());
    assert_eq!(deleted.json()["items"].as_array().map(Vec::len), Some(N_WORKSPACES));
    let clusters = "/clusters/*/apis/core.kcp.io/v1alpha1/logicalclusters";
    server.wait_until("only root and the system clusters remain", || {
        let remaining = server.shard_admin("GET", clusters, &Value::Null).json();
        let owned = |item: &Value| !item["spec"]["owner"].is_null();
        (!remaining["items"].as_array()?.iter().any(owned)).then_some(())
    });
}

/// Administrators use impersonation to check what another user may do.
#[test]
fn impersonation_uses_the_permissions_of_the_target_user() {
    let dir = tempfile::tempdir().expect("create a directory");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, "alice,alice,alice\n").expect("write the tokens");
    let server = Server::start_with(&[&format!("--token-auth-file={}", tokens.display())]);
    let cluster = server.create_workspace("beta");
    let binding = json!({
        "metadata": {"name": "alice"},
        "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "alice"}],
        "roleRef":
            {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "cluster-admin"},
    });
    let bindings = "apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let created = server.shard_admin("POST", &format!("/clusters/{cluster}/{bindings}"), &binding);
    assert_eq!(created.code, 201, "{}", created.text());
    let url = format!("/clusters/{cluster}/apis/tenancy.kcp.io/v1alpha1/workspaces");
    let list = |token: &str, headers: &[(&str, &str)]| {
        let response = server.request("GET", &url, Some(token), headers, b"").expect("a response");
        (response.code, response.json()["items"].clone())
    };
    let admin = server.token("kcp-admin");
    assert_eq!(list("alice", &[]), (200, json!([])));
    assert_eq!(list(&admin, &[("Impersonate-User", "alice")]), (200, json!([])));
    assert_eq!(list(&admin, &[("Impersonate-User", "bob")]).0, 403);
}
