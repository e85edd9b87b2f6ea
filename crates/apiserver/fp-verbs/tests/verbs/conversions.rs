//! Webhook conversion between `spec.watts` in the storage version v1 and `spec.power` in v2.

use std::sync::Arc;

use expect_test::{Expect, expect};
use fp_object::{Object, Value};
use fp_store::memory::MemoryStore;
use fp_verbs::webhook_client::{WebhookClient, WebhookResponse};
use parking_lot::Mutex;
use serde_json::json;

use crate::server::{Server, read_events};

const LAMPS: &str = "/apis/example.com/VERSION/namespaces/default/lamps";

fn crd() -> String {
    let version = |name: &str, storage: bool, spec: Value, field: &str| {
        json!({
            "name": name, "served": true, "storage": storage, "selectableFields": [{"jsonPath": field}],
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object", "properties": spec}}}},
        })
    };
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "versions": [
                version("v1", true, json!({"watts": {"type": "integer"}}), ".spec.watts"),
                version("v2", false, json!({"power": {"type": "string"}}), ".spec.power"),
            ],
            "conversion": {"strategy": "Webhook", "webhook": {
                "conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://lamps.example"},
            }},
        },
    })
    .to_string()
}

/// Returns a fake webhook and a log of its calls, each with the object count and the target
/// version.
fn webhook() -> (WebhookClient, Arc<Mutex<Vec<String>>>) {
    let calls: Arc<Mutex<Vec<String>>> = Arc::default();
    let log = calls.clone();
    let webhook_client: WebhookClient = Arc::new(move |webhook, body| {
        assert_eq!(webhook.url, "https://lamps.example");
        let review: Value = serde_json::from_slice(&body).expect("a review is JSON");
        let request = &review["request"];
        let to = request["desiredAPIVersion"].as_str().expect("a version").to_owned();
        let objects = request["objects"].as_array().expect("objects").clone();
        log.lock().push(format!("{} to {to}", objects.len()));
        let converted: Vec<Value> = objects.into_iter().map(|o| convert(o, &to)).collect();
        let broken = converted.iter().any(|o| o["metadata"]["name"] == "broken");
        let result = if broken {
            json!({"status": "Failure", "message": "the lamp is broken"})
        } else {
            json!({"status": "Success"})
        };
        let response = json!({
            "apiVersion": review["apiVersion"], "kind": "ConversionReview",
            "response": {"uid": request["uid"], "result": result, "convertedObjects": converted},
        });
        let body = response.to_string().into();
        Box::pin(async move { Ok(WebhookResponse { code: 200, body }) })
    });
    (webhook_client, calls)
}

fn convert(mut object: Value, to: &str) -> Value {
    object["apiVersion"] = to.into();
    let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else { return object };
    match (spec.remove("watts"), spec.remove("power")) {
        (Some(watts), _) => drop(spec.insert("power".into(), format!("{watts}W").into())),
        (_, Some(power)) => {
            let watts = power.as_str().and_then(|p| p.trim_end_matches('W').parse::<i64>().ok());
            spec.insert("watts".into(), watts.into());
        }
        (None, None) => {}
    }
    object
}

struct TestEnv {
    server: Server,
    calls: Arc<Mutex<Vec<String>>>,
}

