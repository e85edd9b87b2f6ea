//! A server on which the user `pat` exports lamps. `eve` is another user without any roles.

use std::io::{BufRead, BufReader, Lines};
use std::path::Path;

use it::{Files, Response, Server};
use serde_json::{Value, json};

pub const SCHEMAS: &str = "apis/apis.kcp.io/v1alpha1/apiresourceschemas";
pub const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
pub const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
pub const RBAC: &str = "apis/rbac.authorization.k8s.io/v1";
pub const LAMPS: &str = "apis/example.dev/v1/namespaces/default/lamps";
pub const CONFIG_MAPS: &str = "api/v1/namespaces/default/configmaps";

pub struct Fixture {
    pub server: Server,
    /// The cluster of the export.
    pub provider: String,
    token_flag: String,
    _files: Files,
}

impl Fixture {
    /// Starts a server with an export that makes these claims.
    pub fn start(claims: Value) -> Self {
        let files = Files::default();
        let tokens = files.write("tokens.csv", "pat,pat,1\neve,eve,2\n");
        let token_flag = format!("--token-auth-file={tokens}");
        let server = Server::start_in(&Path::new(&tokens).with_file_name("root"), &[&token_flag])
            .expect("start the server");
        let provider = server.create_workspace("provider");
        let fixture = Self { server, provider, token_flag, _files: files };
        fixture.grant(&fixture.provider, "pat", "cluster-admin");
        fixture.create(&fixture.provider, SCHEMAS, schema("lamps"));
        fixture.export(&fixture.provider, "lamps", claims);
        fixture
    }

    pub fn kill_and_restart(&mut self) {
        self.server.kill();
        self.server =
            Server::start_in(&self.server.root, &[&self.token_flag]).expect("restart the server");
    }

    /// Exports a resource under its own name, and returns the identity.
    pub fn export(&self, cluster: &str, plural: &str, claims: Value) -> String {
        let resource = json!({
            "group": "example.dev", "name": plural, "schema": format!("v1.{plural}.example.dev"),
            "storage": {"crd": {}},
        });
        let spec = json!({"resources": [resource], "permissionClaims": claims});
        self.create(cluster, EXPORTS, object(EXPORTS, "APIExport", plural, spec));
        self.server.wait_until("an identity", || {
            self.get(cluster, &format!("{EXPORTS}/{plural}"))["status"]["identityHash"]
                .as_str()
                .map(str::to_owned)
        })
    }

    /// Creates a workspace that binds the lamps with these claims, and returns its cluster.
    pub fn consumer(&self, name: &str, claims: Value) -> String {
        let cluster = self.server.create_workspace(name);
        self.bind(&cluster, &self.provider, "lamps", claims);
        cluster
    }

    pub fn bind(&self, cluster: &str, provider: &str, name: &str, claims: Value) {
        self.create(cluster, BINDINGS, binding(provider, name, claims));
        for kind in ["Ready", "PermissionClaimsApplied"] {
            self.await_condition(cluster, &format!("{BINDINGS}/{name}"), kind, "True");
        }
    }

    pub fn set_claims(&self, cluster: &str, claims: Value) {
        self.admin(
            "PATCH",
            cluster,
            &format!("{BINDINGS}/lamps"),
            json!({"spec": {"permissionClaims": claims}}),
        );
    }

    pub fn grant(&self, cluster: &str, user: &str, role: &str) {
        let binding = json!({
            "metadata": {"name": user},
            "subjects": [{"kind": "User", "name": user}],
            "roleRef": {"kind": "ClusterRole", "name": role},
        });
        self.create(cluster, &format!("{RBAC}/clusterrolebindings"), binding);
    }

    /// Waits until a condition has this status or reason, and returns its message.
    pub fn await_condition(&self, cluster: &str, path: &str, kind: &str, want: &str) -> String {
        self.server.wait_until(&format!("{path} to have {kind} {want}"), || {
            let object = self.get(cluster, path);
            let found =
                object["status"]["conditions"].as_array()?.iter().find(|c| c["type"] == kind)?;
            (found["status"] == want || found["reason"] == want)
                .then(|| found["message"].as_str().unwrap_or_default().to_owned())
        })
    }

    /// Sends a request as an administrator, and asserts that it succeeds.
    #[track_caller]
    pub fn admin(&self, method: &str, cluster: &str, path: &str, body: Value) -> Value {
        let response = self.server.admin(method, &format!("/clusters/{cluster}/{path}"), &body);
        assert!(response.code < 300, "{method} {path}: {}", response.text());
        response.json()
    }

    pub fn create(&self, cluster: &str, path: &str, body: Value) -> Value {
        self.admin("POST", cluster, path, body)
    }

    pub fn get(&self, cluster: &str, path: &str) -> Value {
        self.admin("GET", cluster, path, Value::Null)
    }

    pub fn delete(&self, cluster: &str, path: &str) {
        self.admin("DELETE", cluster, path, Value::Null);
    }

    /// Returns a path in the export's virtual workspace.
    pub fn url(&self, cluster: &str, path: &str) -> String {
        format!("/services/apiexport/{}/lamps/clusters/{cluster}/{path}", self.provider)
    }

