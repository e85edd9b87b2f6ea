//! No tenant can take over, stop or starve another.
//!
//! Each test lets somebody try, then asks four bystanders whether anything has changed for them.

mod costly;
mod fairness;
mod floods;
mod lifecycle;
mod owners;
mod providers;
mod requests;
mod roles;
mod scale;
mod siege;
mod takeover;
mod trusted;

use std::time::{Duration, Instant};

use it::{Answer, Server};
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

/// How long a bystander may have to wait for an answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Tenants, by name. Each token is the name itself.
const TENANTS: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

/// A server with two tenants, `alice` and `bob`, who are administrators of `root:alice` and
/// `root:bob`.
///
/// `alice` has a workspace `root:alice:child`, whose administrator is `dave`. `carol` may create
/// workspaces in `root:alice`, and nothing else. `erin` may read `root:bob`.
struct Rig {
    server: Server,
    /// The cluster of `root:bob`.
    bob: String,
    _tokens: TempDir,
}

impl Rig {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("make a folder");
        let file = dir.path().join("tokens.csv");
        let lines: String = TENANTS.iter().map(|name| format!("{name},{name},{name}\n")).collect();
        std::fs::write(&file, lines).expect("write the tokens");
        let tokens = format!("--token-auth-file={}", file.display());
        let server = Server::start_with(&[&[&*tokens], flags].concat());
        server.workspace("alice");
        let bob = server.workspace("bob");
        let rig = Self { server, bob, _tokens: dir };
        rig.grant("root:alice", "alice", "cluster-admin");
        rig.grant("root:bob", "bob", "cluster-admin");
        rig.grant("root:bob", "erin", "view");
        rig.grant("root:bob", "erin", "system:kcp:workspace:access");
        rig.allow_workspaces("root:alice", "carol");
        rig.workspace("alice", "root:alice", "child");
        rig.grant("root:alice:child", "dave", "cluster-admin");
        let secret = json!({"metadata": {"name": "mine"}, "data": {"owner": "bob"}});
        let made = rig.ask("bob", "POST", &format!("root:bob/{CONFIG_MAPS}"), JSON, &secret);
        assert_eq!(made.code, 201, "{}", made.refusal());
        rig.assert_unharmed("the start");
        rig
    }

    fn token(&self, user: &str) -> String {
        if TENANTS.contains(&user) { user.to_owned() } else { self.server.token(user) }
    }

    /// A request that is answered; `place` is a workspace and what to ask of it.
    fn ask(&self, user: &str, method: &str, place: &str, media: &str, body: &Value) -> Answer {
        let answer = self.try_ask(user, method, place, media, body);
        answer.unwrap_or_else(|e| panic!("{user} {method} {place}: {e}"))
    }

    fn try_ask(
        &self,
        user: &str,
        method: &str,
        place: &str,
        media: &str,
        body: &Value,
    ) -> anyhow::Result<Answer> {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let path = format!("/clusters/{place}");
        let headers = [("Content-Type", media), ("Accept", JSON)];
        self.server.request(method, &path, Some(&self.token(user)), &headers, text.as_bytes())
    }

    /// An object as the server itself sees it.
    fn stored(&self, place: &str) -> Value {
        let answer = self.ask("shard-admin", "GET", place, JSON, &Value::Null);
        if answer.code == 200 { answer.json() } else { Value::Null }
    }

    fn grant(&self, workspace: &str, user: &str, role: &str) {
        let binding = json!({
            "metadata": {"name": format!("{user}-{}", role.replace(':', "-"))},
            "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": user}],
            "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": role},
        });
        let place = format!("{workspace}/{ROLE_BINDINGS}");
        let made = self.ask("shard-admin", "POST", &place, JSON, &binding);
        assert_eq!(made.code, 201, "{}", made.refusal());
    }

    fn allow_workspaces(&self, workspace: &str, user: &str) {
        let rules = json!([
            {"apiGroups": ["tenancy.kcp.io"], "resources": ["workspaces"], "verbs": ["create", "get"]},
            {"nonResourceURLs": ["/"], "verbs": ["access"]},
        ]);
        self.role(workspace, "workspace-creator", &rules);
        self.grant(workspace, user, "workspace-creator");
    }

    /// Gives every authenticated user a right.
    fn allow_all(&self, workspace: &str, name: &str, rule: &Value) {
        self.role(workspace, name, &json!([rule]));
        let group = "rbac.authorization.k8s.io";
        let binding = json!({
            "metadata": {"name": name},
            "subjects": [{"kind": "Group", "apiGroup": group, "name": "system:authenticated"}],
            "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": name},
        });
        let place = format!("{workspace}/{ROLE_BINDINGS}");
        let made = self.ask("shard-admin", "POST", &place, JSON, &binding);
        assert_eq!(made.code, 201, "{}", made.refusal());
    }

    fn role(&self, workspace: &str, name: &str, rules: &Value) {
        let role = json!({"metadata": {"name": name}, "rules": rules});
        let place = format!("{workspace}/apis/rbac.authorization.k8s.io/v1/clusterroles");
        let made = self.ask("shard-admin", "POST", &place, JSON, &role);
        assert_eq!(made.code, 201, "{}", made.refusal());
    }

    /// Creates a workspace and waits until it is ready. Returns its cluster.
    fn workspace(&self, user: &str, parent: &str, name: &str) -> String {
        let made = self.ask(
            user,
            "POST",
            &format!("{parent}/{WORKSPACES}"),
            JSON,
            &new_workspace(name, &json!({})),
        );
        assert_eq!(made.code, 201, "{}", made.refusal());
        self.ready(parent, name)
    }

    fn ready(&self, parent: &str, name: &str) -> String {
        self.server.until(&format!("{name} to be ready"), || {
            let workspace = self.stored(&format!("{parent}/{WORKSPACES}/{name}"));
            let ready = workspace["status"]["phase"] == "Ready";
            ready.then(|| workspace["spec"]["cluster"].as_str().expect("a cluster").to_owned())
        })
    }

    /// Asks four bystanders whether they still have their permissions and data.
    fn assert_unharmed(&self, after: &str) {
        let check = |user: &str, method: &str, place: &str, body: &Value, want: u16| {
            let began = Instant::now();
            let answer = self.ask(user, method, place, JSON, body);
            let text = answer.text();
            assert_eq!(answer.code, want, "after {after}: {user} {method} {place}: {text}");
            assert!(began.elapsed() < PATIENCE, "after {after}: {user} waited too long");
            answer
        };
        let (none, map) = (Value::Null, json!({"metadata": {"name": "new"}}));
        let (mine, maps) =
            (format!("root:bob/{CONFIG_MAPS}/mine"), format!("root:bob/{CONFIG_MAPS}"));
        assert_eq!(check("bob", "GET", &mine, &none, 200).json()["data"]["owner"], "bob");
        check("bob", "GET", &format!("root:alice/{CONFIG_MAPS}"), &none, 403);
        check("erin", "GET", &mine, &none, 200);
        check("erin", "POST", &maps, &map, 403);
        // In the siege, alice may get 429 because of her own floods.
        let refused = self.ask("alice", "GET", &mine, JSON, &none);
        assert!(matches!(refused.code, 403 | 429), "after {after}: {}", refused.text());
        let workspace = check("kcp-admin", "GET", &format!("root/{WORKSPACES}/bob"), &none, 200);
        let workspace = workspace.json();
        assert_eq!(workspace["spec"]["cluster"], *self.bob, "after {after}");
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
