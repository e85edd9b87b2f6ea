//! A tenant's initializer or terminator only reaches the workspaces that wait for it.

use super::*;

const LOGICAL_CLUSTERS: &str = "apis/core.kcp.io/v1alpha1/logicalclusters";
const NAMESPACES: &str = "api/v1/namespaces";

/// alice owns a type, and an administrator has created the workspace `root:w` from it.
struct Hooked {
    rig: Rig,
    /// `initializing` or `terminating`.
    phase: &'static str,
    hook: String,
    cluster: String,
}

impl Hooked {
    fn start(spec: &Value) -> Self {
        let rig = Rig::start();
        let kind = json!({"apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "WorkspaceType", "metadata": {"name": "team"}, "spec": spec});
        let made = rig.ask(
            "alice",
            "POST",
            "root:alice/apis/tenancy.kcp.io/v1alpha1/workspacetypes",
            JSON,
            &kind,
        );
        assert_eq!(made.code, 201, "{}", made.text());
        let mut workspace = new_workspace("w", &json!({}));
        workspace["spec"]["type"] = json!({"path": "root:alice", "name": "team"});
        let made = rig.ask("kcp-admin", "POST", &format!("root/{WORKSPACES}"), JSON, &workspace);
        assert_eq!(made.code, 201, "{}", made.text());
        let hook = format!("{}:team", rig.ready("root", "alice"));
        let mut hooked = Self { rig, phase: "initializing", hook, cluster: String::new() };
        hooked.cluster = hooked.waiting_cluster();
        hooked
    }

    fn url(&self, cluster: &str, path: &str) -> String {
        format!("/services/{}workspaces/{}/clusters/{cluster}/{path}", self.phase, self.hook)
    }

    fn get(&self, user: &str, cluster: &str, path: &str) -> Answer {
        self.rig.server.send("GET", &self.url(cluster, path), Some(user), &[], b"")
    }

    fn write(&self, method: &str, path: &str, body: &Value) -> Answer {
        let headers = [("Content-Type", if method == "PATCH" { MERGE } else { JSON })];
        self.rig.server.send(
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
        self.rig.server.until("exactly one workspace waits", || {
            let list = self.get("alice", "*", LOGICAL_CLUSTERS).json();
            let [one] = &list["items"].as_array()?[..] else { return None };
            Some(one["metadata"]["annotations"]["kcp.io/cluster"].as_str()?.to_owned())
        })
    }
}

#[test]
fn permissions_apply_while_the_workspace_waits() {
    let rule = |resource| json!([{"apiGroups": [""], "resources": [resource], "verbs": ["*"]}]);
    let mut hooked = Hooked::start(&json!({
        "initializer": true, "initializerPermissions": rule("namespaces"),
        "terminator": true, "terminatorPermissions": rule("secrets"),
    }));
    let cluster = &*hooked.cluster.clone();
    let codes = |hooked: &Hooked| {
        [NAMESPACES, "api/v1/secrets"].map(|path| hooked.get("alice", cluster, path).code)
    };
    assert_eq!(codes(&hooked), [200, 403]);
    assert_eq!(hooked.get("bob", "*", LOGICAL_CLUSTERS).code, 403);
    assert_eq!(hooked.get("alice", "*", "api/v1/secrets").code, 404);
    for path in ["metrics", "metrics/", "debug/pprof/heap"] {
        assert_eq!(hooked.get("alice", cluster, path).code, 404);
        assert_eq!(
            hooked.rig.ask("alice", "GET", &format!("root:alice/{path}"), JSON, &Value::Null).code,
            501
        );
    }
    for path in [NAMESPACES, LOGICAL_CLUSTER, "apis"] {
        let [of_bob, of_nobody] =
            [&hooked.rig.bob, "nobody"].map(|c| hooked.get("alice", c, path).text());
        assert_eq!(of_bob, of_nobody);
    }

    let openapi = "openapi/v3/apis/core.kcp.io/v1alpha1";
    assert!(!hooked.get("alice", "nobody", openapi).text().contains("deletecollection"));
    assert!(
        hooked.rig.stored(&format!("root:bob/{openapi}")).to_string().contains("deletecollection")
    );

    let condition = |name| json!({"conditions": [{"type": name, "status": "False", "lastTransitionTime": "2026-01-01T00:00:00Z"}]});
    for status in [
        json!({"phase": "Ready"}),
        json!({"terminators": []}),
        json!({"initializers": ["a:bb"]}),
        condition("WorkspaceX"),
    ] {
        assert_eq!(hooked.patch_status(&status), 422, "{status}");
    }
    assert_eq!(hooked.write("PATCH", LOGICAL_CLUSTER, &json!({})).code, 405);

    let mut watch = hooked.rig.server.connect("http/1.1");
    let url = hooked.url(cluster, "api/v1/namespaces?watch=1&timeoutSeconds=20");
    watch.write(format!("GET {url} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer alice\r\nConnection: close\r\n\r\n").as_bytes());
    assert!(watch.take(12).expect("a response").starts_with(b"HTTP/1.1 200"));
    assert_eq!(hooked.patch_status(&json!({"initializers": []})), 200);
    assert_eq!(codes(&hooked), [403, 403]);
    hooked.rig.ready("root", "w");
    let later = json!({"metadata": {"name": "too-late"}});
    assert_eq!(
        hooked.rig.ask("kcp-admin", "POST", &format!("root:w/{NAMESPACES}"), JSON, &later).code,
        201
    );
    assert!(!String::from_utf8_lossy(&watch.rest()).contains("too-late"));

    let replay = format!(
        "{LOGICAL_CLUSTERS}?watch=1&resourceVersion=1&allowWatchBookmarks=1&timeoutSeconds=3"
    );
    let events = hooked.get("alice", "*", &replay).text();
    let types = events.lines().filter_map(|line| line.split('"').nth(3));
    assert_eq!(
        types.filter(|t| *t != "MODIFIED").collect::<Vec<_>>(),
        ["ADDED", "DELETED", "BOOKMARK"]
    );

    hooked.phase = "terminating";
    assert_eq!(codes(&hooked), [403, 403]);
    let workspace = format!("root/{WORKSPACES}/w");
    hooked.rig.ask("kcp-admin", "DELETE", &workspace, JSON, &Value::Null);
    assert_eq!(hooked.waiting_cluster(), cluster);
    assert_eq!(codes(&hooked), [403, 200]);
    assert_eq!(hooked.patch_status(&json!({"terminators": []})), 200);
    hooked
        .rig
        .server
        .until("the workspace is gone", || hooked.rig.stored(&workspace).is_null().then_some(()));
}

#[test]
fn the_creators_identity_does_not_reach_beyond_the_workspace() {
    let hooked = Hooked::start(&json!({"initializer": true}));
    hooked.rig.grant("root:bob", "kcp-admin", "cluster-admin");
    hooked.rig.server.until("the creator's role is bound", || {
        (hooked.get("alice", &hooked.cluster, NAMESPACES).code == 200).then_some(())
    });
    for (owner, want) in [("bob", 403), ("alice", 201)] {
        let object = |kind, spec| json!({"apiVersion": "apis.kcp.io/v1alpha2", "kind": kind, "metadata": {"name": owner}, "spec": spec});
        let exports = format!("root:{owner}/apis/apis.kcp.io/v1alpha2/apiexports");
        assert_eq!(
            hooked.rig.ask(owner, "POST", &exports, JSON, &object("APIExport", json!({}))).code,
            201
        );
        let spec =
            json!({"reference": {"export": {"path": format!("root:{owner}"), "name": owner}}});
        let bound = hooked.write(
            "POST",
            "apis/apis.kcp.io/v1alpha2/apibindings",
            &object("APIBinding", spec),
        );
        assert_eq!(bound.code, want, "{}", bound.text());
    }
}
