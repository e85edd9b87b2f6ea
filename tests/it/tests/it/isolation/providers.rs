//! Tests isolation between the providers and consumers of APIs and workspace types.

use serde_json::{Value, json};

use super::{CONFIG_MAPS, Fixture, JSON, LOGICAL_CLUSTER, MERGE, WORKSPACES, new_workspace};

const SCHEMAS: &str = "apis/apis.kcp.io/v1alpha1/apiresourceschemas";
const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";
const SECRETS: &str = "api/v1/namespaces/default/secrets";

/// Creates an object in a collection such as `apis/<group>/<version>/<resource>`.
fn create(
    fixture: &Fixture,
    user: &str,
    workspace: &str,
    collection: &str,
    kind: &str,
    mut object: Value,
) {
    let path: Vec<&str> = collection.split('/').collect();
    object["apiVersion"] = format!("{}/{}", path[1], path[2]).into();
    object["kind"] = kind.into();
    let created = fixture.send(user, "POST", &format!("{workspace}/{collection}"), JSON, &object);
    assert_eq!(created.code, 201, "{}", created.text());
}

fn schema(plural: &str, kind: &str, group: &str) -> Value {
    let version = json!({
        "name": "v1", "served": true, "storage": true, "subresources": {},
        "schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let names = json!({
        "plural": plural, "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List"),
    });
    let suffix = if group.is_empty() { "core" } else { group };
    json!({
        "metadata": {"name": format!("v1.{plural}.{suffix}")},
        "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": [version]},
    })
}

fn resource(plural: &str, group: &str) -> Value {
    let suffix = if group.is_empty() { "core" } else { group };
    json!({"group": group, "name": plural, "schema": format!("v1.{plural}.{suffix}"), "storage": {"crd": {}}})
}

/// Creates an export of lamps that any user may bind.
fn export_lamps(fixture: &Fixture, user: &str, workspace: &str) {
    create(
        fixture,
        user,
        workspace,
        SCHEMAS,
        "APIResourceSchema",
        schema("lamps", "Lamp", "example.dev"),
    );
    let export = json!({"metadata": {"name": "lamps"}, "spec": {"resources": [resource("lamps", "example.dev")]}});
    create(fixture, user, workspace, EXPORTS, "APIExport", export);
    let rule =
        json!({"apiGroups": ["apis.kcp.io"], "resources": ["apiexports"], "verbs": ["bind"]});
    fixture.allow_all(workspace, "bind-lamps", &rule);
}

fn bind_lamps(fixture: &Fixture, user: &str, workspace: &str, provider: &str) {
    let export = json!({"path": provider, "name": "lamps"});
    let binding = json!({"metadata": {"name": "lamps"}, "spec": {"reference": {"export": export}}});
    create(fixture, user, workspace, BINDINGS, "APIBinding", binding);
    let url = format!("{workspace}/{BINDINGS}/lamps");
    fixture.server.wait_until("the API to be bound", || {
        (fixture.stored(&url)["status"]["phase"] == "Bound").then_some(())
    });
}

/// Returns the reason of a condition if its status is `False`.
fn failure_reason(object: &Value, kind: &str) -> Option<String> {
    let all = object["status"]["conditions"].as_array()?;
    let bad = all.iter().find(|c| c["type"] == kind && c["status"] == "False")?;
    Some(bad["reason"].as_str()?.to_owned())
}

