//! Server-side apply, and the managed fields after each type of write.

use expect_test::{Expect, expect};
use fp_base::{ClusterName, Gvr};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::Subresource;
use fp_verbs::local::ObjectRef;
use fp_verbs::response::Response;
use serde_json::json;

use crate::server::{Server, object, show};

/// Formats the status code, revision and content, followed by one line per field manager.
fn describe(code: u16, object: &Object) -> String {
    let mut out = format!("{code} @{}", object.resource_version());
    for part in ["data", "spec", "status"] {
        if let Some(value) = object.get(part) {
            out.push_str(&format!(" {part}={value}"));
        }
    }
    let entries = object.at(&["metadata", "managedFields"]).and_then(Value::as_array);
    let line = |entry: &Value| {
        let text = |key: &str| entry.get(key).and_then(Value::as_str).unwrap_or("");
        let sub = if text("subresource").is_empty() { "" } else { "/" };
        format!(
            "\n   {} {}{sub}{} {}: {}",
            text("manager"),
            text("operation"),
            text("subresource"),
            text("apiVersion"),
            entry["fieldsV1"]
        )
    };
    // Sort the lines. The entries are ordered by timestamp, which makes their order
    // timing-dependent.
    let mut lines: Vec<String> = entries.into_iter().flatten().map(line).collect();
    lines.sort();
    out.extend(lines);
    out
}

async fn check(script: &str, want: Expect) {
    let server = Server::start().await;
    let mut out = Vec::new();
    for line in script.lines().map(str::trim).filter(|l| !l.is_empty()) {
        let (head, body) = line.split_at(line.find(['{', '[']).unwrap_or(line.len()));
        let response = server.send(head, body.to_owned()).await;
        out.push(match &response.result {
            Ok(Response::Object { code, view }) => describe(*code, &object(view)),
            _ => show(response),
        });
    }
    want.assert_eq(&out.join("\n"));
}

