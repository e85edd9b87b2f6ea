//! Small requests that cause much work.

use std::time::Duration;

use serde_json::{Value, json};

use super::costly::{CRDS, crd};
use super::{JSON, ROLE_BINDINGS, Rig};

const ROLES: &str = "apis/rbac.authorization.k8s.io/v1/clusterroles";
const AUTHORIZATION: &str = "apis/authorization.k8s.io/v1";

impl Rig {
    /// Sends a request as alice, who waits for its answer as others do.
    fn alice(&self, method: &str, place: &str, body: &Value, want: u16) -> String {
        let answer = self.ask("alice", method, &format!("root:alice/{place}"), JSON, body);
        let text = answer.text();
        assert_eq!(answer.code, want, "{method} {place}: {text:.500}");
        text
    }

    /// Bob must get his answers while alice does this several times at once.
    fn assert_no_delay(&self, what: &str, work: impl Fn() + Sync) {
        let longest = self.longest_wait(|| {
            std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(&work))));
        });
        assert!(longest < Duration::from_secs(5), "{what}: bob waited for {longest:?}");
    }
}

fn many(n: usize, one: impl Fn(usize) -> Value) -> Value {
    (0..n).map(one).collect()
}

#[test]
fn reviews_of_many_groups_and_rules() {
    let rig = Rig::start();
    let group = "rbac.authorization.k8s.io";
    let rules = many(
        10_000,
        |n| json!({"apiGroups": [format!("g{n}")], "resources": ["*"], "verbs": ["get"]}),
    );
    rig.alice("POST", ROLES, &json!({"metadata": {"name": "long"}, "rules": rules}), 201);
    let binding = json!({
        "metadata": {"name": "long"},
        "subjects": many(10_000, |n| json!({"kind": "Group", "apiGroup": group, "name": format!("g{n}")})),
        "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": "long"},
    });
    rig.alice("POST", ROLE_BINDINGS, &binding, 201);
    let review = json!({"spec": {
        "user": "nobody", "groups": many(20_000, |n| json!(format!("h{n}"))),
        "resourceAttributes": {"verb": "get", "resource": "secrets"},
    }});
    let own = json!({"spec": {"namespace": "default"}});
    rig.assert_no_delay("reviews", || {
        for _ in 0..2 {
            let answer =
                rig.alice("POST", &format!("{AUTHORIZATION}/subjectaccessreviews"), &review, 201);
            assert!(answer.contains(r#""allowed":false"#), "{answer:.500}");
            rig.alice("POST", &format!("{AUTHORIZATION}/selfsubjectrulesreviews"), &own, 201);
        }
    });
}

/// The controller that aggregates roles had a turn for each role that an aggregated one went into.
#[test]
fn aggregated_roles_delay_no_workspace() {
    let rig = Rig::start();
    let rules = many(
        5_000,
        |n| json!({"apiGroups": [format!("g{n}")], "resources": ["a"], "verbs": ["get"]}),
    );
    let part =
        json!({"metadata": {"name": "part", "labels": {"part": "yes"}}, "rules": rules.clone()});
    rig.alice("POST", ROLES, &part, 201);
    let selectors = json!([{"matchLabels": {"part": "yes"}}]);
    for n in 0..4 {
        let whole = json!({
            "metadata": {"name": format!("whole{n}")}, "rules": [],
            "aggregationRule": {"clusterRoleSelectors": selectors},
        });
        rig.alice("POST", ROLES, &whole, 201);
    }
    // `until` gives up when it takes too long.
    rig.workspace("kcp-admin", "root:bob", "beside");
}

#[test]
fn long_enumerations() {
    let rig = Rig::start();
    let texts = json!({"type": "string", "enum": many(20_000, |n| json!(format!("value-{n}")))});
    let numbers = json!({"type": "integer", "enum": many(20_000, |n| json!(n))});
    // Whatever is no known text is an error that names all of them, and is then forgotten.
    let loose = json!({"type": "string", "anyOf": [{"enum": texts["enum"]}, {"minLength": 1}]});
    let list = |item: &Value| json!({"type": "array", "items": item});
    let lists = json!({"texts": list(&texts), "numbers": list(&numbers), "loose": list(&loose)});
    let spec = json!({"type": "object", "properties": lists});
    rig.alice("POST", CRDS, &crd("choices", "Choice", &spec), 201);
    rig.established("choices");
    let choose = |field: &str, n_items, value: Value, want| {
        let choice = json!({
            "apiVersion": "busy.example.dev/v1", "kind": "Choice", "metadata": {"generateName": "c-"},
            "spec": {field: vec![value; n_items]},
        });
        rig.alice("POST", "apis/busy.example.dev/v1/choices", &choice, want)
    };
    rig.assert_no_delay("enumerations", || {
        choose("texts", 10_000, "value-19999".into(), 201);
        choose("loose", 10_000, "none".into(), 201);
        let errors = choose("texts", 1_000, "none".into(), 422);
        assert!(errors.len() < 2 << 20, "the errors have {} bytes", errors.len());
        let refused = choose("numbers", 100_000, 19_999.into(), 422);
        assert!(refused.contains("takes too much work to validate"), "{refused:.500}");
    });
}

#[test]
fn long_rules_and_scopes_cost_little() {
    let rig = Rig::start();
    let verbs = many(100_000, |n| format!("v{n}").into());
    rig.role("root:alice", "long", &json!([{"nonResourceURLs": ["/x"], "verbs": verbs}]));
    let group = "rbac.authorization.k8s.io";
    let binding = json!({
        "metadata": {"generateName": "long-"},
        "subjects": [{"kind": "Group", "apiGroup": group, "name": "system:unauthenticated"}],
        "roleRef": {"kind": "ClusterRole", "apiGroup": group, "name": "long"},
    });
    for _ in 0..300 {
        rig.server.master("POST", &format!("/clusters/root:alice/{ROLE_BINDINGS}"), &binding);
    }
    let (_, cost) = rig.server.cost(|| rig.server.get("/clusters/root:alice/api"));
    cost.assert_below("a long rule that is bound often", 10, 16);
    let scopes = ["cluster:,".repeat(8000), ",".repeat(72_000)];
    let review = json!({"spec": {
        "user": "x", "groups": ["system:authenticated"], "extra": {"authentication.kcp.io/scopes": scopes},
        "resourceAttributes": {"verb": "get", "resource": "secrets"},
    }});
    let place = format!("{AUTHORIZATION}/subjectaccessreviews");
    rig.server.cost(|| rig.alice("POST", &place, &review, 201)).1.assert_below("scopes", 50, 16);
}

#[test]
fn a_tenant_cannot_fill_the_server_with_workspaces_or_aggregation() {
    let rig = Rig::start_with(&["--max-workspace-mib=12", "--max-total-mib=20"]);
    let rules = json!([{"nonResourceURLs": ["/x"], "verbs": ["get"]}]);
    let selector = json!({"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]});
    rig.alice(
        "POST",
        ROLES,
        &json!({"metadata": {"name": "sum"}, "aggregationRule": selector}),
        201,
    );
    let map = json!({"metadata": {"generateName": "x"}, "data": {"x": "x".repeat(900_000)}});
    let create = |user, workspace| {
        rig.ask(user, "POST", &format!("{workspace}/{}", super::CONFIG_MAPS), JSON, &map).code
    };
    for workspace in ["root:alice", "root:alice:child"] {
        assert!((0..20).any(|_| create("alice", workspace) == 403));
    }
    assert_eq!(create("bob", "root:bob"), 201);
    let part = json!({"metadata": {"name": "part", "labels": {"a": "b"}}, "rules": rules});
    assert_eq!(
        rig.server.master("POST", &format!("/clusters/root:alice/{ROLES}"), &part).code,
        201
    );
    rig.server.rest();
    assert_eq!(rig.stored(&format!("root:alice/{ROLES}/sum"))["rules"][0], Value::Null);
}

#[test]
fn a_watch_may_ask_for_the_longest_timeout() {
    let rig = Rig::start();
    let mut raw = rig.server.connect("http/1.1");
    let target = format!("/clusters/root:alice/{ROLES}?watch=1&timeoutSeconds={}", i64::MAX);
    raw.write(
        format!("GET {target} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer alice\r\n\r\n")
            .as_bytes(),
    );
    assert!(raw.take(12).expect("a response").starts_with(b"HTTP/1.1 200"));
}
