//! Tests for `LocalClient`.

use expect_test::expect;
use fp_base::{ClusterName, ClusterScope, Gvr};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::Subresource;
use fp_verbs::local::{ObjectRef, Preconditions};
use fp_verbs::write::delete::DeleteOutcome;
use serde_json::json;

use crate::server::Server;

fn object(value: Value) -> Object {
    value.as_object().expect("an object").clone()
}

#[tokio::test]
async fn writes_and_reads() {
    let server = Server::start().await;
    let (client, root) = (server.client(), ClusterName::root());
    let gvr = Gvr::new("", "v1", "configmaps");
    let object_ref = ObjectRef { cluster: &root, gvr: &gvr, namespace: "default", name: "a" };
    let body = object(
        json!({ "metadata": { "name": "a", "namespace": "default" }, "data": { "k": "v" } }),
    );
    let created = client.create(&root, &gvr, body).await.expect("create");
    client
        .merge(object_ref, Subresource::Main, &json!({ "data": { "n": "1" } }))
        .await
        .expect("merge");
    let stale = client.update(&root, &gvr, created).await.expect_err("the object has changed");
    let changed =
        client.merge(object_ref, Subresource::Main, &json!({ "data": null })).await.expect("merge");
    let listed = client.list(&ClusterScope::All, &gvr, None).await.expect("list").len();
    let wrong = Preconditions { uid: Some("x".into()), ..Preconditions::default() };
    let error = client.delete(object_ref, wrong).await.err().expect("the uid does not match");
    let outcome = client.delete(object_ref, Preconditions::default()).await.expect("delete");
    let lines = [
        format!("{} {}", stale.code, stale.message),
        format!("data={:?} listed={listed}", changed.get("data")),
        error.code.to_string(),
        format!("removed={}", matches!(outcome, DeleteOutcome::Removed(_))),
        client.get(object_ref).await.expect_err("gone").message,
    ];
    expect![[r#"
        409 Operation cannot be fulfilled on configmaps "a": the object has been modified; please apply your changes to the latest version and try again
        data=None listed=1
        409
        removed=true
        configmaps "a" not found"#]].assert_eq(&lines.join("\n"));
}

#[tokio::test]
async fn updates_spec_and_status_in_one_write() {
    let server = Server::start().await;
    let (client, root) = (server.client(), ClusterName::root());
    let gvr = Gvr::new("example.com", "v1", "lamps");
    let lamp = object(json!({
        "metadata": { "name": "a", "namespace": "default" },
        "spec": { "color": "red" },
        "status": { "lit": 1 },
    }));
    let mut lamp = client.create(&root, &gvr, lamp).await.expect("create");
    let mut lines = Vec::new();
    let mut record = |lamp: &Object| {
        let (revision, generation) = (lamp.resource_version(), lamp.generation());
        let (spec, status) = (lamp.get("spec"), lamp.get("status"));
        lines.push(format!("{revision} generation {generation} {spec:?} {status:?}"));
    };
    record(&lamp);
    lamp.insert("status".into(), json!({ "lit": 2 }));
    lamp = client.update_with_status(&root, &gvr, lamp).await.expect("update only the status");
    record(&lamp);
    lamp.insert("spec".into(), json!({ "color": "green" }));
    lamp.insert("status".into(), json!({ "lit": 3 }));
    lamp = client.update_with_status(&root, &gvr, lamp).await.expect("both");
    record(&lamp);
    lamp.insert("status".into(), json!({ "lit": "no number" }));
    let error =
        client.update_with_status(&root, &gvr, lamp).await.expect_err("the status is invalid");
    lines.push(error.message);
    expect![[r#"
        1 generation 1 Some(Object {"bulbs": Number(1), "color": String("red")}) Some(Object {"lit": Number(1)})
        2 generation 1 Some(Object {"bulbs": Number(1), "color": String("red")}) Some(Object {"lit": Number(2)})
        3 generation 2 Some(Object {"bulbs": Number(1), "color": String("green")}) Some(Object {"lit": Number(3)})
        Lamp.example.com "a" is invalid: [status.lit: Invalid value: "string": status.lit in body must be of type integer: "string", .status.lit: Invalid value: 0: .status.lit accessor error: "no number" is of the wrong type, expected int64]"#]].assert_eq(&lines.join("\n"));
}

#[tokio::test]
async fn rejects_write_from_stale_epoch() {
    let server = Server::start().await;
    let (client, root) = (server.client(), ClusterName::root());
    let gvr = Gvr::new("", "v1", "configmaps");
    let configmap =
        |name: &str| object(json!({ "metadata": { "name": name, "namespace": "default" } }));
    let epoch = client.create(&root, &gvr, configmap("epoch")).await.expect("create");
    let revision = fp_base::Revision(epoch.resource_version().parse().expect("a number"));
    let object_ref = ObjectRef { cluster: &root, gvr: &gvr, namespace: "default", name: "epoch" };
    let leader = client.while_unchanged(object_ref, revision).expect("a built-in");
    leader.create(&root, &gvr, configmap("a")).await.expect("the epoch is unchanged");
    client
        .merge(object_ref, Subresource::Main, &json!({ "data": { "leader": "other" } }))
        .await
        .expect("merge");
    let error =
        leader.create(&root, &gvr, configmap("b")).await.expect_err("the epoch has changed");
    expect![[
        r#"Operation cannot be fulfilled on configmaps "b": this server is no longer the leader"#
    ]]
    .assert_eq(&error.message);
}
