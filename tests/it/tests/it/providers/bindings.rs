//! Tests the life cycle of bindings, and the conditions that explain delays.

use serde_json::{Value, json};

use super::fixture::{
    BINDINGS, EXPORTS, Fixture, LAMPS, SCHEMAS, assert_forbidden, binding, claim, lamp, names,
    object, schema,
};

const TYPES: &str = "apis/tenancy.kcp.io/v1alpha1/workspacetypes";
const WORKSPACES: &str = "apis/tenancy.kcp.io/v1alpha1/workspaces";
const SLICES: &str = "apis/apis.kcp.io/v1alpha1/apiexportendpointslices";
const PARTITIONS: &str = "apis/topology.kcp.io/v1alpha1/partitions";
const SETS: &str = "apis/topology.kcp.io/v1alpha1/partitionsets";

fn await_value(f: &Fixture, cluster: &str, path: &str, pointer: &str, want: Value) {
    f.server.wait_until(&format!("{path} to have {want} at {pointer}"), || {
        (f.get(cluster, path).pointer(pointer).unwrap_or(&Value::Null) == &want).then_some(())
    });
}

#[test]
fn a_terminating_binding_waits_for_the_provider() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    let mut desk = lamp("desk");
    desk["metadata"]["finalizers"] = json!(["example.dev/unplug"]);
    f.create(&shop, LAMPS, desk);
    let bound = format!("{BINDINGS}/lamps");
    f.delete(&shop, &bound);
    assert!(
        f.await_condition(&shop, &bound, "BindingResourceDeleteSuccess", "SomeFinalizersRemain")
            .contains("example.dev/unplug")
    );
    assert_forbidden(f.provide("POST", &shop, LAMPS, lamp("new")), "terminating");
    assert_eq!(f.names(&shop, LAMPS), ["desk"]);
    let mut events = f.watch("*", BINDINGS);
    f.provide("PATCH", &shop, &format!("{LAMPS}/desk"), json!({"metadata": {"finalizers": null}}));
    assert!(events.any(|event| event["type"] == "DELETED"));
}

#[test]
fn bindings_follow_new_storage_versions_and_extra_annotations() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("desk"));
    let mut next = schema("lamps");
    let (mut v1, mut v2) =
        (next["spec"]["versions"][0].clone(), next["spec"]["versions"][0].take());
    (v1["storage"], v2["name"]) = (false.into(), "v2".into());
    next["metadata"]["name"] = "v2.lamps.example.dev".into();
    next["spec"]["versions"] = json!([v1, v2]);
    next["spec"]["conversion"] = json!({"strategy": "None"});
    f.create(&f.provider, SCHEMAS, next);

    let [export, bound] = [EXPORTS, BINDINGS].map(|path| format!("{path}/lamps"));
    let mut spec = f.get(&f.provider, &export)["spec"].take();
    spec["resources"][0]["schema"] = "v2.lamps.example.dev".into();
    let mut events = f.watch("*", LAMPS);
    for note in [json!("hello"), Value::Null] {
        let annotations = json!({"extra.apis.kcp.io/note": note});
        f.admin(
            "PATCH",
            &f.provider,
            &export,
            json!({"metadata": {"annotations": annotations}, "spec": spec}),
        );
        await_value(&f, &shop, &bound, "/metadata/annotations/extra.apis.kcp.io~1note", note);
    }
    assert_eq!(events.next(), None);
    await_value(&f, &shop, &bound, "/status/boundResources/0/storageVersions", json!(["v1", "v2"]));
    assert_eq!(
        f.read("*", "apis/example.dev/v2/lamps").json()["items"][0]["apiVersion"],
        "example.dev/v2"
    );
}

