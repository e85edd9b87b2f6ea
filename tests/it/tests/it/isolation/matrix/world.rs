//! A server that accepts every kind of credential, and contains the objects of [`layout`].

mod login;

use std::collections::BTreeMap;

use it::authority::Authority;
use it::issuer::Issuer;
use it::{Files, Server};
use serde_json::{Value, json};

pub use self::login::PROXY_NAME;
use super::super::{LOGICAL_CLUSTER, ROLE_BINDINGS, WORKSPACES};
use super::cell;
use super::identities::{CLUSTER_NAME, SCOPES, WARRANT};
use super::layout::{self, Idp, Role, Rule, Subject, Ws};

const RBAC: &str = "apis/rbac.authorization.k8s.io/v1";
const TENANCY: &str = "tenancy.kcp.io/v1alpha1";

pub struct World {
    pub server: Server,
    pub client_ca: Authority,
    pub proxy_ca: Authority,
    /// Indexed by [`Idp`].
    issuers: [Issuer; 3],
    /// The cluster name for each placeholder.
    clusters: BTreeMap<String, String>,
    _files: Files,
}

impl World {
    pub fn start() -> Self {
        let mut world = Self::start_server();
        world.create_workspace(Ws::Parent, "root", "universal");
        world.create_workspace(Ws::Provider, "root", "universal");
        world.create_types();
        for (ws, workspace_type) in [
            (Ws::Own, "alice"),
            (Ws::Child, "alice"),
            (Ws::Sibling, "bob"),
            (Ws::Initializing, "starting"),
            (Ws::Terminating, "ending"),
        ] {
            world.create_workspace(ws, Ws::Parent.path(), workspace_type);
        }
        world.export_lamps();
        world.plant_canaries();
        world.bind_roles();
        let required = json!({"authorization.kcp.io/required-groups": layout::REQUIRED_GROUP});
        let patch = json!({"metadata": {"annotations": required}});
        world.send("PATCH", Ws::Child, LOGICAL_CLUSTER, &patch);
        world.send("DELETE", Ws::Parent, &format!("{WORKSPACES}/old"), &Value::Null);
        world.wait_for(Ws::Terminating, LOGICAL_CLUSTER, |cluster| {
            cluster["status"]["phase"] == "Terminating"
        });
        world.await_claim_labels();
        world
    }

