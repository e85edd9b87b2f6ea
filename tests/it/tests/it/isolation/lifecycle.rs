//! Tests that a tenant's initializer or terminator can only access the workspaces that are waiting
//! for it.

use super::*;

const LOGICAL_CLUSTERS: &str = "apis/core.kcp.io/v1alpha1/logicalclusters";
const NAMESPACES: &str = "api/v1/namespaces";

/// A server on which alice owns a WorkspaceType, and an administrator has created `root:w` from
/// that type.
struct LifecycleTest {
    fixture: Fixture,
    /// `initializing` or `terminating`.
    phase: &'static str,
    hook: String,
    cluster: String,
}

impl LifecycleTest {
    fn start(spec: &Value) -> Self {
        let fixture = Fixture::start();
        let workspace_type = json!({"apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType", "metadata": {"name": "team"}, "spec": spec});
        let created = fixture.send(
            "alice",
            "POST",
            "root:alice/apis/tenancy.kcp.io/v1alpha1/workspacetypes",
            JSON,
            &workspace_type,
        );
        assert_eq!(created.code, 201, "{}", created.text());
        let mut workspace = new_workspace("w", &json!({}));
        workspace["spec"]["type"] = json!({"path": "root:alice", "name": "team"});
        let created =
            fixture.send("kcp-admin", "POST", &format!("root/{WORKSPACES}"), JSON, &workspace);
        assert_eq!(created.code, 201, "{}", created.text());
        let hook = format!("{}:team", fixture.wait_until_ready("root", "alice"));
        let mut test = Self { fixture, phase: "initializing", hook, cluster: String::new() };
        test.cluster = test.waiting_cluster();
        test
    }

    fn url(&self, cluster: &str, path: &str) -> String {
        format!("/services/{}workspaces/{}/clusters/{cluster}/{path}", self.phase, self.hook)
    }

    fn get(&self, user: &str, cluster: &str, path: &str) -> Response {
        self.fixture.server.send("GET", &self.url(cluster, path), Some(user), &[], b"")
    }

    fn write(&self, method: &str, path: &str, body: &Value) -> Response {
        let headers = [("Content-Type", if method == "PATCH" { MERGE } else { JSON })];
        self.fixture.server.send(
            method,
            &self.url(&self.cluster, path),
            Some("alice"),
            &headers,
            body.to_string().as_bytes(),
        )
    }

    fn patch_status(&self, status: &Value) -> u16 {
        self.write("PATCH", &format!("{LOGICAL_CLUSTER}/status"), &json!({"status": status})).code
    }

    fn waiting_cluster(&self) -> String {
        self.fixture.server.wait_until("exactly one workspace waits", || {
            let list = self.get("alice", "*", LOGICAL_CLUSTERS).json();
            let [one] = &list["items"].as_array()?[..] else { return None };
            Some(one["metadata"]["annotations"]["kcp.io/cluster"].as_str()?.to_owned())
        })
    }
}