#[tokio::test]
async fn apply_creates_updates_and_detects_conflicts() {
    check(
        r#"
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","data":{"k":"1","l":"1"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":"1","l":"1"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":"1","l":"1"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=y apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":"2"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=y&force=true apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":"2"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}
        PATCH /api/v1/namespaces/default/configmaps/a merge {"data":{"m":"3"}}
        PATCH /api/v1/namespaces/default/configmaps/a merge {"data":{"m":"3"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=y&dryRun=All apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=y apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","resourceVersion":"1"}}
        PATCH /api/v1/namespaces/default/configmaps/b?fieldManager=y apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"b","uid":"u"}}
        "#,
        expect![[r#"
            400 BadRequest the name of the object (a based on URL) was undeterminable: name must be provided
            201 @1 data={"k":"1","l":"1"}
               x Apply v1: {"f:data":{"f:k":{},"f:l":{}}}
            200 @1 data={"k":"1","l":"1"}
               x Apply v1: {"f:data":{"f:k":{},"f:l":{}}}
            409 Conflict Apply failed with 1 conflict: conflict with "x": .data.k
            200 @2 data={"k":"2","l":"1"}
               x Apply v1: {"f:data":{"f:l":{}}}
               y Apply v1: {"f:data":{"f:k":{}}}
            200 @3 data={"k":"2"}
               y Apply v1: {"f:data":{"f:k":{}}}
            200 @4 data={"k":"2","m":"3"}
               test Update v1: {"f:data":{"f:m":{}}}
               y Apply v1: {"f:data":{"f:k":{}}}
            200 @4 data={"k":"2","m":"3"}
               test Update v1: {"f:data":{"f:m":{}}}
               y Apply v1: {"f:data":{"f:k":{}}}
            200 @4 data={"m":"3"}
               test Update v1: {"f:data":{"f:m":{}}}
            409 Conflict Operation cannot be fulfilled on configmaps "a": the object has been modified; please apply your changes to the latest version and try again
            409 Conflict Operation cannot be fulfilled on configmaps "b": uid mismatch: the provided object specified uid u, and no existing object was found"#]],
    )
    .await;
}

#[tokio::test]
async fn every_write_updates_managed_fields() {
    check(
        r#"
        POST /apis/example.com/v1/namespaces/default/lamps?fieldManager=maker {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"name":"a","labels":{"l":"1"}},"spec":{"color":"red"},"status":{"lit":1}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a/status merge {"spec":{"color":"green"},"status":{"lit":1}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a/status?fieldManager=s apply {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"name":"a"},"status":{"lit":1}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a/scale?fieldManager=scaler merge {"spec":{"replicas":3}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a?fieldManager=x apply {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"name":"a"},"spec":{"bulbs":4}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a/scale?fieldManager=x apply {"apiVersion":"autoscaling/v1","kind":"Scale","metadata":{"name":"a"},"spec":{"replicas":5}}
        PATCH /apis/example.com/v1beta1/namespaces/default/lamps/a?fieldManager=old json-patch [{"op":"replace","path":"/spec/color","value":"green"}]
        PATCH /apis/example.com/v1/namespaces/default/lamps/a merge {"metadata":{"managedFields":[{}]}}
        "#,
        expect![[r#"
            201 @1 spec={"bulbs":1,"color":"red"}
               maker Update example.com/v1: {"f:metadata":{"f:labels":{".":{},"f:l":{}}},"f:spec":{".":{},"f:bulbs":{},"f:color":{}}}
            200 @2 spec={"bulbs":1,"color":"red"} status={"lit":1}
               maker Update example.com/v1: {"f:metadata":{"f:labels":{".":{},"f:l":{}}},"f:spec":{".":{},"f:bulbs":{},"f:color":{}}}
               test Update/status example.com/v1: {"f:status":{".":{},"f:lit":{}}}
            200 @3 spec={"bulbs":1,"color":"red"} status={"lit":1}
               maker Update example.com/v1: {"f:metadata":{"f:labels":{".":{},"f:l":{}}},"f:spec":{".":{},"f:bulbs":{},"f:color":{}}}
               s Apply/status example.com/v1: {"f:status":{"f:lit":{}}}
               test Update/status example.com/v1: {"f:status":{".":{},"f:lit":{}}}
            200 {"apiVersion":"autoscaling/v1","kind":"Scale","metadata":{"creationTimestamp":"T","name":"a","namespace":"default","resourceVersion":"4","uid":"U"},"spec":{"replicas":3},"status":{"replicas":1}}
            409 Conflict Apply failed with 1 conflict: conflict with "scaler" with subresource "scale" using example.com/v1: .spec.bulbs
            409 Conflict Apply failed with 1 conflict: conflict with "scaler" with subresource "scale" using autoscaling/v1: .spec.replicas
            200 @5 spec={"color":"green"}
               maker Update example.com/v1: {"f:metadata":{"f:labels":{".":{},"f:l":{}}},"f:spec":{}}
               old Update example.com/v1beta1: {"f:spec":{"f:color":{}}}
               s Apply/status example.com/v1: {"f:status":{"f:lit":{}}}
               scaler Update/scale example.com/v1: {"f:spec":{"f:bulbs":{}}}
               test Update/status example.com/v1: {"f:status":{".":{},"f:lit":{}}}
            200 @6 spec={"bulbs":1,"color":"green"}"#]],
    )
    .await;
}

#[tokio::test]
async fn rejects_invalid_applies() {
    check(
        r#"
        PATCH /api/v1/namespaces/default/configmaps/a apply {}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"Secret","metadata":{"name":"a"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"date":{}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":1}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"b"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","managedFields":[]}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x&fieldValidation=Strict apply {"apiVersion":"v1","kind":"ConfigMap","kind":"ConfigMap","metadata":{"name":"a"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply [1]
        PATCH /apis/example.com/v1/namespaces/default/lamps/a/status?fieldManager=x apply {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"name":"a"}}
        PATCH /apis/example.com/v1/namespaces/default/lamps/a?fieldManager=x apply {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"name":"a"},"spec":{"color":"blue"}}
        "#,
        expect![[r#"
            422 Invalid PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: is required for apply patch
            400 BadRequest invalid object type: /v1, Kind=Secret
            500  failed to create typed patch object (/a; /v1, Kind=ConfigMap): .date: field not declared in schema
            500  failed to create typed patch object (/a; /v1, Kind=ConfigMap): .data.k: expected string, got &value.valueUnstructured{Value:1}
            400 BadRequest the name of the object (b) does not match the name on the URL (a)
            400 BadRequest metadata.managedFields must be nil
            400 BadRequest error strict decoding YAML: duplicate field "kind"
            400 BadRequest error decoding YAML: json: cannot unmarshal array into Go value of type map[string]interface {}
            404 NotFound lamps.example.com "a" not found
            422 Invalid Lamp.example.com "a" is invalid: spec.color: Unsupported value: "blue": supported values: "red", "green""#]],
    )
    .await;
}

#[tokio::test]
async fn empty_list_resets_managed_fields() {
    check(
        r#"
        POST /api/v1/namespaces/default/configmaps {"metadata":{"name":"a"},"data":{"k":"1"}}
        PUT /api/v1/namespaces/default/configmaps/a {"metadata":{"name":"a","managedFields":[]},"data":{"k":"2"}}
        PUT /api/v1/namespaces/default/configmaps/a {"metadata":{"name":"a"},"data":{"k":"3"}}
        PATCH /api/v1/namespaces/default/configmaps/a?fieldManager=x apply {"apiVersion":"v1","kind":"ConfigMap","data":{"l":"1"},"metadata":{"name":"a"}}
        "#,
        expect![[r#"
            201 @1 data={"k":"1"}
               test Update v1: {"f:data":{".":{},"f:k":{}}}
            200 @2 data={"k":"2"}
            200 @3 data={"k":"3"}
            200 @4 data={"k":"3","l":"1"}
               before-first-apply Update v1: {"f:data":{".":{},"f:k":{}},"f:metadata":{"f:annotations":{".":{},"f:kcp.io/cluster":{}}}}
               x Apply v1: {"f:data":{"f:l":{}}}"#]],
    )
    .await;
}

#[tokio::test]
async fn internal_writes_use_kcp_manager() {
    let server = Server::start().await;
    let (client, root) = (server.client(), ClusterName::root());
    let gvr = Gvr::new("example.com", "v1", "lamps");
    let object_ref = ObjectRef { cluster: &root, gvr: &gvr, namespace: "default", name: "a" };
    let lamp = json!({"metadata": {"name": "a", "namespace": "default"}, "spec": {"color": "red"}, "status": {"lit": 1}});
    let created = client.create(&root, &gvr, lamp.as_object().expect("a map").clone()).await;
    let both = json!({"spec": {"bulbs": 2}, "status": {"lit": 2}});
    let changed = client.merge(object_ref, Subresource::MainAndStatus, &both).await;
    let lines =
        [created, changed].map(|object| describe(200, &object.expect("the write succeeds")));
    expect![[r#"
        200 @1 spec={"bulbs":1,"color":"red"} status={"lit":1}
           kcp Update example.com/v1: {"f:spec":{".":{},"f:bulbs":{},"f:color":{}}}
           kcp Update/status example.com/v1: {"f:status":{".":{},"f:lit":{}}}
        200 @2 spec={"bulbs":2,"color":"red"} status={"lit":2}
           kcp Update example.com/v1: {"f:spec":{".":{},"f:bulbs":{},"f:color":{}}}
           kcp Update/status example.com/v1: {"f:status":{".":{},"f:lit":{}}}"#]]
    .assert_eq(&lines.join("\n"));
}

/// An object that is too large with its managed fields is stored without them. An apply needs them
/// and is rejected instead.
#[tokio::test]
async fn drops_managed_fields_from_oversized_object() {
    const N_KEYS: usize = 20;
    let server = Server::start().await;
    let keys: Vec<String> = (0..N_KEYS).map(|n| format!("{n:050}")).collect();
    // This leaves a few hundred bytes after the metadata, and the managed fields need twice that.
    let large = "x".repeat(fp_store::VALUE_BYTES_MAX - 2_000);
    let rules = |text: &str| json!([{"verbs": ["get"], "apiGroups": [""], "resources": [text]}]);
    let config = |name: &str, text: &str| {
        let annotations: Object = keys.iter().map(|key| (key.clone(), json!("v"))).collect();
        let metadata = json!({"name": name, "annotations": annotations});
        let api_version = "rbac.authorization.k8s.io/v1";
        json!({"apiVersion": api_version, "kind": "ClusterRole", "metadata": metadata, "rules": rules(text)})
            .to_string()
    };
    let path = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let send = async |line: String, body: String| match server.send(&line, body).await.result {
        Ok(Response::Object { view, .. }) => {
            let object = object(&view);
            let managed = object.at(&["metadata", "managedFields"]).is_some();
            let n_bytes = object["rules"][0]["resources"][0].as_str().map_or(0, str::len);
            format!("{n_bytes} bytes, managed: {managed}")
        }
        Ok(_) => panic!("{line} did not return an object"),
        Err(status) => format!("{} {}", status.code, status.message),
    };
    let text = |n: usize, managed: bool| format!("{n} bytes, managed: {managed}");
    assert_eq!(send(format!("POST {path}"), config("a", "x")).await, text(1, true));
    assert_eq!(send(format!("POST {path}"), config("b", &large)).await, text(large.len(), false));
    let patch = json!({"rules": rules(&large)}).to_string();
    let patched = send(format!("PATCH {path}/a merge"), patch).await;
    assert_eq!(patched, text(large.len(), false));
    let applied = send(format!("PATCH {path}/c?fieldManager=m apply"), config("c", &large)).await;
    assert!(applied.starts_with("413 "), "{applied}");
    // An object that is too large even without managed fields is rejected.
    let huge = "x".repeat(fp_store::VALUE_BYTES_MAX);
    assert!(send(format!("POST {path}"), config("d", &huge)).await.starts_with("413 "));
}
