//! Tests the authentication and authorization webhooks.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use it::https::{ClientAuth, HttpsServer, Reply};

use super::*;

/// A webhook that records the specs of its reviews.
struct Webhook {
    kubeconfig: String,
    specs: Arc<Mutex<Vec<Value>>>,
}

impl Webhook {
    fn start(files: &Files, answer: fn(&Value) -> Reply) -> Self {
        let specs = Arc::new(Mutex::new(Vec::new()));
        let recorded = specs.clone();
        let server = HttpsServer::start(ClientAuth::None, move |request| {
            let review: Value = serde_json::from_slice(&request.body).expect("JSON");
            recorded.lock().expect("a lock").push(review["spec"].clone());
            answer(&review["spec"])
        });
        let server = server.expect("start a webhook");
        let cluster = json!({"server": server.url, "certificate-authority": files.write("ca.crt", &server.certificate)});
        let kubeconfig = json!({
            "clusters": [{"name": "w", "cluster": cluster}],
            "contexts": [{"name": "w", "context": {"cluster": "w"}}],
            "current-context": "w",
        });
        Self { kubeconfig: files.write("webhook.kubeconfig", &kubeconfig.to_string()), specs }
    }

    fn take_specs(&self) -> Vec<Value> {
        std::mem::take(&mut self.specs.lock().expect("a lock"))
    }
}

fn status(status: Value) -> Reply {
    Reply::new(200, json!({"status": status}))
}

#[test]
fn token_webhook_authenticates_and_is_cached() {
    let files = Files::default();
    let webhook = Webhook::start(&files, |spec| match spec["token"].as_str() {
        Some("good") => {
            status(json!({"authenticated": true, "user": {"username": "ann", "groups": null}}))
        }
        Some("elsewhere") => {
            status(json!({"authenticated": true, "user": {"username": "ann"}, "audiences": ["x"]}))
        }
        Some("broken") => Reply::new(500, ""),
        token => status(json!({"error": format!("unknown token {token:?}")})),
    });
    let server = Server::start_with(&[&format!(
        "--authentication-token-webhook-config-file={}",
        webhook.kubeconfig
    )]);
    let root = Workspace::root(&server);
    root.grant("User:ann", "cluster-admin");
    let codes =
        ["good", "good", "hunter2", "hunter2", "elsewhere"].map(|token| root.read_as(token));
    assert_eq!(codes, [200, 200, 401, 401, 401]);
    let specs = webhook.take_specs();
    assert_eq!(specs[0], json!({"token": "good", "audiences": ["https://kcp.default.svc"]}));
    assert_eq!(specs.len(), 3);
    assert_contains(&root.review("broken", &[])["error"].to_string(), "webhook did not answer");
    assert!(!server.log().contains("hunter2"));
}

fn start_authorizer(files: &Files, order: &str) -> (Server, Webhook) {
    let webhook = Webhook::start(files, |spec| match spec["user"].as_str() {
        Some("allowed") => status(json!({"allowed": true})),
        Some("denied") => status(json!({"denied": true, "reason": "not in the graph"})),
        Some("stuck") => {
            std::thread::sleep(Duration::from_secs(60));
            status(json!({"allowed": true}))
        }
        _ => status(json!({"allowed": false})),
    });
    let tokens =
        ["allowed", "denied", "stuck", "other"].map(|name| format!("{name},{name},1\n")).concat();
    let server = Server::start_with(&[
        &format!("--token-auth-file={}", files.write("tokens.csv", &tokens)),
        &format!("--authorization-webhook-config-file={}", webhook.kubeconfig),
        &format!("--authorization-order=AlwaysAllowGroups,AlwaysAllowPaths,{order}"),
    ]);
    (server, webhook)
}

#[test]
fn authorizers_are_asked_in_order() {
    for (order, want) in [("RBAC,Webhook", [200, 200, 403]), ("Webhook,RBAC", [200, 403, 403])] {
        let (server, _webhook) = start_authorizer(&Files::default(), order);
        let root = Workspace::root(&server);
        root.grant("User:denied", "cluster-admin");
        assert_eq!(
            ["allowed", "denied", "other"].map(|token| root.read_as(token)),
            want,
            "{order}"
        );
    }
}

#[test]
fn authorization_webhook_sees_the_cluster_and_respects_scopes() {
    let (server, webhook) = start_authorizer(&Files::default(), "RBAC,Webhook");
    let root = Workspace::root(&server);
    assert_eq!([root.read_as("allowed"), root.read_as("allowed")], [200, 200]);
    let want = json!({
        "user": "allowed", "uid": "1", "group": ["system:authenticated"],
        "extra": {"authorization.kcp.io/cluster-name": ["root"], "authorization.kubernetes.io/cluster-name": ["root"]},
        "resourceAttributes": {"namespace": "default", "verb": "list", "version": "v1", "resource": "configmaps"},
    });
    assert_eq!(webhook.take_specs(), [want]);
    assert_contains(&root.send("denied", "GET", SECRETS, Value::Null).text(), "not in the graph");

    let is_allowed = |user: &str, extra: Value| {
        let spec = json!({"user": user, "extra": extra, "nonResourceAttributes": {"verb": "get", "path": "/x"}});
        root.create("apis/authorization.k8s.io/v1/subjectaccessreviews", json!({"spec": spec}))["status"]
            ["allowed"]
            == true
    };
    assert!(!is_allowed("allowed", json!({"authentication.kcp.io/scopes": ["cluster:other"]})));
    assert!(is_allowed(
        "other",
        json!({"authorization.kcp.io/warrant": [r#"{"user":"allowed"}"#]})
    ));
}

#[test]
fn hanging_webhook_only_delays_its_own_requests() {
    let (server, webhook) = start_authorizer(&Files::default(), "RBAC,Webhook");
    let (root, started) = (Workspace::root(&server), Instant::now());
    std::thread::scope(|scope| {
        let stuck: Vec<_> = (0..8)
            .map(|_| scope.spawn(|| root.send("stuck", "GET", SECRETS, Value::Null)))
            .collect();
        server.wait_until("a call", || webhook.take_specs().pop());
        assert_eq!(root.read_as("allowed"), 200);
        assert!(stuck.iter().any(|request| !request.is_finished()));
        for request in stuck {
            let response = request.join().expect("join the thread");
            assert_eq!(response.code, 500);
            assert_contains(&response.text(), "the authorization webhook did not answer");
        }
    });
    assert!(started.elapsed() < Duration::from_secs(25));
}
