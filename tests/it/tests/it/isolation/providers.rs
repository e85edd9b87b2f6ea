//! What the provider of an API or of a workspace type can do to those who use it, and the other way
//! round.

use serde_json::{Value, json};

use super::{CONFIG_MAPS, JSON, LOGICAL_CLUSTER, MERGE, Rig, WORKSPACES, new_workspace};

const SCHEMAS: &str = "apis/apis.kcp.io/v1alpha1/apiresourceschemas";
const EXPORTS: &str = "apis/apis.kcp.io/v1alpha2/apiexports";
const BINDINGS: &str = "apis/apis.kcp.io/v1alpha2/apibindings";
const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";
const SECRETS: &str = "api/v1/namespaces/default/secrets";

/// Creates an object in a collection such as `apis/<group>/<version>/<resource>`.
fn make(rig: &Rig, user: &str, workspace: &str, collection: &str, kind: &str, mut object: Value) {
    let path: Vec<&str> = collection.split('/').collect();
    object["apiVersion"] = format!("{}/{}", path[1], path[2]).into();
    object["kind"] = kind.into();
    let made = rig.ask(user, "POST", &format!("{workspace}/{collection}"), JSON, &object);
    assert_eq!(made.code, 201, "{}", made.text());
}

fn schema(plural: &str, kind: &str, group: &str) -> Value {
    let version = json!({
        "name": "v1", "served": true, "storage": true, "subresources": {},
        "schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let names = json!({
        "plural": plural, "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List"),
    });
    let of = if group.is_empty() { "core" } else { group };
    json!({
        "metadata": {"name": format!("v1.{plural}.{of}")},
        "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": [version]},
    })
}

fn resource(plural: &str, group: &str) -> Value {
    let of = if group.is_empty() { "core" } else { group };
    json!({"group": group, "name": plural, "schema": format!("v1.{plural}.{of}"), "storage": {"crd": {}}})
}

/// An export of lamps that everybody may bind.
fn export_lamps(rig: &Rig, user: &str, workspace: &str) {
    make(
        rig,
        user,
        workspace,
        SCHEMAS,
        "APIResourceSchema",
        schema("lamps", "Lamp", "example.dev"),
    );
    let export = json!({"metadata": {"name": "lamps"}, "spec": {"resources": [resource("lamps", "example.dev")]}});
    make(rig, user, workspace, EXPORTS, "APIExport", export);
    let rule =
        json!({"apiGroups": ["apis.kcp.io"], "resources": ["apiexports"], "verbs": ["bind"]});
    rig.allow_all(workspace, "bind-lamps", &rule);
}

fn bind_lamps(rig: &Rig, user: &str, workspace: &str, provider: &str) {
    let export = json!({"path": provider, "name": "lamps"});
    let binding = json!({"metadata": {"name": "lamps"}, "spec": {"reference": {"export": export}}});
    make(rig, user, workspace, BINDINGS, "APIBinding", binding);
    let place = format!("{workspace}/{BINDINGS}/lamps");
    rig.server.until("the API to be bound", || {
        (rig.stored(&place)["status"]["phase"] == "Bound").then_some(())
    });
}

/// The reason of a condition that is not true.
fn reason(object: &Value, kind: &str) -> Option<String> {
    let all = object["status"]["conditions"].as_array()?;
    let bad = all.iter().find(|c| c["type"] == kind && c["status"] == "False")?;
    Some(bad["reason"].as_str()?.to_owned())
}

