//! Tests what an accepted permission claim allows.

use serde_json::{Value, json};

use super::fixture::{
    BINDINGS, CONFIG_MAPS, Fixture, RBAC, accept, assert_forbidden, binding, claim, config_map,
    config_maps_of, names,
};

#[test]
fn selectors_and_verbs_limit_reads_and_writes() {
    let f = Fixture::start(json!([claim("configmaps")]));
    let shop = f.consumer("shop", config_maps_of("a", &["*"]));
    let created = f.provide("POST", &shop, CONFIG_MAPS, config_map("own", json!({}))).json();
    let mut labels = created["metadata"]["labels"].clone();
    assert_eq!(labels["app"], "a");

    // A claim label that a consumer writes by hand is dropped.
    labels["app"] = "b".into();
    let forged = f.create(&shop, CONFIG_MAPS, config_map("hidden", labels.clone()));
    assert_eq!(forged["metadata"]["labels"], json!({"app": "b"}));
    assert_eq!(f.names("*", CONFIG_MAPS), ["own"]);
    let (own, hidden) = (format!("{CONFIG_MAPS}/own"), format!("{CONFIG_MAPS}/hidden"));
    assert_eq!(f.read(&shop, &hidden).code, 404);
    for (method, code) in [("PUT", 404), ("PATCH", 404), ("APPLY", 409)] {
        assert_eq!(
            f.provide(method, &shop, &hidden, config_map("hidden", json!({}))).code,
            code,
            "{method}"
        );
    }
    assert_forbidden(
        f.provide("PUT", &shop, &own, config_map("own", labels)),
        "protected label app must have value a",
    );
    assert_eq!(names(&f.provide("DELETE", &shop, CONFIG_MAPS, Value::Null).json()), ["own"]);
    assert_eq!(f.get(&shop, &hidden), forged);

    f.set_claims(&shop, config_maps_of("b", &["get", "patch"]));
    assert_eq!(f.read(&shop, &hidden).code, 200);
    assert!(f.names("*", CONFIG_MAPS).is_empty());
    assert_forbidden(
        f.provide("APPLY", &shop, &own, config_map("own", json!({}))),
        "cannot create",
    );

    let mut claims = config_maps_of("", &["*"]);
    claims[0]["selector"] = json!({"matchExpressions": [{"key": "app", "operator": "Exists"}]});
    f.set_claims(&shop, claims);
    assert_forbidden(
        f.provide("POST", &shop, CONFIG_MAPS, config_map("own", json!({}))),
        "object does not match required labels",
    );
}

#[test]
fn pages_contain_each_object_once_while_objects_change() {
    let f = Fixture::start(json!([claim("configmaps")]));
    let shops = ["a", "b", "c"].map(|name| f.consumer(name, config_maps_of("a", &["*"])));
    for i in 0..9 {
        f.create(&shops[i % 3], CONFIG_MAPS, config_map(&i.to_string(), json!({"app": "a"})));
    }
    let (mut seen, mut token) = (Vec::new(), Some(String::new()));
    while let Some(from) = token {
        let page = f.read("*", &format!("api/v1/configmaps?limit=2&continue={from}")).json();
        seen.extend(names(&page));
        token = page["metadata"]["continue"].as_str().map(str::to_owned);
        f.create(
            &shops[0],
            CONFIG_MAPS,
            config_map(&format!("late-{}", seen.len()), json!({"app": "a"})),
        );
    }
    seen.sort();
    assert_eq!(seen.concat(), "012345678");
}

#[test]
fn reviews_are_evaluated_in_the_consumers_workspace() {
    let claims =
        ["subjectaccessreviews.authorization.k8s.io", "tokenreviews.authentication.k8s.io"]
            .map(claim);
    let f = Fixture::start(json!(claims));
    let shop = f.consumer("shop", json!(claims.map(accept)));
    f.grant(&shop, "eve", "cluster-admin");
    let review =
        |path, spec| f.provide("POST", &shop, path, json!({"spec": spec})).json()["status"].take();
    for (user, allowed) in [("eve", true), ("pat", false)] {
        let spec =
            json!({"user": user, "resourceAttributes": {"verb": "get", "resource": "secrets"}});
        assert_eq!(
            review("apis/authorization.k8s.io/v1/subjectaccessreviews", spec)["allowed"],
            allowed
        );
    }
    let tokens = "apis/authentication.k8s.io/v1/tokenreviews";
    assert_eq!(review(tokens, json!({"token": "eve"}))["user"]["username"], "eve");
    for spec in [json!({"token": "unknown"}), json!({"token": "eve", "audiences": ["other"]})] {
        assert_eq!(review(tokens, spec), json!({"user": {}, "error": "invalid bearer token"}));
    }
}