    /// Sends a request as `user`. The method `APPLY` stands for a server-side apply.
    pub fn send(&self, user: &str, method: &str, url: &str, body: Value) -> Response {
        let (method, query, media) = match method {
            "APPLY" => ("PATCH", "?fieldManager=test", "application/apply-patch+yaml"),
            "PATCH" => ("PATCH", "", "application/merge-patch+json"),
            other => (other, "", "application/json"),
        };
        let text = if body.is_null() { String::new() } else { body.to_string() };
        self.server
            .request(
                method,
                &format!("{url}{query}"),
                Some(user),
                &[("Content-Type", media)],
                text.as_bytes(),
            )
            .expect("a response")
    }

    /// Sends a request as the provider, through the virtual workspace.
    pub fn provide(&self, method: &str, cluster: &str, path: &str, body: Value) -> Response {
        self.send("pat", method, &self.url(cluster, path), body)
    }

    pub fn read(&self, cluster: &str, path: &str) -> Response {
        self.provide("GET", cluster, path, Value::Null)
    }

    /// Returns the sorted names of the objects that the provider can list.
    pub fn names(&self, cluster: &str, path: &str) -> Vec<String> {
        names(&self.read(cluster, path).json())
    }

    /// Watches as the provider, from the current revision.
    pub fn watch(&self, cluster: &str, path: &str) -> Events {
        self.watch_from(cluster, path, &self.revision())
    }

    pub fn watch_from(&self, cluster: &str, path: &str, revision: &str) -> Events {
        let url = format!(
            "{}{}?watch=true&resourceVersion={revision}",
            self.server.url,
            self.url(cluster, path)
        );
        let request = it::agent().get(url).config().timeout_global(Some(4 * it::TIMEOUT)).build();
        let response = request.header("Authorization", "Bearer pat").call().expect("a response");
        assert_eq!(response.status(), 200);
        Events(BufReader::new(response.into_body().into_reader()).lines())
    }

    pub fn revision(&self) -> String {
        self.get("root", CONFIG_MAPS)["metadata"]["resourceVersion"]
            .as_str()
            .expect("a revision")
            .to_owned()
    }
}

/// The events of a watch. Panics if the watch neither delivers one nor ends.
pub struct Events(Lines<BufReader<ureq::BodyReader<'static>>>);

impl Iterator for Events {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        Some(serde_json::from_str(&self.0.next()?.expect("an event or the end")).expect("JSON"))
    }
}

impl Events {
    /// Asserts the type and name of the next event, and returns its object.
    #[track_caller]
    pub fn expect(&mut self, kind: &str, name: &str) -> Value {
        let mut event = self.next().expect("an event");
        assert!(event["type"] == kind && event["object"]["metadata"]["name"] == name, "{event}");
        event["object"].take()
    }
}

pub fn names(list: &Value) -> Vec<String> {
    let items = list["items"].as_array().unwrap_or_else(|| panic!("not a list: {list}"));
    let mut names: Vec<_> = items
        .iter()
        .map(|item| item["metadata"]["name"].as_str().expect("a name").to_owned())
        .collect();
    names.sort();
    names
}

#[track_caller]
pub fn assert_forbidden(response: Response, message: &str) {
    assert!(
        response.code == 403 && response.error_summary().contains(message),
        "{}",
        response.text()
    );
}

/// Builds an object for a collection of the form `apis/<group>/<version>/...`.
pub fn object(collection: &str, kind: &str, name: &str, spec: Value) -> Value {
    let api_version = collection.split('/').collect::<Vec<_>>()[1..3].join("/");
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

pub fn schema(plural: &str) -> Value {
    let singular = plural.trim_end_matches('s');
    let kind = singular[..1].to_uppercase() + &singular[1..];
    let scale = json!({"specReplicasPath": ".spec.n", "statusReplicasPath": ".status.n"});
    let spec = json!({
        "group": "example.dev", "scope": "Namespaced",
        "names": {"plural": plural, "singular": singular, "kind": kind, "listKind": format!("{kind}List")},
        "versions": [{
            "name": "v1", "served": true, "storage": true,
            "subresources": {"status": {}, "scale": scale},
            "schema": {"type": "object", "description": "Gives light.", "x-kubernetes-preserve-unknown-fields": true},
        }],
    });
    object(SCHEMAS, "APIResourceSchema", &format!("v1.{plural}.example.dev"), spec)
}

pub fn binding(provider: &str, name: &str, claims: Value) -> Value {
    let export = json!({"path": provider, "name": name});
    object(
        BINDINGS,
        "APIBinding",
        name,
        json!({"reference": {"export": export}, "permissionClaims": claims}),
    )
}

pub fn lamp(name: &str) -> Value {
    object(LAMPS, "Lamp", name, json!({"n": 1}))
}

pub fn config_map(name: &str, labels: Value) -> Value {
    let metadata = json!({"name": name, "labels": labels});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": "value"}})
}

/// Builds an export's claim on `<resource>[.<group>]`, with all verbs.
pub fn claim(resource: &str) -> Value {
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    json!({"group": group, "resource": resource, "verbs": ["*"]})
}

/// Accepts a claim for all objects.
pub fn accept(mut claim: Value) -> Value {
    claim["state"] = "Accepted".into();
    claim["selector"] = json!({"matchAll": true});
    claim
}

/// Returns a binding's claims, which allow these verbs on the ConfigMaps with this `app` label.
pub fn config_maps_of(app: &str, verbs: &[&str]) -> Value {
    let selector = json!({"matchLabels": {"app": app}});
    json!([{"resource": "configmaps", "verbs": verbs, "selector": selector, "state": "Accepted"}])
}
