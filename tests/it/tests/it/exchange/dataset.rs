//! The test data that the servers take turns writing and verifying.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use it::{Response, Server, TIMEOUT};
use serde_json::{Value, json};

const WORKSPACES: &str = "/apis/tenancy.kcp.io/v1alpha1/workspaces";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const EXPORTS: &str = "/apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "/apis/apis.kcp.io/v1alpha2/apibindings";
const LAMPS: &str = "/apis/home.example.dev/v1/namespaces/default/lamps";
const KETTLES: &str = "/apis/home.example.dev/v1/namespaces/default/kettles";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Everything that has been written so far.
#[derive(Default)]
pub struct Dataset {
    /// Maps workspace paths to logical cluster names.
    workspaces: BTreeMap<String, String>,
    /// Workspaces that the next writer deletes.
    doomed: Vec<String>,
    /// The name of the previous writer. The next writer also binds its export.
    previous_writer: Option<String>,
    /// The state of each object right after it was written, by URL.
    objects: BTreeMap<String, Value>,
}

impl Dataset {
    /// Creates and fills new workspaces for the writer `name`, and modifies those of earlier
    /// writers.
    pub fn write(&mut self, server: &Server, name: &str) {
        self.update_existing(server, name);
        for doomed in std::mem::take(&mut self.doomed) {
            self.delete_workspace(server, &doomed);
        }
        let workspace_path = format!("root:{name}");
        for (parent, workspace) in [("root", name), (workspace_path.as_str(), "team")] {
            self.create_workspace(server, parent, workspace);
        }
        let doomed = format!("{name}-doomed");
        self.create_workspace(server, "root", &doomed);
        self.doomed.push(format!("root:{doomed}"));
        let team = format!("{workspace_path}:team");
        for workspace_path in [&workspace_path, &team] {
            self.fill(server, workspace_path, name);
        }
        self.export(server, &workspace_path, name);
        let previous_writer = self.previous_writer.replace(name.to_owned());
        for exporter in previous_writer.iter().map(String::as_str).chain([name]) {
            self.bind(server, &team, exporter);
        }
    }

    /// Exports a `bulbs` resource in an API group that is unique to this writer.
    fn export(&mut self, server: &Server, workspace_path: &str, name: &str) {
        let (group, schema) = (group(name), format!("v1.bulbs.{}", group(name)));
        let spec = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
        let version = json!({
            "name": "v1", "served": true, "storage": true,
            "schema": {"type": "object", "properties": {"spec": spec}},
        });
        let names = json!({
            "plural": "bulbs", "singular": "bulb", "kind": "Bulb", "listKind": "BulbList",
        });
        let body = json!({"metadata": {"name": schema}, "spec": {
            "group": group, "scope": "Namespaced", "names": names, "versions": [version],
        }});
        self.create(server, workspace_path, "/apis/apis.kcp.io/v1alpha1/apiresourceschemas", body);
        let resource =
            json!({"group": group, "name": "bulbs", "schema": schema, "storage": {"crd": {}}});
        let body = json!({"metadata": {"name": "bulbs"}, "spec": {"resources": [resource]}});
        let url = format!("/clusters/{workspace_path}{EXPORTS}");
        let created = server.admin("POST", &url, &with_kind(EXPORTS, body));
        assert_eq!(created.code, 201, "{url}: {}", created.text());
    }

