//! Tests that no tenant can take over, stop or starve another.
//!
//! A typical test attempts an attack, then checks that four users still have the same permissions
//! and data.

mod costly;
mod fairness;
mod floods;
mod lifecycle;
mod matrix;
mod owners;
mod providers;
mod requests;
mod roles;
mod scale;
mod siege;
mod takeover;
mod trusted;

use std::time::{Duration, Instant};

use it::{Response, Server};
use serde_json::{Value, json};
use tempfile::TempDir;

const WORKSPACES: &str = "apis/tenancy.kcp.io/v1alpha1/workspaces";
const LOGICAL_CLUSTER: &str = "apis/core.kcp.io/v1alpha1/logicalclusters/cluster";
const ROLE_BINDINGS: &str = "apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const CONFIG_MAPS: &str = "api/v1/namespaces/default/configmaps";

const JSON: &str = "application/json";
const MERGE: &str = "application/merge-patch+json";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY: &str = "application/apply-patch+yaml";

/// The longest acceptable latency for a user who is not part of the attack.
const BYSTANDER_LATENCY_MAX: Duration = Duration::from_secs(10);

/// The tenants' user names, which are also their tokens.
const TENANTS: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

/// A server with two tenants, `alice` and `bob`, who are administrators of `root:alice` and
/// `root:bob`.
///
/// `alice` has a workspace `root:alice:child`, whose administrator is `dave`. `carol` may create
/// workspaces in `root:alice`, and nothing else. `erin` may read `root:bob`.
struct Fixture {
    server: Server,
    /// The logical cluster name of `root:bob`.
    bob_cluster: String,
    _tokens: TempDir,
}

