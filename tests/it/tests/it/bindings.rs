//! Tests APIBindings: conflicts over a resource, wildcard reads and schema updates.

use it::Server;
use serde_json::{Value, json};

const SCHEMAS: &str = "apis/apis.kcp.io/v1alpha1/apiresourceschemas";
const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const LAMPS: &str = "apis/home.example.dev/v1/namespaces/default/lamps";

/// Creates an object, deriving its apiVersion from the collection's path.
fn create(server: &Server, workspace: &str, collection: &str, kind: &str, mut object: Value) {
    let path: Vec<&str> = collection.split('/').collect();
    object["apiVersion"] = format!("{}/{}", path[1], path[2]).into();
    object["kind"] = kind.into();
    let created =
        server.admin("POST", &format!("/clusters/root:{workspace}/{collection}"), &object);
    assert_eq!(created.code, 201, "{}", created.text());
}

/// Returns the response body, or just `{"code": ...}` if the body is not JSON.
fn get(server: &Server, workspace: &str, path: &str) -> Value {
    let response = server.admin("GET", &format!("/clusters/root:{workspace}/{path}"), &Value::Null);
    serde_json::from_slice(&response.body).unwrap_or_else(|_| json!({"code": response.code}))
}

/// Deletes an object and waits until it is gone.
fn delete(server: &Server, workspace: &str, path: &str) {
    server.admin("DELETE", &format!("/clusters/root:{workspace}/{path}"), &Value::Null);
    server.wait_until("the object is gone", || {
        (get(server, workspace, path)["code"] == 404).then_some(())
    });
}

fn names() -> Value {
    json!({"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"})
}

/// Creates a workspace that exports lamps.
fn create_provider(server: &Server) {
    server.create_workspace("provider");
    let schema = json!({"type": "object", "properties": {"spec": {"type": "object"}}});
    let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {}, "schema": schema});
    create(
        server,
        "provider",
        SCHEMAS,
        "APIResourceSchema",
        json!({"metadata": {"name": "v1.lamps.home.example.dev"},
            "spec": {"group": "home.example.dev", "scope": "Namespaced", "names": names(), "versions": [version]}}),
    );
    let resource = json!({"group": "home.example.dev", "name": "lamps",
        "schema": "v1.lamps.home.example.dev", "storage": {"crd": {}}});
    create(
        server,
        "provider",
        EXPORTS,
        "APIExport",
        json!({"metadata": {"name": "lamps"}, "spec": {"resources": [resource]}}),
    );
}

fn bind(server: &Server, workspace: &str, name: &str) {
    let export = json!({"path": "root:provider", "name": "lamps"});
    create(
        server,
        workspace,
        BINDINGS,
        "APIBinding",
        json!({"metadata": {"name": name}, "spec": {"reference": {"export": export}}}),
    );
}

fn wait_until_bound(server: &Server, workspace: &str, name: &str) {
    let path = format!("{BINDINGS}/{name}");
    server.wait_until("the binding is bound", || {
        (get(server, workspace, &path)["status"]["phase"] == "Bound").then_some(())
    });
}

/// Creates a CRD for lamps in the workspace and waits until it is served.
fn create_lamp_crd(server: &Server, workspace: &str) {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": schema});
    let spec = json!({"group": "home.example.dev", "scope": "Namespaced", "names": names(), "versions": [version]});
    let name = "lamps.home.example.dev";
    create(
        server,
        workspace,
        CRDS,
        "CustomResourceDefinition",
        json!({"metadata": {"name": name}, "spec": spec}),
    );
    server.wait_until("the CRD is served", || {
        (get(server, workspace, LAMPS)["kind"] == "LampList").then_some(())
    });
}

fn create_lamp(server: &Server, workspace: &str, name: &str) {
    create(server, workspace, LAMPS, "Lamp", json!({"metadata": {"name": name}}));
}

