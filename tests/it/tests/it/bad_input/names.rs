//! Tests invalid names, and objects whose metadata doesn't match the request URL.

use serde_json::json;

use super::*;

#[test]
fn rejects_invalid_names() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    for collection in [CONFIG_MAPS, WIDGETS] {
        for name in ["..", ".", "%2e%2e", "%2E", "a%2Fb", "a%2fb", "..%2F..", "a%5Cb"] {
            for method in ["GET", "PUT", "PATCH", "DELETE"] {
                let target = format!("{collection}/{name}");
                let media = if method == "PATCH" { MERGE } else { JSON };
                let response = fixture.send_body(method, &target, media, "{}");
                fixture.check(&format!("{method} {target}"), &response, "400 [BadRequest]");
            }
        }
        let long = "x".repeat(254);
        for name in
            ["A", "aB", &long, "..", ".", "a/b", "a b", "a%2Fb", "-a", "a-", "é", "a\n", "_"]
        {
            let object = match collection {
                CONFIG_MAPS => json!({"metadata": {"name": name}}),
                _ => widget(name, &json!({})),
            };
            fixture.check(name, &fixture.post(collection, &object), "422 [Invalid]");
        }
        for name in [json!(1), json!(["a"]), json!({"a": 1}), json!(true)] {
            let mut object = widget("a", &json!({}));
            if collection == CONFIG_MAPS {
                object = json!({"metadata": {}});
            }
            object["metadata"]["name"] = name.clone();
            let response = fixture.post(collection, &object);
            fixture.check(&name.to_string(), &response, "400 [BadRequest]");
        }
        let mut nameless = widget("a", &json!({}));
        if collection == CONFIG_MAPS {
            nameless = json!({"metadata": {}});
        }
        nameless["metadata"].as_object_mut().expect("an object").remove("name");
        fixture.check("no name", &fixture.post(collection, &nameless), "422 [Invalid]");
        nameless["metadata"]["generateName"] = "UPPER-".into();
        fixture.check("a bad generateName", &fixture.post(collection, &nameless), "422 [Invalid]");
    }
    // The longest valid name.
    let longest = json!({"metadata": {"name": "x".repeat(253)}});
    assert_eq!(fixture.post(CONFIG_MAPS, &longest).code, 201);
    for namespace in ["..", ".", "%2e%2e", "a%2Fb"] {
        let target = format!("/clusters/root/api/v1/namespaces/{namespace}/configmaps");
        for method in ["GET", "POST", "DELETE"] {
            let response = fixture.send_body(method, &target, JSON, r#"{"metadata":{"name":"a"}}"#);
            fixture.check(&format!("{method} {target}"), &response, "400 [BadRequest]");
        }
    }
    for namespace in ["..", "A", "a.b", &"x".repeat(64)] {
        let response = fixture
            .post("/clusters/root/api/v1/namespaces", &json!({"metadata": {"name": namespace}}));
        fixture.check(namespace, &response, "422 [Invalid]");
    }
}