#[test]
fn a_workspace_names_what_it_waits_for() {
    let f = Fixture::start(json!([]));
    let spec = json!({
        "defaultAPIBindings": [{"path": "root", "export": "bulbs"}],
        "defaultAPIBindingLifecycle": "Maintain", "terminator": true,
    });
    f.create("root", TYPES, object(TYPES, "WorkspaceType", "lit", spec));
    f.create(
        "root",
        WORKSPACES,
        object(WORKSPACES, "Workspace", "w", json!({"type": {"name": "lit", "path": "root"}})),
    );
    let path = format!("{WORKSPACES}/w");
    let mentions = |text: &str| {
        f.server.wait_until(text, || {
            f.await_condition("root", &path, "WorkspaceInitialized", "InitializerExists")
                .contains(text)
                .then_some(())
        })
    };
    mentions("root:bulbs does not exist");
    f.export("root", "bulbs", json!([]));
    mentions("\"v1.bulbs.example.dev\" not found");
    f.create("root", SCHEMAS, schema("bulbs"));
    f.await_condition("root", &path, "WorkspaceInitialized", "True");

    // `Maintain` accepts the claims that the export adds later.
    f.admin(
        "PATCH",
        "root",
        &format!("{EXPORTS}/bulbs"),
        json!({"spec": {"permissionClaims": [claim("secrets")]}}),
    );
    await_value(
        &f,
        "root:w",
        BINDINGS,
        "/items/0/status/appliedPermissionClaims/0/resource",
        json!("secrets"),
    );

    // It does not override a rejection.
    let bound = names(&f.get("root:w", BINDINGS)).remove(0);
    f.server.kubectl_ok(&[
        "kcp",
        "claims",
        "reject",
        &bound,
        "--resource=secrets",
        "-w",
        ":root:w",
    ]);
    let claims = ["secrets", "events"].map(claim);
    f.admin(
        "PATCH",
        "root",
        &format!("{EXPORTS}/bulbs"),
        json!({"spec": {"permissionClaims": claims}}),
    );
    await_value(
        &f,
        "root:w",
        BINDINGS,
        "/items/0/spec/permissionClaims/1/state",
        json!("Accepted"),
    );
    await_value(
        &f,
        "root:w",
        BINDINGS,
        "/items/0/spec/permissionClaims/0/state",
        json!("Rejected"),
    );

    f.delete("root", &path);
    assert!(
        f.await_condition("root", &path, "WorkspaceContentDeleted", "TerminatorExists")
            .contains("root:lit")
    );
}

#[test]
fn a_slice_of_a_generated_partition_follows_the_bindings() {
    let f = Fixture::start(json!([]));
    let (provider, set, slice) = (&f.provider, format!("{SETS}/all"), format!("{SLICES}/part"));
    f.create(provider, SETS, object(SETS, "PartitionSet", "all", json!({"dimensions": ["name"]})));
    await_value(&f, provider, &set, "/status/count", json!(1));
    let [partition] = &names(&f.get(provider, PARTITIONS))[..] else {
        panic!("expected one partition")
    };
    let spec = json!({"export": {"name": "lamps"}, "partition": partition});
    f.create(provider, SLICES, object(SLICES, "APIExportEndpointSlice", "part", spec));
    await_value(&f, provider, &slice, "/status/shardSelector", json!("name=root"));

    let shop = f.consumer("shop", json!([]));
    let url = format!("{}/services/apiexport/{provider}/lamps", f.server.url);
    await_value(&f, provider, &slice, "/status/endpoints", json!([{"url": url}]));
    f.delete(&shop, &format!("{BINDINGS}/lamps"));
    await_value(&f, provider, &slice, "/status/endpoints", Value::Null);

    f.admin("PATCH", provider, &set, json!({"spec": {"dimensions": ["unknown"]}}));
    f.await_condition(provider, &slice, "PartitionValid", "PartitionInvalidReference");
}

#[test]
fn objects_survive_a_hand_over_and_a_change_of_scope() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("desk"));
    let [export, bound] = [EXPORTS, BINDINGS].map(|path| format!("{path}/next"));
    let mut spec = f.get(&f.provider, &format!("{EXPORTS}/lamps"))["spec"].take();
    f.create(&f.provider, EXPORTS, object(EXPORTS, "APIExport", "next", spec.clone()));
    f.create(&shop, BINDINGS, binding(&f.provider, "next", json!([])));
    f.await_condition(&shop, &bound, "Ready", "NamingConflicts");
    f.delete(&shop, &format!("{BINDINGS}/lamps"));
    f.await_condition(&shop, &bound, "Ready", "True");

    let mut global = schema("lamps");
    global["metadata"]["name"] = "v2.lamps.example.dev".into();
    global["spec"]["scope"] = "Cluster".into();
    spec["resources"][0]["schema"] =
        f.create(&f.provider, SCHEMAS, global)["metadata"]["name"].take();
    f.admin("PATCH", &f.provider, &export, json!({"spec": spec}));
    f.await_condition(&shop, &bound, "APIExportValid", "ScopeChanged");
    assert_eq!(names(&f.get(&shop, LAMPS)), ["desk"]);
}

#[test]
fn a_consumer_can_remove_the_finalizers_of_a_deleted_export() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("desk"));
    let patch = |body| f.server.admin("PATCH", &format!("/clusters/{shop}/{LAMPS}/desk"), &body);
    assert_eq!(patch(json!({"metadata": {"finalizers": ["example.dev/unplug"]}})).code, 200);
    f.delete(&f.provider, &format!("{EXPORTS}/lamps"));
    assert_forbidden(
        patch(json!({"metadata": {"finalizers": null}, "spec": {"n": 2}})),
        "the APIExport no longer exists",
    );
    assert_eq!(patch(json!({"metadata": {"finalizers": null}})).code, 200);
}