    fn bind(&mut self, server: &Server, workspace_path: &str, exporter: &str) {
        let export = json!({"path": format!("root:{exporter}"), "name": "bulbs"});
        let body = json!({
            "metadata": {"name": format!("bulbs-{exporter}")},
            "spec": {"reference": {"export": export}},
        });
        let url = format!("/clusters/{workspace_path}{BINDINGS}");
        let bind = || server.admin("POST", &url, &with_kind(BINDINGS, body.clone()));
        // Go kcp looks the export up in a cache, which may not have it yet.
        let deadline = Instant::now() + TIMEOUT;
        let mut created = bind();
        while created.code == 403 && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(100));
            created = bind();
        }
        assert_eq!(created.code, 201, "{url}: {}", created.text());
        let path = format!("/apis/{}/v1/namespaces/default/bulbs", group(exporter));
        self.create(
            server,
            workspace_path,
            &path,
            json!({"metadata": {"name": "b"}, "spec": {"size": 1}}),
        );
    }

    fn fill(&mut self, server: &Server, workspace_path: &str, name: &str) {
        self.create(server, workspace_path, CRDS, crd("lamps", "Lamp", None));
        let subject =
            json!({"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "alice"});
        let view =
            json!({"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "view"});
        for (path, body) in [
            (CONFIG_MAPS, json!({"metadata": {"name": name}, "data": {"by": name}})),
            (
                "/api/v1/namespaces/default/secrets",
                json!({"metadata": {"name": name}, "stringData": {"by": name}}),
            ),
            ("/api/v1/namespaces", json!({"metadata": {"name": name}})),
            (
                "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
                json!({"metadata": {"name": name}, "subjects": [subject], "roleRef": view}),
            ),
        ] {
            self.create(server, workspace_path, path, body);
        }
        self.create(server, workspace_path, LAMPS, lamp(name));
    }

    /// Updates one object and creates another in every workspace.
    fn update_existing(&mut self, server: &Server, name: &str) {
        let maps: Vec<String> =
            self.objects.keys().filter(|url| url.contains(CONFIG_MAPS)).cloned().collect();
        for url in maps {
            let changed = server.admin("PATCH", &url, &json!({"data": {"changed-by": name}}));
            assert_eq!(changed.code, 200, "{url}: {}", changed.text());
            self.objects.insert(url, changed.json());
        }
        let filled =
            self.workspaces.keys().filter(|workspace_path| !self.doomed.contains(workspace_path));
        for workspace_path in &filled.cloned().collect::<Vec<String>>() {
            self.create(server, workspace_path, LAMPS, lamp(&format!("from-{name}")));
        }
    }

    fn create(&mut self, server: &Server, workspace_path: &str, path: &str, body: Value) {
        let body = with_kind(path, body);
        let collection = format!("/clusters/{workspace_path}{path}");
        // It takes a moment until a new definition is served, especially in Go kcp.
        let created = server.wait_until(&collection, || {
            let response = server.admin("POST", &collection, &body);
            (response.code != 404).then_some(response)
        });
        assert_eq!(created.code, 201, "{collection}: {}", created.text());
        let name = body["metadata"]["name"].as_str().expect("a name");
        let url = format!("{collection}/{name}");
        let read = match path {
            CRDS => server.wait_until("the definition is established", || {
                let response = server.admin("GET", &url, &Value::Null);
                let crd = response.json();
                let conditions = crd["status"]["conditions"].as_array()?;
                let is_established =
                    |c: &Value| c["type"] == "Established" && c["status"] == "True";
                conditions.iter().any(is_established).then_some(response)
            }),
            // Don't record namespaces, because controllers are still updating them.
            "/api/v1/namespaces" => return,
            _ => server.admin("GET", &url, &Value::Null),
        };
        self.objects.insert(url, read.json());
    }

    fn create_workspace(&mut self, server: &Server, parent: &str, name: &str) {
        let collection = format!("/clusters/{parent}{WORKSPACES}");
        let body = json!({
            "metadata": {"name": name}, "spec": {"type": {"name": "universal", "path": "root"}},
        });
        let body = with_kind(WORKSPACES, body);
        let created = server.wait_until("workspaces are served", || {
            let response = server.admin("POST", &collection, &body);
            (!matches!(response.code, 403 | 404)).then_some(response)
        });
        assert_eq!(created.code, 201, "{collection}: {}", created.text());
        let workspace = server.wait_until("a workspace is Ready", || {
            let response = server.admin("GET", &format!("{collection}/{name}"), &Value::Null);
            let workspace = response.json();
            (workspace["status"]["phase"] == "Ready").then_some(workspace)
        });
        let cluster = workspace["spec"]["cluster"].as_str().expect("a cluster").to_owned();
        self.workspaces.insert(format!("{parent}:{name}"), cluster);
    }

    fn delete_workspace(&mut self, server: &Server, path: &str) {
        let (parent, name) = path.rsplit_once(':').expect("a path");
        let url = format!("/clusters/{parent}{WORKSPACES}/{name}");
        let deleted = server.admin("DELETE", &url, &Value::Null);
        assert_eq!(deleted.code, 200, "{url}: {}", deleted.text());
        server.wait_until("the previous server's workspace is gone", || {
            (server.admin("GET", &url, &Value::Null).code == 404).then_some(())
        });
        let cluster = self.workspaces.remove(path).expect("the workspace was recorded");
        let cluster_url =
            format!("/clusters/{cluster}/apis/core.kcp.io/v1alpha1/logicalclusters/cluster");
        assert_ne!(
            server.shard_admin("GET", &cluster_url, &Value::Null).code,
            200,
            "{cluster_url}"
        );
    }

    /// Asserts that all objects are unchanged and that there are no extra ones.
    pub fn check(&self, server: &Server) {
        for (path, cluster) in &self.workspaces {
            let prefix = format!("/clusters/{cluster}");
            let get =
                |path: &str| server.shard_admin("GET", &format!("{prefix}{path}"), &Value::Null);
            let (parent, name) = path.rsplit_once(':').expect("a path");
            let url = format!("/clusters/{parent}{WORKSPACES}/{name}");
            // Go kcp reports a missing shard until its cache server has seen ours.
            let workspace = server.wait_until("the previous server's workspace is Ready", || {
                let response = server.admin("GET", &url, &Value::Null);
                let workspace = response.json();
                (workspace["status"]["phase"] == "Ready").then_some(workspace)
            });
            assert_eq!(workspace["spec"]["cluster"], cluster.as_str());
            let logical = get("/apis/core.kcp.io/v1alpha1/logicalclusters/cluster").json();
            assert_eq!(logical["status"]["phase"], "Ready", "{path}: {logical}");
            server.wait_until("its APIs are bound", || {
                let bindings = get(BINDINGS).json();
                let bindings = bindings["items"].as_array()?;
                let bound = bindings.iter().all(|b| b["status"]["phase"] == "Bound");
                (bindings.len() >= 2 && bound).then_some(())
            });
        }
        for (url, want) in &self.objects {
            let response = server.wait_until(url, || {
                let response = server.admin("GET", url, &Value::Null);
                (response.code == 200).then_some(response)
            });
            assert_eq!(response.json().to_string(), want.to_string(), "{url}");
        }
        let collections = self.objects.keys().filter_map(|url| url.rsplit_once('/'));
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        collections.for_each(|(collection, _)| *counts.entry(collection).or_default() += 1);
        for (collection, n_want) in counts.iter().filter(|(url, _)| url.ends_with("lamps")) {
            let list = server.admin("GET", collection, &Value::Null).json();
            assert_eq!(list["items"].as_array().map(Vec::len), Some(*n_want), "{collection}");
        }
    }

    /// Waits until the previous server's endpoint has been removed. This doesn't hold for Go kcp,
    /// which only removes endpoints that it applied itself.
    pub fn check_endpoints(server: &Server) {
        let slices = "/apis/apis.kcp.io/v1alpha1/apiexportendpointslices/tenancy.kcp.io";
        let url = format!("/clusters/root{slices}");
        server.wait_until("all endpoints point to this server", || {
            let slice = server.admin("GET", &url, &Value::Null).json();
            let urls = slice["status"]["endpoints"].as_array()?;
            let is_local =
                |e: &Value| e["url"].as_str().is_some_and(|u| u.starts_with(&server.url));
            (!urls.is_empty() && urls.iter().all(is_local)).then_some(())
        });
    }

    /// Creates a CRD with a CEL rule, and an object that satisfies it.
    pub fn write_with_rules(&mut self, server: &Server, name: &str) {
        let workspace_path = format!("root:{name}");
        let rule = json!([{"rule": "self.size < 100", "message": "size must be under 100"}]);
        self.create(server, &workspace_path, CRDS, crd("kettles", "Kettle", Some(rule)));
        let kettle = json!({"metadata": {"name": "k"}, "spec": {"size": 1}});
        self.create(server, &workspace_path, KETTLES, kettle);
        self.assert_rules_enforced(server, name);
    }

    pub fn assert_rules_enforced(&self, server: &Server, name: &str) {
        let response = patch_size(server, name, 100);
        assert_eq!(response.code, 422, "{}", response.text());
        assert!(response.text().contains("size must be under 100"), "{}", response.text());
    }
}

fn patch_size(server: &Server, name: &str, size: u32) -> Response {
    let url = format!("/clusters/root:{name}{KETTLES}/k");
    server.admin("PATCH", &url, &json!({"spec": {"size": size}}))
}

fn group(exporter: &str) -> String {
    format!("{exporter}.example.dev")
}

/// Adds the apiVersion and kind that correspond to `path`.
fn with_kind(path: &str, mut body: Value) -> Value {
    let parts: Vec<&str> = path.split('/').collect();
    let version = if parts[1] == "api" { parts[2].to_owned() } else { parts[2..4].join("/") };
    let kind = match *parts.last().expect("a resource") {
        "apibindings" => "APIBinding",
        "apiexports" => "APIExport",
        "apiresourceschemas" => "APIResourceSchema",
        "bulbs" => "Bulb",
        "clusterrolebindings" => "ClusterRoleBinding",
        "configmaps" => "ConfigMap",
        "customresourcedefinitions" => "CustomResourceDefinition",
        "kettles" => "Kettle",
        "lamps" => "Lamp",
        "namespaces" => "Namespace",
        "secrets" => "Secret",
        "workspaces" => "Workspace",
        other => panic!("unknown resource {other}"),
    };
    body["apiVersion"] = version.into();
    body["kind"] = kind.into();
    body
}

fn lamp(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"size": 7}})
}

fn crd(plural: &str, kind: &str, rules: Option<Value>) -> Value {
    let mut spec = json!({
        "type": "object",
        "properties": {"size": {"type": "integer"}, "color": {"type": "string", "default": "red"}},
    });
    if let Some(rules) = rules {
        spec["x-kubernetes-validations"] = rules;
    }
    json!({"metadata": {"name": format!("{plural}.home.example.dev")}, "spec": {
        "group": "home.example.dev", "scope": "Namespaced",
        "names": {"plural": plural, "kind": kind},
        "versions": [{
            "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
        }],
    }})
}
