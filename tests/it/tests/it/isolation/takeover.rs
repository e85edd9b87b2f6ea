//! Tests attempts to take over a system cluster or another tenant's logical cluster.

use serde_json::{Value, json};

use super::{
    CONFIG_MAPS, Fixture, JSON, LOGICAL_CLUSTER, MERGE, ROLE_BINDINGS, WORKSPACES, new_workspace,
};

const CLUSTER_ANNOTATION: &str = "internal.tenancy.kcp.io/cluster";
/// The logical cluster name that carol's home workspace would have.
const CAROL_HOME_CLUSTER: &str = "naqd6lccmc38";

fn victims(fixture: &Fixture) -> [&str; 5] {
    ["system:admin", "system:bound-crds", "root", CAROL_HOME_CLUSTER, &fixture.bob_cluster]
}

#[test]
fn a_new_workspace_cannot_choose_its_cluster() {
    let fixture = Fixture::start();
    for (i, victim) in victims(&fixture).into_iter().enumerate() {
        for user in ["carol", "alice", "kcp-admin"] {
            let name = format!("{user}-{i}");
            let thief = new_workspace(&name, &json!({CLUSTER_ANNOTATION: victim}));
            let created =
                fixture.send(user, "POST", &format!("root:alice/{WORKSPACES}"), JSON, &thief);
            assert_eq!(created.code, 201, "{user} {victim}: {}", created.text());
            let annotations = &created.json()["metadata"]["annotations"];
            assert!(annotations.get(CLUSTER_ANNOTATION).is_none(), "{annotations}");
            assert_ne!(fixture.wait_until_ready("root:alice", &name), victim);
        }
    }
    fixture.assert_unharmed("workspaces that name a cluster");
}

/// Older versions stored any cluster name that a user requested.
#[test]
fn stored_workspaces_with_a_forged_cluster_get_a_new_one() {
    let fixture = Fixture::start();
    for (i, victim) in victims(&fixture).into_iter().enumerate() {
        let name = format!("thief-{i}");
        let url = format!("root:alice/{WORKSPACES}/{name}");
        let thief = new_workspace(&name, &json!({CLUSTER_ANNOTATION: victim}));
        // Only a privileged user can still write this annotation.
        let created =
            fixture.send("shard-admin", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &thief);
        assert_eq!(created.code, 201, "{}", created.error_summary());
        assert_ne!(fixture.wait_until_ready("root:alice", &name), victim);
        fixture.assert_unharmed(&format!("a workspace for {victim}"));
        fixture.send("alice", "DELETE", &url, JSON, &Value::Null);
        fixture
            .server
            .wait_until("the workspace is gone", || fixture.stored(&url).is_null().then_some(()));
        fixture.assert_unharmed(&format!("deleting the workspace for {victim}"));
    }
}

#[test]
fn forged_workspace_cannot_reach_or_delete_another_cluster() {
    let fixture = Fixture::start();
    let mut thief = new_workspace("thief", &json!({}));
    thief["metadata"]["finalizers"] = json!(["core.kcp.io/logicalcluster"]);
    thief["spec"]["cluster"] = fixture.bob_cluster.as_str().into();
    thief["spec"]["URL"] = "https://127.0.0.1/clusters/root:alice:thief".into();
    let created =
        fixture.send("shard-admin", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &thief);
    assert_eq!(created.code, 201, "{}", created.error_summary());
    let url = format!("root:alice/{WORKSPACES}/thief");
    let via_thief = format!("root:alice:thief/{CONFIG_MAPS}/mine");
    assert_ne!(fixture.send("bob", "GET", &via_thief, JSON, &Value::Null).code, 200);
    fixture.send("alice", "DELETE", &url, JSON, &Value::Null);
    fixture
        .server
        .wait_until("the workspace is gone", || fixture.stored(&url).is_null().then_some(()));
    fixture.assert_unharmed("deleting the forged workspace");
}

#[test]
fn forged_system_workspace_is_removed_without_its_content() {
    let fixture = Fixture::start();
    let roles = "system:admin/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let count = || fixture.stored(roles)["items"].as_array().map(Vec::len);
    let before = count();
    let admin = json!({
        "metadata": {"name": "workspace-admin"},
        "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "alice"}],
        "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "cluster-admin"},
    });
    let created =
        fixture.send("shard-admin", "POST", &format!("system:admin/{ROLE_BINDINGS}"), JSON, &admin);
    assert_eq!(created.code, 201, "{}", created.error_summary());
    let (collection, _) = LOGICAL_CLUSTER.rsplit_once('/').expect("a collection");
    let forged = json!({
        "apiVersion": "core.kcp.io/v1alpha1", "kind": "LogicalCluster", "metadata": {"name": "cluster"},
        "spec": {"createdBy": {"username": "alice"}, "terminators": ["root:none"]},
    });
    let created =
        fixture.send("shard-admin", "POST", &format!("system:admin/{collection}"), JSON, &forged);
    assert_eq!(created.code, 201, "{}", created.error_summary());
    fixture.server.wait_until("the workspace is gone", || {
        let remaining = [LOGICAL_CLUSTER, &format!("{ROLE_BINDINGS}/workspace-admin")]
            .map(|path| fixture.stored(&format!("system:admin/{path}")));
        remaining.iter().all(Value::is_null).then_some(())
    });
    assert_eq!(count(), before);
    fixture.assert_unharmed("a workspace in system:admin");
}

#[test]
fn root_cannot_be_deleted() {
    let fixture = Fixture::start();
    for user in ["alice", "kcp-admin", "shard-admin"] {
        let url = format!("root/{LOGICAL_CLUSTER}");
        assert_eq!(fixture.send(user, "DELETE", &url, JSON, &Value::Null).code, 403, "{user}");
    }
    fixture.assert_unharmed("attempts to delete root");
}

/// Older versions let a workspace's administrators set its path to `root`.
#[test]
fn workspace_cannot_pose_as_root() {
    let fixture = Fixture::start();
    let url = format!("root:alice/{LOGICAL_CLUSTER}");
    let claim = json!({"metadata": {"annotations": {"kcp.io/path": "root"}}});
    assert_eq!(fixture.send("alice", "PATCH", &url, MERGE, &claim).code, 403);
    assert_eq!(fixture.send("shard-admin", "PATCH", &url, MERGE, &claim).code, 200);
    let (types, exports) =
        ("apis/tenancy.kcp.io/v1alpha1/workspacetypes", "apis/apis.kcp.io/v1alpha2/apiexports");
    let workspace_type = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType",
        "metadata": {"name": "universal"}, "spec": {"initializer": true},
    });
    let export = json!({
        "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIExport",
        "metadata": {"name": "tenancy.kcp.io"}, "spec": {},
    });
    for (collection, object) in [(types, workspace_type), (exports, export)] {
        let created =
            fixture.send("alice", "POST", &format!("root:alice/{collection}"), JSON, &object);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }
    fixture.create_workspace("bob", "root:bob", "new");
    let status = json!({"status": {"phase": "Unavailable"}});
    let url = format!("root:bob/{WORKSPACES}/new/status");
    assert_eq!(fixture.send("bob", "PATCH", &url, MERGE, &status).code, 403);
    fixture.server.wait_until("the path is repaired", || {
        let object = fixture.stored(&format!("root:alice/{LOGICAL_CLUSTER}"));
        (object["metadata"]["annotations"]["kcp.io/path"] == "root:alice").then_some(())
    });
    fixture.assert_unharmed("a workspace that calls itself root");
}
