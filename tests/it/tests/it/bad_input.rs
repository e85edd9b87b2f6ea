//! Tests that the server rejects hostile input with the right error, at a bounded cost, and keeps
//! serving afterwards.

mod bodies;
mod crds;
mod depth;
mod framing;
mod h2;
mod identity;
mod names;
mod options;
mod patches;
mod routes;
mod urls;

use it::raw::Cost;
use it::{Response, Server};
use serde_json::{Value, json};

const JSON: &str = "application/json";
const YAML: &str = "application/yaml";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const MERGE: &str = "application/merge-patch+json";
const JSON_PATCH: &str = "application/json-patch+json";

const CONFIG_MAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";
const CRDS: &str = "/clusters/root/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
/// The collection defined by [`Fixture::create_widget_crd`].
const WIDGETS: &str = "/clusters/root/apis/example.dev/v1/namespaces/default/widgets";

/// The memory budget for one hostile request.
const PEAK_MIB: u64 = 16;

/// A server and the tokens of its admin users.
struct Fixture {
    server: Server,
    /// The token of `kcp-admin`, who has full access to workspaces but is not in `system:masters`.
    admin_token: String,
    /// The token of `shard-admin`, who is in `system:masters`.
    shard_admin_token: String,
}

impl Fixture {
    fn start() -> Self {
        Self::new(Server::start())
    }

    fn new(server: Server) -> Self {
        let (admin_token, shard_admin_token) =
            (server.token("kcp-admin"), server.token("shard-admin"));
        Self { server, admin_token, shard_admin_token }
    }

    /// Sends a request as `kcp-admin`.
    fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        self.server.send(method, target, Some(&self.admin_token), headers, body)
    }

    fn get(&self, target: &str) -> Response {
        self.send("GET", target, &[], b"")
    }

    /// Sends a request with a body of the given media type.
    fn send_body(
        &self,
        method: &str,
        target: &str,
        media: &str,
        body: impl AsRef<[u8]>,
    ) -> Response {
        self.send(method, target, &[("Content-Type", media)], body.as_ref())
    }

    fn post(&self, target: &str, object: &Value) -> Response {
        self.send_body("POST", target, JSON, object.to_string())
    }

    /// Asserts that the response matches `want` (`code [reason]`) and that the server is still
    /// ready.
    fn check(&self, what: &str, response: &Response, want: &str) {
        let text = response.text();
        assert_eq!(
            response.code_and_reason(),
            want,
            "{what}: {}",
            text.get(..500).unwrap_or(&text)
        );
        self.server.assert_alive(what);
    }

    /// Sends a request, verifies the response with [`Self::check`] and returns the request's cost.
    fn check_and_measure(&self, what: &str, want: &str, send: impl FnOnce() -> Response) -> Cost {
        let (response, cost) = self.server.measure(send);
        self.check(what, &response, want);
        cost
    }

    /// Creates the Widget CRD with the given schema for `spec`, and waits until it is served.
    fn create_widget_crd(&self, spec: Value) {
        let root = json!({"type": "object", "properties": {"spec": spec}});
        let created = self.post(CRDS, &crd("widgets", &root));
        assert_eq!(created.code, 201, "{}", created.text());
        self.server
            .wait_until("the CRD is served", || (self.get(WIDGETS).code == 200).then_some(()));
    }
}

/// Builds a namespaced CRD in the group `example.dev`.
fn crd(plural: &str, schema: &Value) -> Value {
    let kind = format!("{}{}", plural[..1].to_uppercase(), plural[1..].trim_end_matches('s'));
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.example.dev")},
        "spec": {
            "group": "example.dev", "scope": "Namespaced",
            "names": {"plural": plural, "singular": plural.trim_end_matches('s'),
                      "kind": kind, "listKind": format!("{kind}List")},
            "versions": [{"name": "v1", "served": true, "storage": true,
                          "schema": {"openAPIV3Schema": schema}}],
        },
    })
}

fn widget(name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "example.dev/v1", "kind": "Widget",
           "metadata": {"name": name}, "spec": spec})
}