#[test]
fn conflicting_binding_takes_over_a_released_resource() {
    let server = Server::start();
    create_provider(&server);
    server.create_workspace("consumer");
    create_lamp_crd(&server, "consumer");
    bind(&server, "consumer", "first");
    let path = format!("{BINDINGS}/first");
    server.wait_until("the binding conflicts with the CRD", || {
        let conditions = get(&server, "consumer", &path)["status"]["conditions"].clone();
        let found = conditions.as_array()?.iter().any(|c| c["reason"] == "NamingConflicts");
        found.then_some(())
    });
    delete(&server, "consumer", &format!("{CRDS}/lamps.home.example.dev"));
    wait_until_bound(&server, "consumer", "first");
    create_lamp(&server, "consumer", "desk");
    // A second binding for the same API waits for the first to be deleted, then takes over its
    // objects.
    let uid = get(&server, "consumer", &format!("{LAMPS}/desk"))["metadata"]["uid"].clone();
    bind(&server, "consumer", "second");
    delete(&server, "consumer", &path);
    wait_until_bound(&server, "consumer", "second");
    assert_eq!(get(&server, "consumer", &format!("{LAMPS}/desk"))["metadata"]["uid"], uid);
    delete(&server, "consumer", &format!("{BINDINGS}/second"));
    let unbound = server.admin("GET", &format!("/clusters/root:consumer/{LAMPS}"), &Value::Null);
    assert_eq!(unbound.code, 404);
}

#[test]
fn wildcard_metadata_list_covers_crds_and_bindings() {
    let server = Server::start();
    create_provider(&server);
    for workspace in ["own", "consumer"] {
        server.create_workspace(workspace);
    }
    create_lamp_crd(&server, "own");
    bind(&server, "consumer", "lamps");
    wait_until_bound(&server, "consumer", "lamps");
    create_lamp(&server, "own", "desk");
    create_lamp(&server, "consumer", "shelf");
    let all = "/clusters/*/apis/home.example.dev/v1/lamps";
    assert_eq!(server.shard_admin("GET", all, &Value::Null).code, 404);
    let token = server.token("shard-admin");
    let partial = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    let list = |query: &str| {
        let headers = [("Accept", partial)];
        let response = server.request("GET", &format!("{all}{query}"), Some(&token), &headers, b"");
        response.expect("a response").json()
    };
    let item_names = |list: &Value| {
        let items = list["items"].as_array().expect("items").iter();
        let mut names: Vec<&str> =
            items.map(|i| i["metadata"]["name"].as_str().expect("a name")).collect();
        names.sort_unstable();
        names.join(" ")
    };
    assert_eq!(item_names(&list("")), "desk shelf");
    let first = list("?limit=1");
    let token = first["metadata"]["continue"].as_str().expect("a continue token");
    let second = list(&format!("?limit=1&continue={token}"));
    let mut both = [item_names(&first), item_names(&second)];
    both.sort();
    assert_eq!(both, ["desk", "shelf"]);
}

/// This must also work if the binding is written while the new schema's definition is being
/// established.
#[test]
fn schema_updates_reach_all_consumers() {
    let server = Server::start();
    create_provider(&server);
    let consumers = ["one", "two", "three"];
    for name in consumers {
        server.create_workspace(name);
        bind(&server, name, "lamps");
        wait_until_bound(&server, name, "lamps");
    }
    let first = get(&server, "provider", &format!("{SCHEMAS}/v1.lamps.home.example.dev"));
    for n in 2..8 {
        let schema = format!("v{n}.lamps.home.example.dev");
        let object = json!({"metadata": {"name": schema}, "spec": first["spec"]});
        create(&server, "provider", SCHEMAS, "APIResourceSchema", object);
        let export = format!("/clusters/root:provider/{EXPORTS}/lamps");
        let resource = json!({"group": "home.example.dev", "name": "lamps", "schema": schema,
            "storage": {"crd": {}}});
        let change = json!({"spec": {"resources": [resource]}});
        assert_eq!(server.admin("PATCH", &export, &change).code, 200);
        for name in consumers {
            server.wait_until("the schema is bound", || {
                let binding = get(&server, name, &format!("{BINDINGS}/lamps"));
                (binding["status"]["boundResources"][0]["schema"]["name"] == *schema).then_some(())
            });
        }
    }
}