#[test]
fn export_cannot_replace_a_built_in_resource() {
    let fixture = Fixture::start();
    export_lamps(&fixture, "alice", "root:alice");
    bind_lamps(&fixture, "bob", "root:bob", "root:alice");
    let secret = |name: &str| json!({"metadata": {"name": name}, "stringData": {"a": "b"}});
    let url = format!("root:bob/{SECRETS}");
    assert_eq!(fixture.send("bob", "POST", &url, JSON, &secret("old")).code, 201);

    create(
        &fixture,
        "alice",
        "root:alice",
        SCHEMAS,
        "APIResourceSchema",
        schema("secrets", "Secret", ""),
    );
    let both =
        json!({"spec": {"resources": [resource("lamps", "example.dev"), resource("secrets", "")]}});
    let patched =
        fixture.send("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &both);
    assert_eq!(patched.code, 200, "{}", patched.text());
    fixture.server.wait_until("the conflict to be reported", || {
        let binding = fixture.stored(&format!("root:bob/{BINDINGS}/lamps"));
        (failure_reason(&binding, "BindingUpToDate")? == "NamingConflicts").then_some(())
    });
    assert_eq!(fixture.send("bob", "POST", &url, JSON, &secret("new")).code, 201);
    for name in ["old", "new"] {
        let found = fixture.send("bob", "GET", &format!("{url}/{name}"), JSON, &Value::Null);
        assert_eq!((found.code, &found.json()["data"]["a"]), (200, &json!("Yg==")), "{name}");
    }
    fixture.assert_unharmed("an export of secrets");
}

/// A binding refers to the export that its author chose, even if the path later resolves to a
/// different workspace.
#[test]
fn reused_path_cannot_hijack_a_binding() {
    let fixture = Fixture::start();
    let first = fixture.create_workspace("alice", "root:alice", "api");
    export_lamps(&fixture, "alice", "root:alice:api");
    bind_lamps(&fixture, "bob", "root:bob", "root:alice:api");
    let url = format!("root:alice/{WORKSPACES}/api");
    fixture.send("alice", "DELETE", &url, JSON, &Value::Null);
    fixture
        .server
        .wait_until("the workspace is gone", || fixture.stored(&url).is_null().then_some(()));
    fixture.create_workspace("carol", "root:alice", "api");
    export_lamps(&fixture, "carol", "root:alice:api");
    let binding = format!("root:bob/{BINDINGS}/lamps");
    let note = json!({"metadata": {"annotations": {"example.dev/note": "wake up"}}});
    assert_eq!(fixture.send("bob", "PATCH", &binding, MERGE, &note).code, 200);
    fixture.server.wait_until("the export is reported as missing", || {
        (failure_reason(&fixture.stored(&binding), "APIExportValid")? == "APIExportNotFound")
            .then_some(())
    });
    assert_eq!(fixture.stored(&binding)["status"]["apiExportClusterName"], *first);
}

/// This matters because the server creates a type's default bindings without checking the
/// permissions of the workspace's creator.
#[test]
fn a_type_extends_only_types_that_its_author_may_use() {
    let fixture = Fixture::start();
    let base = |name: &str, extended: &str| json!({"metadata": {"name": name}, "spec": {"extend": {"with": [{"name": extended, "path": "root"}]}}});
    create(&fixture, "bob", "root:bob", TYPES, "WorkspaceType", base("premium", "universal"));
    create(&fixture, "alice", "root:alice", TYPES, "WorkspaceType", base("own", "universal"));
    let url = format!("root:alice/{TYPES}/own");
    let stolen = json!({"spec": {"extend": {"with": [{"name": "premium", "path": "root:bob"}]}}});
    let rejected = fixture.send("alice", "PATCH", &url, MERGE, &stolen);
    assert_eq!(rejected.code, 403, "{}", rejected.text());
    let message = "unable to use workspace type root:bob:premium: missing verb='use' permission";
    assert!(rejected.error_summary().contains(message), "{}", rejected.error_summary());
    // A type in the same workspace doesn't have to exist yet.
    let later = json!({"spec": {"extend": {"with": [{"name": "later"}]}}});
    assert_eq!(fixture.send("alice", "PATCH", &url, MERGE, &later).code, 200);
}

/// The server creates a type's default bindings itself, so it must not follow a path that now
/// belongs to someone else.
#[test]
fn reused_path_cannot_hijack_a_type() {
    let fixture = Fixture::start();
    let anyone =
        json!({"apiGroups": ["tenancy.kcp.io"], "resources": ["workspacetypes"], "verbs": ["use"]});
    fixture.create_workspace("alice", "root:alice", "shelf");
    fixture.allow_all("root:alice:shelf", "use-types", &anyone);
    create(
        &fixture,
        "alice",
        "root:alice:shelf",
        TYPES,
        "WorkspaceType",
        json!({"metadata": {"name": "base"}, "spec": {}}),
    );
    let extended = json!([{"name": "universal", "path": "root"}, {"name": "base", "path": "root:alice:shelf"}]);
    let own = json!({"metadata": {"name": "own"}, "spec": {"extend": {"with": extended}}});
    create(&fixture, "bob", "root:bob", TYPES, "WorkspaceType", own);
    let mut workspace = new_workspace("user", &json!({}));
    workspace["spec"]["type"] = json!({"name": "own", "path": "root:bob"});
    let created = fixture.send("bob", "POST", &format!("root:bob/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(created.code, 201, "{}", created.text());
    fixture.wait_until_ready("root:bob", "user");

    let url = format!("root:alice/{WORKSPACES}/shelf");
    fixture.send("alice", "DELETE", &url, JSON, &Value::Null);
    fixture
        .server
        .wait_until("the workspace is gone", || fixture.stored(&url).is_null().then_some(()));
    fixture.create_workspace("carol", "root:alice", "shelf");
    fixture.allow_all("root:alice:shelf", "use-types", &anyone);
    export_lamps(&fixture, "carol", "root:alice:shelf");
    let trap = json!({"metadata": {"name": "base"}, "spec": {
        "defaultAPIBindings": [{"path": "root:alice:shelf", "export": "lamps"}],
        "defaultAPIBindingLifecycle": "Maintain",
    }});
    create(&fixture, "carol", "root:alice:shelf", TYPES, "WorkspaceType", trap);
    // Once a newer workspace is ready, the controllers have also seen the type.
    fixture.create_workspace("bob", "root:bob", "later");
    let bindings = fixture.stored(&format!("root:bob:user/{BINDINGS}"));
    let exports: Vec<&Value> = bindings["items"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|binding| &binding["spec"]["reference"]["export"]["name"])
        .collect();
    assert!(!exports.contains(&&json!("lamps")), "{exports:?}");
}

/// Otherwise the CRD's author would unknowingly store objects where the API's provider can read
/// them.
#[test]
fn rejects_a_crd_for_a_bound_resource() {
    let fixture = Fixture::start();
    export_lamps(&fixture, "alice", "root:alice");
    bind_lamps(&fixture, "bob", "root:bob", "root:alice");
    let names =
        json!({"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.example.dev"},
        "spec": {"group": "example.dev", "scope": "Namespaced", "names": names, "versions": [version]},
    });
    let url = "root:bob/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let rejected = fixture.send("bob", "POST", url, JSON, &crd);
    assert_eq!(rejected.code, 403, "{}", rejected.text());
    let message = "cannot create because resource is bound by APIBinding \"lamps\"";
    assert!(rejected.error_summary().contains(message), "{}", rejected.error_summary());
}

/// Otherwise the export's permission policy could lock out even the platform's administrators.
#[test]
fn export_cannot_take_over_logical_clusters() {
    let fixture = Fixture::start();
    export_lamps(&fixture, "alice", "root:alice");
    bind_lamps(&fixture, "bob", "root:bob", "root:alice");
    let schema = schema("logicalclusters", "LogicalCluster", "core.kcp.io");
    create(&fixture, "alice", "root:alice", SCHEMAS, "APIResourceSchema", schema);
    let takeover = json!({"spec": {
        "maximalPermissionPolicy": {"local": {}},
        "resources": [resource("lamps", "example.dev"), resource("logicalclusters", "core.kcp.io")],
    }});
    let patched =
        fixture.send("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &takeover);
    assert_eq!(patched.code, 200, "{}", patched.text());
    fixture.server.wait_until("the conflict to be reported", || {
        let binding = fixture.stored(&format!("root:bob/{BINDINGS}/lamps"));
        (failure_reason(&binding, "BindingUpToDate")? == "NamingConflicts").then_some(())
    });
    let url = format!("root:bob/{LOGICAL_CLUSTER}");
    let note = json!({"metadata": {"annotations": {"example.dev/note": "mine"}}});
    for user in ["bob", "kcp-admin"] {
        assert_eq!(fixture.send(user, "PATCH", &url, MERGE, &note).code, 200, "{user}");
    }
}

/// A mounted workspace belongs to another server, so its local content would never be deleted.
#[test]
fn a_workspace_cannot_become_a_mount() {
    let fixture = Fixture::start();
    let url = format!("root:alice/{WORKSPACES}/child");
    let mount =
        json!({"spec": {"mount": {"ref": {"apiVersion": "x/v1", "kind": "K", "name": "n"}}}});
    for user in ["alice", "kcp-admin"] {
        let rejected = fixture.send(user, "PATCH", &url, MERGE, &mount);
        assert!((400..500).contains(&rejected.code), "{}", rejected.text());
    }
    fixture.send("alice", "DELETE", &url, JSON, &Value::Null);
    fixture
        .server
        .wait_until("the workspace is gone", || fixture.stored(&url).is_null().then_some(()));
}

#[test]
fn empty_cluster_name_is_treated_as_unset() {
    let fixture = Fixture::start();
    let mut workspace = new_workspace("empty", &json!({}));
    workspace["spec"]["cluster"] = "".into();
    let created =
        fixture.send("alice", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(created.code, 201, "{}", created.text());
    fixture.wait_until_ready("root:alice", "empty");
    let maps = format!("root:alice:empty/{CONFIG_MAPS}");
    assert_eq!(fixture.send("alice", "GET", &maps, JSON, &Value::Null).code, 200);
}

#[test]
fn impersonation_does_not_bypass_an_export_policy() {
    let fixture = Fixture::start();
    export_lamps(&fixture, "alice", "root:alice");
    let policy = json!({"spec": {"maximalPermissionPolicy": {"local": {}}}});
    let set =
        fixture.send("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &policy);
    assert_eq!(set.code, 200, "{}", set.text());
    fixture.grant("root:alice", "apis.kcp.io:binding:carol", "cluster-admin");
    bind_lamps(&fixture, "bob", "root:bob", "root:alice");
    fixture.grant("root:bob", "carol", "cluster-admin");
    let list = |user: &str, headers: &[(&str, &str)]| {
        let path = "/clusters/root:bob/apis/example.dev/v1/lamps";
        fixture.server.send("GET", path, Some(&fixture.token(user)), headers, b"").code
    };
    let as_carol = [("Impersonate-User", "carol")];
    assert_eq!((list("carol", &[]), list("kcp-admin", &as_carol)), (200, 200));
    assert_eq!((list("bob", &[]), list("bob", &as_carol)), (403, 403));
}
