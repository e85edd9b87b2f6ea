//! Tests the audit log and the audit webhook.

use std::collections::HashSet;
use std::sync::Mutex;

use expect_test::expect;
use it::receiver::Receiver;
use it::{Files, Server};
use serde_json::{Value, json};

const CONFIG_MAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

pub fn policy_flag(files: &Files, rules: &str) -> String {
    let policy = format!(
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitManagedFields: true\nrules: [{rules}]"
    );
    format!("--audit-policy-file={}", files.write("policy.yaml", &policy))
}

/// Returns the server and the path of its audit log.
fn start(files: &Files, rules: &str) -> (Server, String) {
    let log = files.write("audit.log", "");
    (Server::start_with(&[&policy_flag(files, rules), &format!("--audit-log-path={log}")]), log)
}

/// Parses the events in an audit log, ignoring an incomplete last line.
fn events(log: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(log).expect("read the log");
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).expect("an event")).collect()
}

fn config_map(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"k": "v"}})
}

#[test]
fn events_follow_the_policy() {
    let files = Files::default();
    let rules =
        "{level: None, userGroups: ['system:masters']}, {level: None, nonResourceURLs: ['*']},
        {level: RequestResponse, verbs: [create, list], omitStages: [RequestReceived]},
        {level: Request, verbs: [patch]}, {level: Metadata}";
    let (mut server, log) = start(&files, rules);
    let (token, object) = (server.token("kcp-admin"), format!("{CONFIG_MAPS}/a"));
    server.admin("POST", CONFIG_MAPS, &config_map("a"));
    server.admin("POST", CONFIG_MAPS, &config_map("a"));
    server.admin("PATCH", &object, &json!({"kind": "ConfigMap"}));
    server.admin("GET", CONFIG_MAPS, &Value::Null);
    // A write that is reported as rejected must not have happened.
    assert_eq!(
        server.shard_admin("DELETE", &format!("{object}?includeObject=x"), &Value::Null).code,
        400
    );
    assert_eq!(server.shard_admin("GET", &object, &Value::Null).code, 200);
    server.send("GET", &object, Some("wrong"), &[], b"");
    server.send("GET", &object, Some(&token), &[("Impersonate-User", "bob")], b"");
    server.admin("GET", &format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=1"), &Value::Null);
    server.stop();
    let columns = "/stage /verb /objectRef/name /user/username /impersonatedUser/username /responseStatus/code \
        /requestObject/data /requestObject/kind /responseObject/kind /responseObject/metadata/managedFields \
        /annotations/kcp.io~1path /annotations/authorization.k8s.io~1decision \
        /annotations/request.auth.kcp.io~105-local-reason";
    let line = |event: &Value| {
        let values: Vec<_> =
            columns.split(' ').filter_map(|c| event.pointer(c)).map(Value::to_string).collect();
        values.join(" ").replace('"', "") + "\n"
    };
    expect![[r#"
        ResponseComplete create a kcp-admin 201 {k:v} ConfigMap root allow
        ResponseComplete create a kcp-admin 409 {k:v} Status root allow
        RequestReceived patch a kcp-admin root
        ResponseComplete patch a kcp-admin 200 ConfigMap root allow
        ResponseComplete list kcp-admin 200 ConfigMapList root allow
        ResponseStarted get a 401 root
        RequestReceived get a kcp-admin root
        ResponseComplete get a kcp-admin bob 403 root forbid no role allows it
        RequestReceived watch kcp-admin root
        ResponseStarted watch kcp-admin 200 root allow
        ResponseComplete watch kcp-admin 200 root allow
    "#]]
    .assert_eq(&events(&log).iter().map(line).collect::<String>());
}

#[test]
fn controller_writes_are_recorded() {
    let files = Files::default();
    let (server, log) = start(&files, "{level: Request, users: ['system:kcp:controllers']}");
    let cluster = server.create_workspace("team");
    let is_namespace_write = |event: &Value| {
        event["annotations"]["kcp.io/cluster"] == cluster
            && event["requestObject"]["kind"] == "Namespace"
    };
    server.wait_until("the event", || events(&log).into_iter().find(is_namespace_write));
}

#[test]
fn every_acknowledged_write_has_its_event_after_a_kill() {
    let files = Files::default();
    let (mut server, log) = start(&files, "{level: Metadata}");
    let (url, token) =
        (format!("{}{CONFIG_MAPS}", server.url), format!("Bearer {}", server.token("kcp-admin")));
    let acknowledged = Mutex::new(Vec::new());
    let write = |writer: u32| {
        let agent = it::agent();
        for name in (0..10_000).map(|n| format!("w{writer}-{n}")) {
            match agent.post(&url).header("Authorization", &token).send_json(config_map(&name)) {
                Ok(response) if response.status() == 201 => acknowledged.lock().unwrap().push(name),
                _ => return,
            }
        }
    };
    std::thread::scope(|threads| {
        for writer in 0..8 {
            threads.spawn(move || write(writer));
        }
        server.wait_until("some writes", || {
            (acknowledged.lock().unwrap().len() >= 100).then_some(())
        });
        server.kill();
    });
    let events = events(&log);
    let created = events.iter().filter(|event| event["responseStatus"]["code"] == 201);
    let recorded: HashSet<_> =
        created.filter_map(|event| event["objectRef"]["name"].as_str()).collect();
    for name in acknowledged.into_inner().unwrap() {
        assert!(recorded.contains(&*name), "{name} has no event");
    }
}

#[test]
fn only_strict_mode_rejects_a_write_that_cannot_be_recorded() {
    let files = Files::default();
    let policy = policy_flag(&files, "{level: Metadata, users: [kcp-admin]}");
    for (mode, want) in [("blocking", (201, 200)), ("blocking-strict", (500, 404))] {
        let server = Server::start_with(&[
            &policy,
            "--audit-log-path=/dev/full",
            &format!("--audit-log-mode={mode}"),
        ]);
        let created = server.admin("POST", CONFIG_MAPS, &config_map("a"));
        assert_eq!(
            (
                created.code,
                server.shard_admin("GET", &format!("{CONFIG_MAPS}/a"), &Value::Null).code
            ),
            want
        );
        let metrics = server.shard_admin("GET", "/metrics", &Value::Null).text();
        assert!(metrics.contains("apiserver_audit_error_total{plugin=\"log\"} 2\n"), "{metrics}");
    }
}

#[test]
fn webhook_batches_are_retried_and_flushed_at_shutdown() {
    let files = Files::default();
    let webhook = Receiver::start(&files, &[503, 413]).unwrap();
    let kubeconfig = json!({
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": webhook.url, "certificate-authority": "receiver.crt"}}],
        "users": [{"name": "a", "user": {"client-certificate": webhook.certificate, "client-key": webhook.key}}],
    });
    let mut server = Server::start_with(&[
        &policy_flag(
            &files,
            "{level: Metadata, users: [kcp-admin], omitStages: [RequestReceived]}",
        ),
        &format!("--audit-webhook-config-file={}", files.write("webhook", &kubeconfig.to_string())),
        "--audit-webhook-batch-max-size=2",
        "--audit-webhook-initial-backoff=10ms",
    ]);
    let batch = || {
        let list: Value = serde_json::from_slice(&webhook.next_request().1).expect("an EventList");
        let events = list["items"].as_array().into_iter().flatten();
        events.filter_map(|event| event["objectRef"]["name"].as_str()).collect::<String>()
    };
    for name in ["a", "b", "c"] {
        server.admin("POST", CONFIG_MAPS, &config_map(name));
    }
    assert_eq!([batch(), batch(), batch(), batch()], ["ab", "ab", "a", "b"]);
    server.stop();
    assert_eq!(batch(), "c");
}