#[test]
fn a_claim_on_bindings_does_not_yield_other_claims() {
    let claims = ["apibindings.apis.kcp.io", "secrets"].map(claim);
    let f = Fixture::start(json!(claims));
    let accepted = claims.map(accept);
    let shop = f.consumer("shop", json!([accepted[0]]));
    let patch = json!({"spec": {"permissionClaims": accepted}});
    assert_forbidden(
        f.provide("PATCH", &shop, &format!("{BINDINGS}/lamps"), patch),
        "can change permission claims",
    );
    f.export(&f.provider, "bulbs", json!([claim("secrets")]));
    let bind =
        |provider, claims| f.provide("POST", &shop, BINDINGS, binding(provider, "bulbs", claims));
    assert_forbidden(bind(&f.provider, json!([accepted[0]])), "can change permission claims");
    assert_forbidden(bind("root", json!([])), "no permission to bind");
    assert_eq!(bind(&f.provider, json!([])).code, 201);
}

#[test]
fn conditions_explain_conflicting_claims() {
    let selector = json!({"matchAll": true});
    let f = Fixture::start(
        json!([{"resource": "configmaps", "verbs": ["get"], "defaultSelector": selector}]),
    );
    let shop = f.consumer("shop", json!([accept(claim("secrets"))]));
    let check = |reason, want: &str| {
        let message =
            f.await_condition(&shop, &format!("{BINDINGS}/lamps"), "PermissionClaimsValid", reason);
        assert!(message.contains(want), "{message}");
    };
    check("InvalidPermissionClaims", "unexpected/invalid claim for secrets.");
    let mut claims = config_maps_of("a", &["list"]);
    f.set_claims(&shop, claims.clone());
    check(
        "PermissionClaimsMismatch",
        "(verbs: accepted [list], exported [get]; selector differs from defaultSelector)",
    );
    assert_forbidden(f.read("*", CONFIG_MAPS), "does not claim this verb");
    claims[0]["selector"] = json!({"matchLabels": {"claimed.internal.apis.kcp.io/x": "y"}});
    f.set_claims(&shop, claims);
    check("InvalidPermissionClaims", "invalid selector for configmaps.");
}

#[test]
fn annotations_cannot_smuggle_invalid_claims_into_another_version() {
    let f = Fixture::start(json!([]));
    let annotated = |version, key, text: &str| {
        let mut body = binding(&f.provider, "lamps", json!([accept(claim("secrets"))]));
        body["apiVersion"] = format!("apis.kcp.io/{version}").into();
        body["spec"]["permissionClaims"][0]["all"] = true.into();
        body["metadata"]["annotations"][format!("apis.v1alpha2.kcp.io/{key}")] = text.into();
        f.send(
            "pat",
            "POST",
            &format!("/clusters/{}/apis/apis.kcp.io/{version}/apibindings", f.provider),
            body,
        )
    };
    let smuggled = r#"[{"resource": "secrets", "selector": {"matchAll": true}, "verbs": [1]}]"#;
    let response = annotated("v1alpha1", "acceptable-permission-claims", smuggled);
    assert!(response.code == 422 && response.text().contains("verbs"), "{}", response.text());
    assert_eq!(annotated("v1alpha2", "v1alpha1-permission-claims", "junk").code, 201);
    assert_eq!(f.names("*", "apis/apis.kcp.io/v1alpha1/apibindings"), ["lamps"]);
}

#[test]
fn a_provider_can_release_claimed_roles_in_a_deleted_workspace() {
    let claims =
        ["clusterroles.rbac.authorization.k8s.io", "logicalclusters.core.kcp.io"].map(claim);
    let f = Fixture::start(json!(claims));
    let shop = f.consumer("shop", json!(claims.map(accept)));
    let (roles, clusters) =
        (format!("{RBAC}/clusterroles"), "apis/core.kcp.io/v1alpha1/logicalclusters");
    assert_eq!(f.names("*", clusters), ["cluster"]);
    let role = json!({"metadata": {"name": "lamps", "finalizers": ["example.dev/keep"]}});
    assert_eq!(f.provide("POST", &shop, &roles, role).code, 201);
    let (revision, mut events) = (f.revision(), f.watch("*", &roles));
    f.delete("root", "apis/tenancy.kcp.io/v1alpha1/workspaces/shop");
    events.expect("MODIFIED", "lamps");
    assert_eq!(
        f.provide(
            "PATCH",
            &shop,
            &format!("{roles}/lamps"),
            json!({"metadata": {"finalizers": null}})
        )
        .code,
        200
    );
    f.server.wait_until("the deletion to be reported", || {
        f.watch_from("*", clusters, &revision).find(|event| event["type"] == "DELETED")
    });
}

#[test]
fn claim_on_secrets_does_not_yield_service_account_tokens() {
    let claims = [claim("secrets"), claim("serviceaccounts")];
    let f = Fixture::start(json!(claims));
    let shop = f.consumer("shop", json!([accept(claim("secrets"))]));
    f.create(
        &shop,
        "api/v1/namespaces/default/serviceaccounts",
        json!({"metadata": {"name": "robot"}}),
    );
    let secret = json!({
        "metadata": {"name": "loot", "annotations": {"kubernetes.io/service-account.name": "robot"}},
        "type": "kubernetes.io/service-account-token",
    });
    let create = || f.provide("POST", &shop, "api/v1/namespaces/default/secrets", secret.clone());
    assert_forbidden(create(), "a token Secret requires an accepted claim");
    f.set_claims(&shop, json!(claims.map(accept)));
    assert_eq!(create().code, 201);
}