impl TestEnv {
    async fn start() -> Self {
        let (webhook_client, calls) = webhook();
        let server = Server::start_with(MemoryStore::new(), &crd(), webhook_client).await;
        server.request("POST /api/v1/namespaces", r#"{"metadata":{"name":"default"}}"#).await;
        Self { server, calls }
    }

    /// Sends a request, and checks the response and the resulting webhook calls.
    async fn check(&self, line: &str, body: &str, want: Expect) {
        self.calls.lock().clear();
        let line = line.replace("LAMPS", LAMPS);
        let (line, version) = line.rsplit_once(" in ").expect("a version");
        let response = self.server.request(&line.replace("VERSION", version), body).await;
        let calls = self.calls.lock().join(", ");
        want.assert_eq(&format!("{response}\n[{calls}]"));
    }
}

fn lamp(name: &str, version: &str, spec: Value) -> String {
    let mut lamp = Object::new();
    lamp.insert("apiVersion".into(), format!("example.com/{version}").into());
    lamp.insert("kind".into(), "Lamp".into());
    lamp.insert("metadata".into(), json!({"name": name}));
    lamp.insert("spec".into(), spec);
    Value::Object(lamp).to_string()
}

#[tokio::test]
async fn converts_with_webhook() {
    let env = TestEnv::start().await;
    let check = async |line: &str, body: &str, want: Expect| env.check(line, body, want).await;
    check("POST LAMPS in v1", &lamp("a", "v1", json!({"watts": 40})), expect![[r#"
        201 {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"a","namespace":"default","resourceVersion":"2","uid":"U"},"spec":{"watts":40}}
        []"#]]).await;
    check("POST LAMPS in v2", &lamp("b", "v2", json!({"power": "60W"})), expect![[r#"
        201 {"apiVersion":"example.com/v2","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"b","namespace":"default","resourceVersion":"3","uid":"U"},"spec":{"power":"60W"}}
        [1 to example.com/v1, 1 to example.com/v2]"#]]).await;
    check("GET LAMPS/b in v1", "", expect![[r#"
        200 {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"b","namespace":"default","resourceVersion":"3","uid":"U"},"spec":{"watts":60}}
        []"#]]).await;
    check("GET LAMPS/a in v2", "", expect![[r#"
        200 {"apiVersion":"example.com/v2","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"a","namespace":"default","resourceVersion":"2","uid":"U"},"spec":{"power":"40W"}}
        [1 to example.com/v2]"#]]).await;
    // A list is converted in a single call.
    check(
        "GET LAMPS in v2",
        "",
        expect![[r#"
        200 [default/a@2 default/b@3] rv=3
        [2 to example.com/v2]"#]],
    )
    .await;
    // Field selectors refer to the requested version. The previous list has cached the conversions.
    check(
        "GET LAMPS?fieldSelector=spec.power%3D60W in v2",
        "",
        expect![[r#"
            200 [default/b@3] rv=3
            []"#]],
    )
    .await;
    check(
        "GET LAMPS?fieldSelector=spec.watts%3D40 in v1",
        "",
        expect![[r#"
        200 [default/a@2] rv=3
        []"#]],
    )
    .await;
    check(
        "GET LAMPS?fieldSelector=spec.watts%3D40 in v2",
        "",
        expect![[r#"
        400 BadRequest field label not supported: spec.watts
        []"#]],
    )
    .await;
    check("PATCH LAMPS/a merge in v2", r#"{"spec":{"power":"75W"}}"#, expect![[r#"
        200 {"apiVersion":"example.com/v2","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":2,"name":"a","namespace":"default","resourceVersion":"4","uid":"U"},"spec":{"power":"75W"}}
        [1 to example.com/v2, 1 to example.com/v1, 1 to example.com/v1, 1 to example.com/v1, 1 to example.com/v2]"#]]).await;
    check(
        "DELETE LAMPS?fieldSelector=spec.power%3D60W in v2",
        "",
        expect![[r#"
            200 [default/b@3] rv=4
            [1 to example.com/v2]"#]],
    )
    .await;
    check(
        "GET LAMPS in v1",
        "",
        expect![[r#"
        200 [default/a@4] rv=5
        []"#]],
    )
    .await;
}

#[tokio::test]
async fn watches_are_converted() {
    let env = TestEnv::start().await;
    let path = LAMPS.replace("VERSION", "v2");
    let line = format!("GET {path}?watch=1&resourceVersion=0&fieldSelector=spec.power%3D60W");
    let mut watch = env.server.watch(&line).await;
    for (name, watts) in [("a", 40), ("b", 60)] {
        let body = lamp(name, "v1", json!({"watts": watts}));
        env.server.request(&format!("POST {}", LAMPS.replace("VERSION", "v1")), &body).await;
    }
    let patch = format!("PATCH {}/b merge", LAMPS.replace("VERSION", "v1"));
    env.server.request(&patch, r#"{"spec":{"watts":5}}"#).await;
    expect![[r#"
        ADDED default/b@3
        DELETED default/b@4"#]]
    .assert_eq(&read_events(&mut watch, 2).await);
}

#[tokio::test]
async fn reports_webhook_failure() {
    let env = TestEnv::start().await;
    let check = async |line: &str, body: &str, want: Expect| env.check(line, body, want).await;
    check(
        "POST LAMPS in v2",
        &lamp("broken", "v2", json!({"power": "1W"})),
        expect![[r#"
        500  conversion webhook for example.com/v2, Kind=Lamp failed: the lamp is broken
        [1 to example.com/v1]"#]],
    )
    .await;
    // Requests in the storage version do not call the webhook.
    check("POST LAMPS in v1", &lamp("broken", "v1", json!({"watts": 1})), expect![[r#"
        201 {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"broken","namespace":"default","resourceVersion":"2","uid":"U"},"spec":{"watts":1}}
        []"#]]).await;
    check(
        "GET LAMPS in v2",
        "",
        expect![[r#"
        500  conversion webhook for example.com/v1, Kind=Lamp failed: the lamp is broken
        [1 to example.com/v2]"#]],
    )
    .await;
    check("GET LAMPS/broken in v1", "", expect![[r#"
        200 {"apiVersion":"example.com/v1","kind":"Lamp","metadata":{"annotations":{"kcp.io/cluster":"root"},"creationTimestamp":"T","generation":1,"name":"broken","namespace":"default","resourceVersion":"2","uid":"U"},"spec":{"watts":1}}
        []"#]]).await;
    check("DELETE LAMPS/broken in v1", "", expect![[r#"
        200 {"apiVersion":"v1","details":{"group":"example.com","kind":"lamps","name":"broken","uid":"U"},"kind":"Status","metadata":{},"status":"Success"}
        []"#]]).await;
}