#[test]
fn objects_must_match_their_url() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    let mut global = crd("globals", &json!({"type": "object"}));
    global["spec"]["scope"] = "Cluster".into();
    assert_eq!(fixture.post(CRDS, &global).code, 201);
    let globals = "/clusters/root/apis/example.dev/v1/globals";
    fixture
        .server
        .wait_until("the CRD is served", || (fixture.get(globals).code == 200).then_some(()));
    let object =
        json!({"apiVersion": "example.dev/v1", "kind": "Global", "metadata": {"name": "g"}});
    assert_eq!(fixture.post(globals, &object).code, 201);
    // A cluster-scoped resource has no namespaced URL, and vice versa.
    let namespaced = "/clusters/root/apis/example.dev/v1/namespaces/default/globals";
    fixture.check("a list", &fixture.get(namespaced), "404");
    fixture.check("a get", &fixture.get(&format!("{namespaced}/g")), "404");
    fixture.check("a create", &fixture.post(namespaced, &object), "404");
    let delete = fixture.send("DELETE", &format!("{namespaced}/g"), &[], b"");
    fixture.check("a delete", &delete, "404");
    fixture.check(
        "a create",
        &fixture.post("/clusters/root/apis/example.dev/v1/widgets", &widget("w", &json!({}))),
        "404",
    );
    let roles = "/clusters/root/apis/rbac.authorization.k8s.io/v1/namespaces/default/clusterroles";
    fixture.check("cluster roles", &fixture.get(roles), "404 [NotFound]");

    for collection in [CONFIG_MAPS, WIDGETS] {
        let object = |name: &str| match collection {
            CONFIG_MAPS => json!({"metadata": {"name": name}}),
            _ => widget(name, &json!({})),
        };
        let spoofed = |name: &str| {
            let mut object = object(name);
            object["metadata"]["annotations"] = json!({"kcp.io/cluster": "elsewhere", "a": "b"});
            object
        };
        let mut other = object("there");
        other["metadata"]["namespace"] = "other".into();
        fixture.check("another namespace", &fixture.post(collection, &other), "400 [BadRequest]");
        // No kind of write can override the cluster annotation that the server sets.
        let created = fixture.post(collection, &spoofed("here"));
        assert_eq!(created.code, 201, "{}", created.text());
        let here = format!("{collection}/here");
        let cluster = |response: &Response| {
            response.json()["metadata"]["annotations"]["kcp.io/cluster"].clone()
        };
        assert_eq!(cluster(&created), "root");
        let mut replacement = spoofed("here");
        replacement["metadata"]["resourceVersion"] =
            created.json()["metadata"]["resourceVersion"].clone();
        assert_eq!(
            cluster(&fixture.send_body("PUT", &here, JSON, replacement.to_string())),
            "root"
        );
        let patch = r#"{"metadata":{"annotations":{"kcp.io/cluster":"elsewhere"}}}"#;
        assert_eq!(cluster(&fixture.send_body("PATCH", &here, MERGE, patch)), "root");
        let remove = r#"[{"op":"remove","path":"/metadata/annotations/kcp.io~1cluster"}]"#;
        let removed = fixture.send_body("PATCH", &here, JSON_PATCH, remove);
        if removed.code == 200 {
            assert_eq!(cluster(&removed), "root");
        }
        assert_eq!(cluster(&fixture.get(&here)), "root");
        let other_name = fixture.send_body("PUT", &here, JSON, object("there").to_string());
        fixture.check("another name", &other_name, "400 [BadRequest]");
        let other_namespace = fixture.send_body("PUT", &here, JSON, other.to_string());
        fixture.check("another name and namespace", &other_namespace, "400 [BadRequest]");
        let mut moved = object("here");
        moved["metadata"]["namespace"] = "kube-system".into();
        let response = fixture.send_body("PUT", &here, JSON, moved.to_string());
        fixture.check("another namespace", &response, "400 [BadRequest]");
        let renamed = fixture.send_body("PATCH", &here, MERGE, r#"{"metadata":{"name":"there"}}"#);
        assert!(matches!(renamed.code, 400 | 422), "{}", renamed.text());
        let moved =
            fixture.send_body("PATCH", &here, MERGE, r#"{"metadata":{"namespace":"kube-system"}}"#);
        assert!(matches!(moved.code, 400 | 422), "{}", moved.text());
        fixture.check(
            "nothing was moved",
            &fixture.get(&format!("{collection}/there")),
            "404 [NotFound]",
        );
    }
    // The kind, version or group differs from the URL.
    for (key, value, want) in [
        ("kind", "Gadget", "422 [Invalid]"),
        ("apiVersion", "example.dev/v2", "400 [BadRequest]"),
        ("apiVersion", "v1", "400 [BadRequest]"),
    ] {
        let mut wrong = widget("wrong", &json!({}));
        wrong[key] = value.into();
        fixture.check(value, &fixture.post(WIDGETS, &wrong), want);
    }
}