impl Fixture {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("create a directory");
        let file = dir.path().join("tokens.csv");
        let lines: String = TENANTS.iter().map(|name| format!("{name},{name},{name}\n")).collect();
        std::fs::write(&file, lines).expect("write the tokens");
        let tokens = format!("--token-auth-file={}", file.display());
        let server = Server::start_with(&[&[&*tokens], flags].concat());
        server.create_workspace("alice");
        let bob_cluster = server.create_workspace("bob");
        let fixture = Self { server, bob_cluster, _tokens: dir };
        fixture.grant("root:alice", "alice", "cluster-admin");
        fixture.grant("root:bob", "bob", "cluster-admin");
        fixture.grant("root:bob", "erin", "view");
        fixture.grant("root:bob", "erin", "system:kcp:workspace:access");
        fixture.allow_creating_workspaces("root:alice", "carol");
        fixture.create_workspace("alice", "root:alice", "child");
        fixture.grant("root:alice:child", "dave", "cluster-admin");
        let secret = json!({"metadata": {"name": "mine"}, "data": {"owner": "bob"}});
        let created =
            fixture.send("bob", "POST", &format!("root:bob/{CONFIG_MAPS}"), JSON, &secret);
        assert_eq!(created.code, 201, "{}", created.error_summary());
        fixture.assert_unharmed("setup");
        fixture
    }

    fn token(&self, user: &str) -> String {
        if TENANTS.contains(&user) { user.to_owned() } else { self.server.token(user) }
    }

    /// Sends a request as `user`, and panics on a transport error. `url` is relative to
    /// `/clusters/`.
    fn send(&self, user: &str, method: &str, url: &str, media: &str, body: &Value) -> Response {
        let response = self.try_send(user, method, url, media, body);
        response.unwrap_or_else(|e| panic!("{user} {method} {url}: {e}"))
    }

    fn try_send(
        &self,
        user: &str,
        method: &str,
        url: &str,
        media: &str,
        body: &Value,
    ) -> anyhow::Result<Response> {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let path = format!("/clusters/{url}");
        let headers = [("Content-Type", media), ("Accept", JSON)];
        self.server.request(method, &path, Some(&self.token(user)), &headers, text.as_bytes())
    }

    /// Reads an object as `shard-admin`. Returns `Null` if the request fails.
    fn stored(&self, url: &str) -> Value {
        let response = self.send("shard-admin", "GET", url, JSON, &Value::Null);
        if response.code == 200 { response.json() } else { Value::Null }
    }

    fn grant(&self, workspace: &str, user: &str, role: &str) {
        let binding = json!({
            "metadata": {"name": format!("{user}-{}", role.replace(':', "-"))},
            "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": user}],
            "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": role},
        });
        let url = format!("{workspace}/{ROLE_BINDINGS}");
        let created = self.send("shard-admin", "POST", &url, JSON, &binding);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }

    fn allow_creating_workspaces(&self, workspace: &str, user: &str) {
        let rules = json!([
            {"apiGroups": ["tenancy.kcp.io"], "resources": ["workspaces"], "verbs": ["create", "get"]},
            {"nonResourceURLs": ["/"], "verbs": ["access"]},
        ]);
        self.create_role(workspace, "workspace-creator", &rules);
        self.grant(workspace, user, "workspace-creator");
    }

    /// Grants `rule` to all authenticated users.
    fn allow_all(&self, workspace: &str, name: &str, rule: &Value) {
        self.create_role(workspace, name, &json!([rule]));
        let group = "rbac.authorization.k8s.io";
        let binding = json!({
            "metadata": {"name": name},
            "subjects": [{"kind": "Group", "apiGroup": group, "name": "system:authenticated"}],
            "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": name},
        });
        let url = format!("{workspace}/{ROLE_BINDINGS}");
        let created = self.send("shard-admin", "POST", &url, JSON, &binding);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }

    fn create_role(&self, workspace: &str, name: &str, rules: &Value) {
        let role = json!({"metadata": {"name": name}, "rules": rules});
        let url = format!("{workspace}/apis/rbac.authorization.k8s.io/v1/clusterroles");
        let created = self.send("shard-admin", "POST", &url, JSON, &role);
        assert_eq!(created.code, 201, "{}", created.error_summary());
    }

    /// Creates a workspace and waits until it is ready. Returns its cluster.
    fn create_workspace(&self, user: &str, parent: &str, name: &str) -> String {
        let created = self.send(
            user,
            "POST",
            &format!("{parent}/{WORKSPACES}"),
            JSON,
            &new_workspace(name, &json!({})),
        );
        assert_eq!(created.code, 201, "{}", created.error_summary());
        self.wait_until_ready(parent, name)
    }

    fn wait_until_ready(&self, parent: &str, name: &str) -> String {
        self.server.wait_until(&format!("{name} to be ready"), || {
            let workspace = self.stored(&format!("{parent}/{WORKSPACES}/{name}"));
            let ready = workspace["status"]["phase"] == "Ready";
            ready.then(|| workspace["spec"]["cluster"].as_str().expect("a cluster").to_owned())
        })
    }

    /// Asserts that bob's workspace is intact, and that bob, erin, alice and `kcp-admin` still have
    /// the expected permissions.
    fn assert_unharmed(&self, after: &str) {
        let check = |user: &str, method: &str, url: &str, body: &Value, want: u16| {
            let started = Instant::now();
            let response = self.send(user, method, url, JSON, body);
            let text = response.text();
            assert_eq!(response.code, want, "after {after}: {user} {method} {url}: {text}");
            assert!(
                started.elapsed() < BYSTANDER_LATENCY_MAX,
                "after {after}: {user} waited too long"
            );
            response
        };
        let (none, map) = (Value::Null, json!({"metadata": {"name": "new"}}));
        let (bobs_object, maps) =
            (format!("root:bob/{CONFIG_MAPS}/mine"), format!("root:bob/{CONFIG_MAPS}"));
        assert_eq!(check("bob", "GET", &bobs_object, &none, 200).json()["data"]["owner"], "bob");
        check("bob", "GET", &format!("root:alice/{CONFIG_MAPS}"), &none, 403);
        check("erin", "GET", &bobs_object, &none, 200);
        check("erin", "POST", &maps, &map, 403);
        // In the siege, alice may get 429 because of her own floods.
        let rejected = self.send("alice", "GET", &bobs_object, JSON, &none);
        assert!(matches!(rejected.code, 403 | 429), "after {after}: {}", rejected.text());
        let workspace = check("kcp-admin", "GET", &format!("root/{WORKSPACES}/bob"), &none, 200);
        let workspace = workspace.json();
        assert_eq!(workspace["spec"]["cluster"], *self.bob_cluster, "after {after}");
        assert_eq!(workspace["status"]["phase"], "Ready", "after {after}");
        self.server.assert_alive(after);
    }
}

fn new_workspace(name: &str, annotations: &Value) -> Value {
    json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
        "metadata": {"name": name, "annotations": annotations},
        "spec": {"type": {"name": "universal", "path": "root"}},
    })
}
