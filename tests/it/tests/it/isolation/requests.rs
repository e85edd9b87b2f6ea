//! Tests small requests that cause a lot of work.

use std::time::Duration;

use serde_json::{Value, json};

use super::costly::{CRDS, crd};
use super::{Fixture, JSON, ROLE_BINDINGS};

const ROLES: &str = "apis/rbac.authorization.k8s.io/v1/clusterroles";
const AUTHORIZATION: &str = "apis/authorization.k8s.io/v1";

impl Fixture {
    /// Sends a request as alice in her workspace, asserts the status code and returns the body.
    fn send_as_alice(&self, method: &str, url: &str, body: &Value, want: u16) -> String {
        let response = self.send("alice", method, &format!("root:alice/{url}"), JSON, body);
        let text = response.text();
        assert_eq!(response.code, want, "{method} {url}: {text:.500}");
        text
    }

    /// Asserts that bob is not delayed while four threads run `work` concurrently.
    fn assert_no_delay(&self, what: &str, work: impl Fn() + Sync) {
        let longest = self.longest_wait(|| {
            std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(&work))));
        });
        assert!(longest < Duration::from_secs(5), "{what}: bob waited for {longest:?}");
    }
}

fn json_array(n: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..n).map(item).collect()
}

#[test]
fn large_access_reviews_do_not_delay_others() {
    let fixture = Fixture::start();
    let group = "rbac.authorization.k8s.io";
    let rules = json_array(
        10_000,
        |n| json!({"apiGroups": [format!("g{n}")], "resources": ["*"], "verbs": ["get"]}),
    );
    fixture.send_as_alice(
        "POST",
        ROLES,
        &json!({"metadata": {"name": "long"}, "rules": rules}),
        201,
    );
    let binding = json!({
        "metadata": {"name": "long"},
        "subjects": json_array(10_000, |n| json!({"kind": "Group", "apiGroup": group, "name": format!("g{n}")})),
        "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": "long"},
    });
    fixture.send_as_alice("POST", ROLE_BINDINGS, &binding, 201);
    let review = json!({"spec": {
        "user": "nobody", "groups": json_array(20_000, |n| json!(format!("h{n}"))),
        "resourceAttributes": {"verb": "get", "resource": "secrets"},
    }});
    let rules_review = json!({"spec": {"namespace": "default"}});
    fixture.assert_no_delay("reviews", || {
        for _ in 0..2 {
            let response = fixture.send_as_alice(
                "POST",
                &format!("{AUTHORIZATION}/subjectaccessreviews"),
                &review,
                201,
            );
            assert!(response.contains(r#""allowed":false"#), "{response:.500}");
            fixture.send_as_alice(
                "POST",
                &format!("{AUTHORIZATION}/selfsubjectrulesreviews"),
                &rules_review,
                201,
            );
        }
    });
}

/// Regression test: reconciling many large aggregated roles held up other workspaces.
#[test]
fn role_aggregation_does_not_delay_workspace_creation() {
    let fixture = Fixture::start();
    let rules = json_array(
        5_000,
        |n| json!({"apiGroups": [format!("g{n}")], "resources": ["a"], "verbs": ["get"]}),
    );
    let part =
        json!({"metadata": {"name": "part", "labels": {"part": "yes"}}, "rules": rules.clone()});
    fixture.send_as_alice("POST", ROLES, &part, 201);
    let selectors = json!([{"matchLabels": {"part": "yes"}}]);
    for n in 0..4 {
        let aggregated = json!({
            "metadata": {"name": format!("whole{n}")}, "rules": [],
            "aggregationRule": {"clusterRoleSelectors": selectors},
        });
        fixture.send_as_alice("POST", ROLES, &aggregated, 201);
    }
    // This times out if the controllers are blocked.
    fixture.create_workspace("kcp-admin", "root:bob", "beside");
}

#[test]
fn large_enums_do_not_delay_others() {
    let fixture = Fixture::start();
    let texts =
        json!({"type": "string", "enum": json_array(20_000, |n| json!(format!("value-{n}")))});
    let numbers = json!({"type": "integer", "enum": json_array(20_000, |n| json!(n))});
    // An unknown string fails the first branch with an error that lists all values. That error is
    // then discarded.
    let loose = json!({"type": "string", "anyOf": [{"enum": texts["enum"]}, {"minLength": 1}]});
    let list = |item: &Value| json!({"type": "array", "items": item});
    let lists = json!({"texts": list(&texts), "numbers": list(&numbers), "loose": list(&loose)});
    let spec = json!({"type": "object", "properties": lists});
    fixture.send_as_alice("POST", CRDS, &crd("choices", "Choice", &spec), 201);
    fixture.wait_until_established("choices");
    let choose = |field: &str, n_items, value: Value, want| {
        let choice = json!({
            "apiVersion": "busy.example.dev/v1", "kind": "Choice", "metadata": {"generateName": "c-"},
            "spec": {field: vec![value; n_items]},
        });
        fixture.send_as_alice("POST", "apis/busy.example.dev/v1/choices", &choice, want)
    };
    fixture.assert_no_delay("enumerations", || {
        choose("texts", 10_000, "value-19999".into(), 201);
        choose("loose", 10_000, "none".into(), 201);
        let errors = choose("texts", 1_000, "none".into(), 422);
        assert!(errors.len() < 2 << 20, "the errors have {} bytes", errors.len());
        let rejected = choose("numbers", 100_000, 19_999.into(), 422);
        assert!(rejected.contains("takes too much work to validate"), "{rejected:.500}");
    });
}

#[test]
fn long_rules_and_scopes_cost_little() {
    let fixture = Fixture::start();
    let verbs = json_array(100_000, |n| format!("v{n}").into());
    fixture.create_role(
        "root:alice",
        "long",
        &json!([{"nonResourceURLs": ["/x"], "verbs": verbs}]),
    );
    let group = "rbac.authorization.k8s.io";
    let binding = json!({
        "metadata": {"generateName": "long-"},
        "subjects": [{"kind": "Group", "apiGroup": group, "name": "system:unauthenticated"}],
        "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": "long"},
    });
    for _ in 0..300 {
        fixture.server.shard_admin(
            "POST",
            &format!("/clusters/root:alice/{ROLE_BINDINGS}"),
            &binding,
        );
    }
    let (_, cost) =
        fixture.server.measure(|| fixture.server.get_anonymous("/clusters/root:alice/api"));
    cost.assert_within_slack("a long rule with many bindings", 10, 16);
    let scopes = ["cluster:,".repeat(8000), ",".repeat(72_000)];
    let review = json!({"spec": {
        "user": "x", "groups": ["system:authenticated"], "extra": {"authentication.kcp.io/scopes": scopes},
        "resourceAttributes": {"verb": "get", "resource": "secrets"},
    }});
    let url = format!("{AUTHORIZATION}/subjectaccessreviews");
    fixture
        .server
        .measure(|| fixture.send_as_alice("POST", &url, &review, 201))
        .1
        .assert_within_slack("scopes", 50, 16);
}