#[test]
fn permissions_apply_while_the_workspace_waits() {
    let rule = |resource| json!([{"apiGroups": [""], "resources": [resource], "verbs": ["*"]}]);
    let mut test = LifecycleTest::start(&json!({
        "initializer": true, "initializerPermissions": rule("namespaces"),
        "terminator": true, "terminatorPermissions": rule("secrets"),
    }));
    let cluster = &*test.cluster.clone();
    let codes = |test: &LifecycleTest| {
        [NAMESPACES, "api/v1/secrets"].map(|path| test.get("alice", cluster, path).code)
    };
    assert_eq!(codes(&test), [200, 403]);
    assert_eq!(test.get("bob", "*", LOGICAL_CLUSTERS).code, 403);
    assert_eq!(test.get("alice", "*", "api/v1/secrets").code, 404);
    for path in ["metrics", "metrics/", "debug/pprof/heap"] {
        assert_eq!(test.get("alice", cluster, path).code, 404);
        assert_eq!(
            test.fixture
                .send("alice", "GET", &format!("root:alice/{path}"), JSON, &Value::Null)
                .code,
            501
        );
    }
    for path in [NAMESPACES, LOGICAL_CLUSTER, "apis"] {
        let [for_existing, for_missing] =
            [&test.fixture.bob_cluster, "nobody"].map(|c| test.get("alice", c, path).text());
        assert_eq!(for_existing, for_missing);
    }

    let openapi = "openapi/v3/apis/core.kcp.io/v1alpha1";
    assert!(!test.get("alice", "nobody", openapi).text().contains("deletecollection"));
    assert!(
        test.fixture
            .stored(&format!("root:bob/{openapi}"))
            .to_string()
            .contains("deletecollection")
    );

    let condition = |name| json!({"conditions": [{"type": name, "status": "False", "lastTransitionTime": "2026-01-01T00:00:00Z"}]});
    for status in [
        json!({"phase": "Ready"}),
        json!({"terminators": []}),
        json!({"initializers": ["a:bb"]}),
        condition("WorkspaceX"),
    ] {
        assert_eq!(test.patch_status(&status), 422, "{status}");
    }
    assert_eq!(test.write("PATCH", LOGICAL_CLUSTER, &json!({})).code, 405);

    let mut watch = test.fixture.server.connect("http/1.1");
    let url = test.url(cluster, "api/v1/namespaces?watch=1&timeoutSeconds=20");
    watch.write(format!("GET {url} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer alice\r\nConnection: close\r\n\r\n").as_bytes());
    assert!(watch.read_exact(12).expect("a response").starts_with(b"HTTP/1.1 200"));
    assert_eq!(test.patch_status(&json!({"initializers": []})), 200);
    assert_eq!(codes(&test), [403, 403]);
    test.fixture.wait_until_ready("root", "w");
    let later = json!({"metadata": {"name": "too-late"}});
    assert_eq!(
        test.fixture.send("kcp-admin", "POST", &format!("root:w/{NAMESPACES}"), JSON, &later).code,
        201
    );
    assert!(!String::from_utf8_lossy(&watch.read_to_end()).contains("too-late"));

    let replay = format!(
        "{LOGICAL_CLUSTERS}?watch=1&resourceVersion=1&allowWatchBookmarks=1&timeoutSeconds=3"
    );
    let events = test.get("alice", "*", &replay).text();
    let types = events.lines().filter_map(|line| line.split('"').nth(3));
    assert_eq!(
        types.filter(|t| *t != "MODIFIED").collect::<Vec<_>>(),
        ["ADDED", "DELETED", "BOOKMARK"]
    );

    test.phase = "terminating";
    assert_eq!(codes(&test), [403, 403]);
    let workspace = format!("root/{WORKSPACES}/w");
    test.fixture.send("kcp-admin", "DELETE", &workspace, JSON, &Value::Null);
    assert_eq!(test.waiting_cluster(), cluster);
    assert_eq!(codes(&test), [403, 200]);
    assert_eq!(test.patch_status(&json!({"terminators": []})), 200);
    test.fixture.server.wait_until("the workspace is gone", || {
        test.fixture.stored(&workspace).is_null().then_some(())
    });
}

#[test]
fn the_creators_identity_does_not_reach_beyond_the_workspace() {
    let test = LifecycleTest::start(&json!({"initializer": true}));
    test.fixture.grant("root:bob", "kcp-admin", "cluster-admin");
    test.fixture.server.wait_until("the creator's role is bound", || {
        (test.get("alice", &test.cluster, NAMESPACES).code == 200).then_some(())
    });
    for (owner, want) in [("bob", 403), ("alice", 201)] {
        let object = |kind, spec| json!({"apiVersion": "apis.kcp.io/v1alpha2", "kind": kind, "metadata": {"name": owner}, "spec": spec});
        let exports = format!("root:{owner}/apis/apis.kcp.io/v1alpha2/apiexports");
        assert_eq!(
            test.fixture.send(owner, "POST", &exports, JSON, &object("APIExport", json!({}))).code,
            201
        );
        let spec =
            json!({"reference": {"export": {"path": format!("root:{owner}"), "name": owner}}});
        let bound = test.write(
            "POST",
            "apis/apis.kcp.io/v1alpha2/apibindings",
            &object("APIBinding", spec),
        );
        assert_eq!(bound.code, want, "{}", bound.text());
    }
}
