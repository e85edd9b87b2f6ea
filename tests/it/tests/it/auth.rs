//! Tests authentication and authorization with service accounts, OIDC issuers, proxies and webhooks.

mod certificates;
mod load;
mod oidc;
mod proxy;
mod rotation;
mod service_accounts;
mod webhooks;
mod workspace_issuers;

use it::{Files, Response, Server};
use serde_json::{Value, json};

const ACCOUNTS: &str = "api/v1/namespaces/default/serviceaccounts";
const SECRETS: &str = "api/v1/namespaces/default/secrets";
const CONFIG_MAPS: &str = "api/v1/namespaces/default/configmaps";
const WORKSPACES: &str = "apis/tenancy.kcp.io/v1alpha1/workspaces";
const RBAC: &str = "apis/rbac.authorization.k8s.io/v1";
const SELF_REVIEWS: &str = "apis/authentication.k8s.io/v1/selfsubjectreviews";
const TOKEN_REVIEWS: &str = "apis/authentication.k8s.io/v1/tokenreviews";

/// One workspace of a server. Requests without a token of their own are sent as `kcp-admin`.
#[derive(Clone)]
struct Workspace<'a> {
    server: &'a Server,
    cluster: String,
}

impl<'a> Workspace<'a> {
    fn root(server: &'a Server) -> Self {
        Self { server, cluster: "root".into() }
    }

    /// Creates a child workspace, and waits until it is ready.
    fn child(&self, name: &str, spec: Value) -> Self {
        self.create(WORKSPACES, object("tenancy.kcp.io/v1alpha1", "Workspace", name, spec));
        self.await_child(name)
    }

    fn await_child(&self, name: &str) -> Self {
        let cluster = self.server.wait_until("a ready workspace", || {
            let workspace = self.get(&format!("{WORKSPACES}/{name}"));
            let cluster = workspace["spec"]["cluster"].as_str().map(str::to_owned);
            cluster.filter(|_| workspace["status"]["phase"] == "Ready")
        });
        Self { server: self.server, cluster }
    }

    fn admin(&self, method: &str, path: &str, body: Value) -> Response {
        self.server.admin(method, &format!("/clusters/{}/{path}", self.cluster), &body)
    }

    #[track_caller]
    fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let response = self.admin(method, path, body);
        assert!(response.code < 300, "{method} {path}: {}", response.text());
        response.json()
    }

    #[track_caller]
    fn create(&self, path: &str, body: Value) -> Value {
        self.ok("POST", path, body)
    }

    fn get(&self, path: &str) -> Value {
        self.admin("GET", path, Value::Null).json()
    }

    fn delete(&self, path: &str) {
        self.ok("DELETE", path, Value::Null);
    }

    fn send(&self, token: &str, method: &str, path: &str, body: Value) -> Response {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let (url, json) =
            (format!("/clusters/{}/{path}", self.cluster), [("Content-Type", "application/json")]);
        self.server.request(method, &url, Some(token), &json, text.as_bytes()).expect("a response")
    }

    /// Returns the status code of a list of ConfigMaps.
    fn read_as(&self, token: &str) -> u16 {
        self.send(token, "GET", CONFIG_MAPS, Value::Null).code
    }

    fn await_read(&self, token: &str, want: u16) {
        self.server
            .wait_until(&format!("a {want}"), || (self.read_as(token) == want).then_some(()));
    }

    /// Returns the status of a TokenReview.
    fn review(&self, token: &str, audiences: &[&str]) -> Value {
        self.create(TOKEN_REVIEWS, json!({"spec": {"token": token, "audiences": audiences}}))["status"].take()
    }

    /// Binds a ClusterRole to a subject such as `User:alice`.
    fn grant(&self, subject: &str, role: &str) {
        let (kind, name) = subject.split_once(':').expect("a kind and a name");
        let binding = json!({
            "metadata": {"generateName": "grant-"},
            "subjects": [{"kind": kind, "name": name}],
            "roleRef": {"kind": "ClusterRole", "name": role},
        });
        self.create(&format!("{RBAC}/clusterrolebindings"), binding);
    }

    fn grant_rules(&self, subject: &str, rules: Value) {
        let role = json!({"metadata": {"generateName": "role-"}, "rules": rules});
        let role = self.create(&format!("{RBAC}/clusterroles"), role);
        self.grant(subject, role["metadata"]["name"].as_str().expect("a name"));
    }

    /// Creates a ServiceAccount that may read ConfigMaps, and returns a token.
    fn reader(&self, name: &str) -> String {
        self.create(ACCOUNTS, json!({"metadata": {"name": name}}));
        let rules = json!([{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list", "watch"]}]);
        self.grant_rules(&format!("User:system:serviceaccount:default:{name}"), rules);
        self.token(name, json!({}))
    }

    fn token(&self, account: &str, spec: Value) -> String {
        let issued = self.create(&format!("{ACCOUNTS}/{account}/token"), json!({"spec": spec}));
        issued["status"]["token"].as_str().expect("a token").to_owned()
    }

    /// Creates the WorkspaceType `name` with these issuers, and a workspace of that type.
    fn child_with_issuers(&self, name: &str, jwt: Value) -> Self {
        let tenancy = "tenancy.kcp.io/v1alpha1";
        let configuration =
            object(tenancy, "WorkspaceAuthenticationConfiguration", name, json!({"jwt": jwt}));
        self.create(
            &format!("apis/{tenancy}/workspaceauthenticationconfigurations"),
            configuration,
        );
        let spec = json!({
            "authenticationConfigurations": [{"name": name}],
            "extend": {"with": [{"name": "universal", "path": "root"}]},
        });
        self.create(
            &format!("apis/{tenancy}/workspacetypes"),
            object(tenancy, "WorkspaceType", name, spec),
        );
        self.child(name, json!({"type": {"name": name}}))
    }
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Writes an AuthenticationConfiguration, and returns the flag that names it.
fn write_config(files: &Files, mut config: Value) -> String {
    config["apiVersion"] = "apiserver.config.k8s.io/v1".into();
    config["kind"] = "AuthenticationConfiguration".into();
    format!("--authentication-config={}", files.write("authentication.yaml", &config.to_string()))
}

/// Returns what the server prints if it refuses to start with these flags.
fn startup_error(flags: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("create a directory");
    Server::start_in(&dir.path().join("root"), flags)
        .err()
        .expect("the server must not start")
        .to_string()
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from: {text}");
}