#[test]
fn a_tenant_cannot_fill_the_server_with_workspaces_or_aggregation() {
    let fixture = Fixture::start_with(&["--max-workspace-mib=12", "--max-total-mib=20"]);
    let rules = json!([{"nonResourceURLs": ["/x"], "verbs": ["get"]}]);
    let selector = json!({"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]});
    fixture.send_as_alice(
        "POST",
        ROLES,
        &json!({"metadata": {"name": "sum"}, "aggregationRule": selector}),
        201,
    );
    let map = json!({"metadata": {"generateName": "x"}, "data": {"x": "x".repeat(900_000)}});
    let create = |user, workspace| {
        fixture.send(user, "POST", &format!("{workspace}/{}", super::CONFIG_MAPS), JSON, &map).code
    };
    for workspace in ["root:alice", "root:alice:child"] {
        assert!((0..20).any(|_| create("alice", workspace) == 403));
    }
    assert_eq!(create("bob", "root:bob"), 201);
    let part = json!({"metadata": {"name": "part", "labels": {"a": "b"}}, "rules": rules});
    assert_eq!(
        fixture.server.shard_admin("POST", &format!("/clusters/root:alice/{ROLES}"), &part).code,
        201
    );
    fixture.server.wait_until_idle();
    assert_eq!(fixture.stored(&format!("root:alice/{ROLES}/sum"))["rules"][0], Value::Null);
}

#[test]
fn watch_accepts_the_maximum_timeout() {
    let fixture = Fixture::start();
    let mut raw = fixture.server.connect("http/1.1");
    let target = format!("/clusters/root:alice/{ROLES}?watch=1&timeoutSeconds={}", i64::MAX);
    raw.write(
        format!("GET {target} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer alice\r\n\r\n")
            .as_bytes(),
    );
    assert!(raw.read_exact(12).expect("a response").starts_with(b"HTTP/1.1 200"));
}