    /// Replaces placeholders such as `<Own>` with cluster names.
    pub fn expand(&self, text: &str) -> String {
        let mut parts = text.split('<');
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |expanded, part| {
            let (name, rest) = part.split_once('>').expect("a placeholder");
            expanded + &self.clusters[&format!("<{name}>")] + rest
        })
    }

    /// Makes every caller an administrator of `Own`. The model does not know about this.
    pub fn open_own_workspace(&self) {
        for group in ["system:authenticated", "system:unauthenticated"] {
            self.grant(Ws::Own, ROLE_BINDINGS, group, Subject::Group(group), layout::ADMIN);
        }
    }

    fn start_server() -> Self {
        let (client_ca, proxy_ca) = (Authority::new("clients"), Authority::new("proxies"));
        let issuers = [(); 3].map(|()| Issuer::start());
        let config = json!({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
            "jwt": [issuers[Idp::Operator as usize].config()],
        });
        let files = Files::default();
        let file = |flag, text: String| format!("--{flag}={}", files.write(flag, &text));
        let server = Server::start_with(&[
            &file("token-auth-file", login::token_file()),
            &file("authentication-config", config.to_string()),
            &file("client-ca-file", client_ca.pem()),
            &file("requestheader-client-ca-file", proxy_ca.pem()),
            &format!("--requestheader-allowed-names={PROXY_NAME}"),
            "--requestheader-username-headers=X-Remote-User",
            "--requestheader-uid-headers=X-Remote-Uid",
            "--requestheader-group-headers=X-Remote-Group",
            "--requestheader-extra-headers-prefix=X-Remote-Extra-",
            "--feature-gates=WorkspaceAuthentication=true",
            "--outbound-allowed-networks=127.0.0.1/32",
        ]);
        let fixed = [(Ws::Missing, "missing"), (Ws::System, "system:admin"), (Ws::Wildcard, "*")];
        let clusters = fixed.map(|(ws, name)| (ws.to_string(), name.into())).into();
        Self { server, client_ca, proxy_ca, issuers, clusters, _files: files }
    }

    /// Sends a request as `shard-admin`, and asserts that it succeeds.
    fn send(&self, method: &str, ws: Ws, path: &str, body: &Value) -> Value {
        let url = self.expand(&format!("/clusters/{ws}/{path}"));
        let body = serde_json::from_str(&self.expand(&body.to_string())).expect("JSON");
        let response = self.server.shard_admin(method, &url, &body);
        assert!(response.code < 300, "{method} {url}: {}", response.text());
        response.json()
    }

    fn wait_for(&self, ws: Ws, path: &str, is_done: impl Fn(&Value) -> bool) -> Value {
        let url = self.expand(&format!("/clusters/{ws}/{path}"));
        self.server.wait_until(&url, || {
            let response = self.server.shard_admin("GET", &url, &Value::Null);
            (response.code == 200).then(|| response.json()).filter(&is_done)
        })
    }

    fn create_workspace(&mut self, ws: Ws, type_path: &str, type_name: &str) {
        let (parent, name) = ws.path().rsplit_once(':').expect("a parent");
        let spec = json!({"type": {"path": type_path, "name": type_name}});
        let url = format!("/clusters/{parent}/{WORKSPACES}");
        let created = self.server.admin("POST", &url, &object(TENANCY, "Workspace", name, spec));
        assert_eq!(created.code, 201, "{}", created.text());
        let phase = if ws == Ws::Initializing { "Initializing" } else { "Ready" };
        let cluster = self.server.wait_until(name, || {
            let found = self.server.admin("GET", &format!("{url}/{name}"), &Value::Null).json();
            let cluster = found["spec"]["cluster"].as_str()?.to_owned();
            (found["status"]["phase"] == phase).then_some(cluster)
        });
        self.clusters.insert(ws.to_string(), cluster);
        self.wait_for(ws, "api/v1/namespaces/default", |_| true);
        self.send("POST", ws, "api/v1/namespaces", &json!({"metadata": {"name": "team"}}));
    }

    fn create_types(&self) {
        let create = |plural, kind, name, spec| {
            let path = format!("apis/{TENANCY}/{plural}");
            self.send("POST", Ws::Parent, &path, &object(TENANCY, kind, name, spec));
        };
        for (name, idp) in [("alice", Idp::Alice), ("bob", Idp::Bob)] {
            // These issuers try to set kcp's extras from the claims with the same names.
            let mut config = self.issuers[idp as usize].config();
            let mapping = |key| json!({"key": key, "valueExpression": format!("claims['{key}']")});
            config["claimMappings"]["extra"] = [SCOPES, CLUSTER_NAME, WARRANT].map(mapping).into();
            let kind = "WorkspaceAuthenticationConfiguration";
            create("workspaceauthenticationconfigurations", kind, name, json!({"jwt": [config]}));
        }
        let starting = json!({
            "initializer": true, "initializerPermissions": rules(layout::INITIALIZER_PERMISSIONS),
            "authenticationConfigurations": [{"name": "alice"}],
        });
        for (name, mut spec) in [
            ("alice", json!({"authenticationConfigurations": [{"name": "alice"}]})),
            ("bob", json!({"authenticationConfigurations": [{"name": "bob"}]})),
            ("starting", starting),
            ("ending", json!({"terminator": true})),
        ] {
            spec["extend"] = json!({"with": [{"path": "root", "name": "universal"}]});
            create("workspacetypes", "WorkspaceType", name, spec);
        }
    }

    fn export_lamps(&self) {
        const APIS: &str = "apis.kcp.io/v1alpha2";
        let schema = json!({
            "group": "example.dev", "scope": "Namespaced",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "versions": [{
                "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
            }],
        });
        let name = cell::SCHEMAS.name;
        let schema = object("apis.kcp.io/v1alpha1", "APIResourceSchema", name, schema);
        self.send("POST", Ws::Provider, &cell::SCHEMAS.collection(), &schema);

        let claim = |(verbs, resource): &Rule| json!({"resource": resource, "verbs": words(verbs)});
        let export = json!({
            "resources": [{"group": "example.dev", "name": "lamps", "schema": name, "storage": {"crd": {}}}],
            "permissionClaims": layout::CLAIMS.iter().map(claim).collect::<Value>(),
            "maximalPermissionPolicy": {"local": {}},
        });
        let export = object(APIS, "APIExport", "lamps", export);
        self.send("POST", Ws::Provider, &cell::EXPORTS.collection(), &export);
        let consumers = Subject::Group("apis.kcp.io:binding:system:authenticated");
        self.grant(Ws::Provider, ROLE_BINDINGS, "policy", consumers, layout::LAMP_POLICY);

        for (ws, accepted) in layout::CONSUMERS {
            let mut claim = claim(&accepted);
            claim["state"] = "Accepted".into();
            claim["selector"] = json!({"matchLabels": {"name": layout::PLANTED}});
            let export = json!({"path": Ws::Provider.path(), "name": "lamps"});
            let spec = json!({"reference": {"export": export}, "permissionClaims": [claim]});
            let binding = object(APIS, "APIBinding", "lamps", spec);
            self.send("POST", ws, &cell::BINDINGS.collection(), &binding);
            self.wait_for(ws, &cell::LAMPS.collection(), |_| true);
        }
    }

    fn plant_canaries(&self) {
        for (ws, resource) in layout::planted() {
            if ![cell::SCHEMAS, cell::LOGICAL_CLUSTERS].contains(&resource) {
                self.send("POST", ws, &resource.collection(), &resource.object());
            }
            let patch =
                json!({"metadata": {"annotations": {"note": layout::canary(ws, resource)}}});
            self.send("PATCH", ws, &resource.path(), &patch);
        }
    }

    fn await_claim_labels(&self) {
        for (ws, _) in layout::CONSUMERS {
            let path = format!("{}/lamps", cell::BINDINGS.collection());
            self.wait_for(ws, &path, |found| found["status"]["appliedPermissionClaims"].is_array());
        }
    }

    fn bind_roles(&self) {
        let team = format!("{RBAC}/namespaces/team/rolebindings");
        let tables =
            [("all", ROLE_BINDINGS, layout::GRANTS), ("team", &*team, layout::TEAM_GRANTS)];
        for (prefix, collection, grants) in tables {
            for (index, (places, subject, role)) in grants.iter().enumerate() {
                for ws in *places {
                    self.grant(*ws, collection, &format!("{prefix}-{index}"), *subject, role);
                }
            }
        }
    }

    /// Creates a ClusterRole, and a binding to it in `collection`.
    fn grant(&self, ws: Ws, collection: &str, name: &str, subject: Subject, role: Role) {
        let role = json!({"metadata": {"name": name}, "rules": rules(role)});
        self.send("POST", ws, &format!("{RBAC}/clusterroles"), &role);
        let subject = match subject {
            Subject::Group(name) => json!({"kind": "Group", "name": name}),
            Subject::User(name) => match name.strip_prefix("system:serviceaccount:default:") {
                Some(name) => {
                    json!({"kind": "ServiceAccount", "namespace": "default", "name": name})
                }
                None => json!({"kind": "User", "name": name}),
            },
        };
        let binding = json!({
            "metadata": {"name": name}, "subjects": [subject],
            "roleRef": {"kind": "ClusterRole", "name": name},
        });
        self.send("POST", ws, collection, &binding);
    }
}

pub fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn rules(role: Role) -> Value {
    let rule = |(verbs, resources): &Rule| match *resources {
        "/" => json!({"verbs": words(verbs), "nonResourceURLs": ["/"]}),
        _ => json!({"verbs": words(verbs), "apiGroups": ["*"], "resources": words(resources)}),
    };
    role.iter().map(rule).collect()
}

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}