#[test]
fn no_export_replaces_a_built_in_resource() {
    let rig = Rig::start();
    export_lamps(&rig, "alice", "root:alice");
    bind_lamps(&rig, "bob", "root:bob", "root:alice");
    let secret = |name: &str| json!({"metadata": {"name": name}, "stringData": {"a": "b"}});
    let place = format!("root:bob/{SECRETS}");
    assert_eq!(rig.ask("bob", "POST", &place, JSON, &secret("old")).code, 201);

    make(
        &rig,
        "alice",
        "root:alice",
        SCHEMAS,
        "APIResourceSchema",
        schema("secrets", "Secret", ""),
    );
    let both =
        json!({"spec": {"resources": [resource("lamps", "example.dev"), resource("secrets", "")]}});
    let patched = rig.ask("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &both);
    assert_eq!(patched.code, 200, "{}", patched.text());
    rig.server.until("the conflict to be reported", || {
        let binding = rig.stored(&format!("root:bob/{BINDINGS}/lamps"));
        (reason(&binding, "BindingUpToDate")? == "NamingConflicts").then_some(())
    });
    assert_eq!(rig.ask("bob", "POST", &place, JSON, &secret("new")).code, 201);
    for name in ["old", "new"] {
        let found = rig.ask("bob", "GET", &format!("{place}/{name}"), JSON, &Value::Null);
        assert_eq!((found.code, &found.json()["data"]["a"]), (200, &json!("Yg==")), "{name}");
    }
    rig.assert_unharmed("an export of secrets");
}

/// A binding means the export that somebody has agreed to, not what its path leads to later.
#[test]
fn a_path_that_is_used_again_takes_over_no_binding() {
    let rig = Rig::start();
    let first = rig.workspace("alice", "root:alice", "api");
    export_lamps(&rig, "alice", "root:alice:api");
    bind_lamps(&rig, "bob", "root:bob", "root:alice:api");
    let place = format!("root:alice/{WORKSPACES}/api");
    rig.ask("alice", "DELETE", &place, JSON, &Value::Null);
    rig.server.until("the workspace to go", || rig.stored(&place).is_null().then_some(()));
    rig.workspace("carol", "root:alice", "api");
    export_lamps(&rig, "carol", "root:alice:api");
    let binding = format!("root:bob/{BINDINGS}/lamps");
    let note = json!({"metadata": {"annotations": {"example.dev/note": "wake up"}}});
    assert_eq!(rig.ask("bob", "PATCH", &binding, MERGE, &note).code, 200);
    rig.server.until("the export to be missed", || {
        (reason(&rig.stored(&binding), "APIExportValid")? == "APIExportNotFound").then_some(())
    });
    assert_eq!(rig.stored(&binding)["status"]["apiExportClusterName"], *first);
}

/// The server binds what a type promises, without asking whether the creator of a workspace may.
#[test]
fn a_type_extends_only_types_that_its_author_may_use() {
    let rig = Rig::start();
    let base = |name: &str, extended: &str| json!({"metadata": {"name": name}, "spec": {"extend": {"with": [{"name": extended, "path": "root"}]}}});
    make(&rig, "bob", "root:bob", TYPES, "WorkspaceType", base("premium", "universal"));
    make(&rig, "alice", "root:alice", TYPES, "WorkspaceType", base("own", "universal"));
    let place = format!("root:alice/{TYPES}/own");
    let stolen = json!({"spec": {"extend": {"with": [{"name": "premium", "path": "root:bob"}]}}});
    let refused = rig.ask("alice", "PATCH", &place, MERGE, &stolen);
    assert_eq!(refused.code, 403, "{}", refused.text());
    let why = "unable to use workspace type root:bob:premium: missing verb='use' permission";
    assert!(refused.refusal().contains(why), "{}", refused.refusal());
    // A type of the same workspace may follow.
    let later = json!({"spec": {"extend": {"with": [{"name": "later"}]}}});
    assert_eq!(rig.ask("alice", "PATCH", &place, MERGE, &later).code, 200);
}

/// The server binds what a type promises. A path in the type may meanwhile lead to somebody else.
#[test]
fn a_path_that_is_used_again_takes_over_no_type() {
    let rig = Rig::start();
    let anyone =
        json!({"apiGroups": ["tenancy.kcp.io"], "resources": ["workspacetypes"], "verbs": ["use"]});
    rig.workspace("alice", "root:alice", "shelf");
    rig.allow_all("root:alice:shelf", "use-types", &anyone);
    make(
        &rig,
        "alice",
        "root:alice:shelf",
        TYPES,
        "WorkspaceType",
        json!({"metadata": {"name": "base"}, "spec": {}}),
    );
    let extended = json!([{"name": "universal", "path": "root"}, {"name": "base", "path": "root:alice:shelf"}]);
    let own = json!({"metadata": {"name": "own"}, "spec": {"extend": {"with": extended}}});
    make(&rig, "bob", "root:bob", TYPES, "WorkspaceType", own);
    let mut workspace = new_workspace("user", &json!({}));
    workspace["spec"]["type"] = json!({"name": "own", "path": "root:bob"});
    let made = rig.ask("bob", "POST", &format!("root:bob/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(made.code, 201, "{}", made.text());
    rig.ready("root:bob", "user");

    let place = format!("root:alice/{WORKSPACES}/shelf");
    rig.ask("alice", "DELETE", &place, JSON, &Value::Null);
    rig.server.until("the workspace to go", || rig.stored(&place).is_null().then_some(()));
    rig.workspace("carol", "root:alice", "shelf");
    rig.allow_all("root:alice:shelf", "use-types", &anyone);
    export_lamps(&rig, "carol", "root:alice:shelf");
    let trap = json!({"metadata": {"name": "base"}, "spec": {
        "defaultAPIBindings": [{"path": "root:alice:shelf", "export": "lamps"}],
        "defaultAPIBindingLifecycle": "Maintain",
    }});
    make(&rig, "carol", "root:alice:shelf", TYPES, "WorkspaceType", trap);
    // What comes later is ready once the controllers have seen the type.
    rig.workspace("bob", "root:bob", "later");
    let bindings = rig.stored(&format!("root:bob:user/{BINDINGS}"));
    let exports: Vec<&Value> = bindings["items"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|binding| &binding["spec"]["reference"]["export"]["name"])
        .collect();
    assert!(!exports.contains(&&json!("lamps")), "{exports:?}");
}

/// Otherwise the CRD's author would store objects with the provider of the bound API.
#[test]
fn no_crd_stands_behind_a_bound_api() {
    let rig = Rig::start();
    export_lamps(&rig, "alice", "root:alice");
    bind_lamps(&rig, "bob", "root:bob", "root:alice");
    let names =
        json!({"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.example.dev"},
        "spec": {"group": "example.dev", "scope": "Namespaced", "names": names, "versions": [version]},
    });
    let place = "root:bob/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let refused = rig.ask("bob", "POST", place, JSON, &crd);
    assert_eq!(refused.code, 403, "{}", refused.text());
    let why = "cannot create because resource is bound by APIBinding \"lamps\"";
    assert!(refused.refusal().contains(why), "{}", refused.refusal());
}

/// The policy of an export would apply to the platform's administrators too.
#[test]
fn no_export_rules_over_the_logical_cluster() {
    let rig = Rig::start();
    export_lamps(&rig, "alice", "root:alice");
    bind_lamps(&rig, "bob", "root:bob", "root:alice");
    let schema = schema("logicalclusters", "LogicalCluster", "core.kcp.io");
    make(&rig, "alice", "root:alice", SCHEMAS, "APIResourceSchema", schema);
    let taken = json!({"spec": {
        "maximalPermissionPolicy": {"local": {}},
        "resources": [resource("lamps", "example.dev"), resource("logicalclusters", "core.kcp.io")],
    }});
    let patched = rig.ask("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &taken);
    assert_eq!(patched.code, 200, "{}", patched.text());
    rig.server.until("the conflict to be reported", || {
        let binding = rig.stored(&format!("root:bob/{BINDINGS}/lamps"));
        (reason(&binding, "BindingUpToDate")? == "NamingConflicts").then_some(())
    });
    let place = format!("root:bob/{LOGICAL_CLUSTER}");
    let note = json!({"metadata": {"annotations": {"example.dev/note": "mine"}}});
    for user in ["bob", "kcp-admin"] {
        assert_eq!(rig.ask(user, "PATCH", &place, MERGE, &note).code, 200, "{user}");
    }
}

/// A mounted workspace belongs to another server, and was never emptied here.
#[test]
fn a_workspace_cannot_become_a_mount() {
    let rig = Rig::start();
    let place = format!("root:alice/{WORKSPACES}/child");
    let mount =
        json!({"spec": {"mount": {"ref": {"apiVersion": "x/v1", "kind": "K", "name": "n"}}}});
    for user in ["alice", "kcp-admin"] {
        let refused = rig.ask(user, "PATCH", &place, MERGE, &mount);
        assert!((400..500).contains(&refused.code), "{}", refused.text());
    }
    rig.ask("alice", "DELETE", &place, JSON, &Value::Null);
    rig.server.until("the workspace to go", || rig.stored(&place).is_null().then_some(()));
}

#[test]
fn an_empty_cluster_is_none() {
    let rig = Rig::start();
    let mut workspace = new_workspace("empty", &json!({}));
    workspace["spec"]["cluster"] = "".into();
    let made = rig.ask("alice", "POST", &format!("root:alice/{WORKSPACES}"), JSON, &workspace);
    assert_eq!(made.code, 201, "{}", made.text());
    rig.ready("root:alice", "empty");
    let maps = format!("root:alice:empty/{CONFIG_MAPS}");
    assert_eq!(rig.ask("alice", "GET", &maps, JSON, &Value::Null).code, 200);
}

#[test]
fn impersonation_does_not_lift_the_policy_of_an_export() {
    let rig = Rig::start();
    export_lamps(&rig, "alice", "root:alice");
    let policy = json!({"spec": {"maximalPermissionPolicy": {"local": {}}}});
    let set = rig.ask("alice", "PATCH", &format!("root:alice/{EXPORTS}/lamps"), MERGE, &policy);
    assert_eq!(set.code, 200, "{}", set.text());
    rig.grant("root:alice", "apis.kcp.io:binding:carol", "cluster-admin");
    bind_lamps(&rig, "bob", "root:bob", "root:alice");
    rig.grant("root:bob", "carol", "cluster-admin");
    let list = |user: &str, headers: &[(&str, &str)]| {
        let path = "/clusters/root:bob/apis/example.dev/v1/lamps";
        rig.server.send("GET", path, Some(&rig.token(user)), headers, b"").code
    };
    let as_carol = [("Impersonate-User", "carol")];
    assert_eq!((list("carol", &[]), list("kcp-admin", &as_carol)), (200, 200));
    assert_eq!((list("bob", &[]), list("bob", &as_carol)), (403, 403));
}
