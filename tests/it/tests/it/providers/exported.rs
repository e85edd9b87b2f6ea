//! Tests access to an export's own resources.

use serde_json::{Value, json};

use super::fixture::{
    BINDINGS, CONFIG_MAPS, Fixture, LAMPS, RBAC, SCHEMAS, accept, assert_forbidden, claim,
    config_map, lamp, names, schema,
};

#[test]
fn serves_discovery_and_watches_before_the_first_binding() {
    let f = Fixture::start(json!([claim("events")]));
    let server = format!("--server={}{}", f.server.url, f.url("*", ""));
    let listed = f.server.kubectl_ok(&[&server, "api-resources", "-o=name"]);
    assert_eq!(
        listed,
        "events\napibindings.apis.kcp.io\nevents.events.k8s.io\nlamps.example.dev\n"
    );
    assert!(f.server.kubectl_ok(&[&server, "explain", "lamps"]).contains("Gives light."));

    let mut events = f.watch("*", LAMPS);
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("desk"));
    assert_eq!(events.expect("ADDED", "desk")["metadata"]["annotations"]["kcp.io/cluster"], shop);
    assert_eq!(f.names("*", BINDINGS), ["lamps"]);
    assert_forbidden(
        f.provide("DELETE", &shop, &format!("{BINDINGS}/lamps"), Value::Null),
        "does not claim this verb",
    );
}

/// Advisory GHSA-w2rr: writes must not skip the checks that reads have.
#[test]
fn every_verb_needs_content_access_and_a_binding() {
    let f = Fixture::start(json!([claim("configmaps")]));
    let shop = f.consumer("shop", json!([accept(claim("configmaps"))]));
    let stranger = f.server.create_workspace("stranger");
    let rule = json!({"apiGroups": ["apis.kcp.io"], "resources": ["apiexports/content"], "verbs": ["watch"]});
    let rules = [rule, json!({"nonResourceURLs": ["/"], "verbs": ["access"]})];
    f.create(
        &f.provider,
        &format!("{RBAC}/clusterroles"),
        json!({"metadata": {"name": "watcher"}, "rules": rules}),
    );
    f.grant(&f.provider, "eve", "watcher");
    let watch = format!("{LAMPS}?watch=true&timeoutSeconds=1");
    assert_eq!(f.send("eve", "GET", &f.url(&shop, &watch), Value::Null).code, 200);
    assert_forbidden(f.read(&stranger, &watch), "has no APIBinding");
    assert_forbidden(f.read(&shop, &format!("{LAMPS}/a/other")), "only the status and scale");
    assert_forbidden(
        f.send("pat", "GET", "/services/apiexport/lamps/clusters/*/api", Value::Null),
        "the URL must start with",
    );

    let mut requests = vec![
        ("APPLY", format!("{LAMPS}/s"), lamp("s")),
        ("PATCH", format!("{LAMPS}/s/status"), json!({"status": {"n": 1}})),
        ("PATCH", format!("{LAMPS}/s/scale"), json!({"spec": {"replicas": 2}})),
        ("APPLY", format!("{CONFIG_MAPS}/s"), config_map("s", json!({}))),
        ("PUT", format!("{CONFIG_MAPS}/s"), config_map("s", json!({}))),
    ];
    for (path, body) in [(LAMPS, lamp("a")), (CONFIG_MAPS, config_map("a", json!({})))] {
        requests
            .extend([("POST", path.into(), body.clone()), ("PATCH", format!("{path}/a"), body)]);
        for method in ["GET", "DELETE"] {
            requests
                .extend([format!("{path}/a"), path.into()].map(|path| (method, path, Value::Null)));
        }
    }
    for (method, path, body) in requests {
        assert_forbidden(
            f.send("eve", method, &f.url(&shop, &path), body.clone()),
            "apiexports/content",
        );
        for cluster in [&stranger, "root", "system:admin", "unknown"] {
            assert_forbidden(f.provide(method, cluster, &path, body.clone()), "has no APIBinding");
        }
        let allowed = f.provide(method, &shop, &path, body);
        assert!(allowed.code < 300, "{method} {path}: {}", allowed.text());
    }
    assert_forbidden(f.read(&shop, "api/v1/secrets"), "neither exports nor claims");
    assert_eq!(f.read("*", "api/v1/secrets").code, 404);
}

#[test]
fn an_idle_watch_ends_when_content_access_is_lost() {
    let f = Fixture::start(json!([]));
    let mut events = f.watch("*", LAMPS);
    f.delete(&f.provider, &format!("{RBAC}/clusterrolebindings/pat"));
    assert_eq!(events.next(), None);
}

#[test]
fn consumers_can_only_read_the_schemas_that_they_have_bound() {
    let f = Fixture::start(json!([]));
    f.create(&f.provider, SCHEMAS, schema("bulbs"));
    let shop = f.consumer("shop", json!([]));
    let send = |method, path: &str| {
        f.send("eve", method, &format!("/services/apiresourceschema/{shop}/{path}"), Value::Null)
    };
    assert_forbidden(send("GET", SCHEMAS), "APIBindings");
    f.grant(&shop, "eve", "cluster-admin");
    let mut listed = names(&send("GET", SCHEMAS).json());
    listed.retain(|name| !name.ends_with("kcp.io"));
    assert_eq!(listed, ["v1.lamps.example.dev"]);
    assert_eq!(send("GET", &format!("clusters/*/{SCHEMAS}/v1.lamps.example.dev")).code, 200);
    assert_eq!(send("GET", &format!("{SCHEMAS}/v1.bulbs.example.dev")).code, 404);
    assert_eq!(send("GET", &format!("clusters/{}/{SCHEMAS}", f.provider)).code, 400);
    assert_forbidden(send("DELETE", SCHEMAS), "only serves reads");

    let watch = format!("{SCHEMAS}?watch=true&timeoutSeconds=1");
    assert!(
        f.server
            .kubectl_ok(&["get", "--raw", &format!("/services/apiresourceschema/{shop}/{watch}")])
            .contains("v1.lamps.example.dev")
    );
    let revision = f.revision();
    f.delete(&shop, &format!("{BINDINGS}/lamps"));
    f.server.wait_until("the watch to expire", || {
        send("GET", &format!("{watch}&resourceVersion={revision}"))
            .text()
            .contains("Expired")
            .then_some(())
    });
}
