//! Tests ambiguous request targets and invalid cluster names.
//!
//! An unauthorized user gets an identical response whether or not a workspace exists. A user with
//! access to the parent workspace gets the real error, which is 400 for an invalid name.

use it::Server;
use serde_json::json;

use super::*;

/// The token of a user without any permissions.
const TENANT: &str = "tenant-token";

fn start_with_tenant() -> (tempfile::TempDir, Fixture) {
    let dir = tempfile::tempdir().expect("create a directory");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, format!("{TENANT},tenant,t1,\"tenants\"\n")).expect("write the tokens");
    let server = Server::start_with(&[&format!("--token-auth-file={}", tokens.display())]);
    (dir, Fixture::new(server))
}

/// Returns the parts of a response that are the same on every request.
fn code_and_body(response: &Response) -> (u16, String) {
    (response.code, response.text())
}

#[test]
fn percent_encoded_names_resolve_to_the_same_cluster() {
    let (_dir, fixture) = start_with_tenant();
    fixture.server.create_workspace("foo");
    let suffix = "/api/v1/namespaces/default";
    for user in [fixture.admin_token.as_str(), fixture.shard_admin_token.as_str(), TENANT] {
        let get = |cluster: &str| {
            code_and_body(&fixture.server.send(
                "GET",
                &format!("/clusters/{cluster}{suffix}"),
                Some(user),
                &[],
                b"",
            ))
        };
        let plain = get("root:foo");
        assert_eq!(plain.0, if user == TENANT { 403 } else { 200 }, "{}", plain.1);
        for same in ["root%3Afoo", "root%3afoo", "%72oot:foo", "root:%66%6F%6f"] {
            assert_eq!(get(same), plain, "{same}");
        }
    }
    fixture.server.assert_alive("encoded letters");
}

#[test]
fn rejects_non_canonical_targets() {
    let (_dir, fixture) = start_with_tenant();
    let map = "api/v1/namespaces/default/configmaps";
    let targets = [
        format!("/clusters/root%2Fapi/v1/{map}"),
        format!("/clusters/root%2fapi/v1/{map}"),
        format!("/clusters/%2e%2e/{map}"),
        format!("/clusters/%2E./{map}"),
        format!("/clusters/../{map}"),
        format!("/clusters/./root/{map}"),
        format!("/clusters/root/../system:admin/{map}"),
        format!("/clusters/root/%2e%2e/system:admin/{map}"),
        format!("/clusters/root/./{map}"),
        format!("/clusters/root//{map}"),
        format!("/clusters//root/{map}"),
        format!("//clusters/root/{map}"),
        format!("/./clusters/root/{map}"),
        format!("/../clusters/root/{map}"),
        format!("/clusters/root/{map}/.."),
        format!("/clusters/root/{map}/."),
        format!("/clusters/root/{map}/a/.."),
        format!("/clusters/root\\..\\system:admin/{map}"),
        format!("/clusters/root/{map}\\a"),
        format!("/clusters/root/{map}/a%5Cb"),
        format!("/clusters/root/{map}/a%00"),
        format!("/clusters/root%00/{map}"),
        format!("/clusters/root/{map}/a%0A"),
        format!("/clusters/root/{map}/a%7f"),
        format!("/clusters/root/{map}/a%2Fb"),
        format!("/clusters/root/{map}/a%252f"),
        format!("/clusters/root%252f/{map}"),
        format!("/clusters/%2572oot/{map}"),
        format!("/clusters/root/{map}/%zz"),
        format!("/clusters/root/{map}/%"),
        format!("/clusters/root/{map}/%4"),
        format!("/clusters/root/{map}/%ff"),
        format!("/clusters/root/{map}/%c0%af"),
        format!("clusters/root/{map}"),
        "/healthz/..".to_owned(),
        "/healthz//ping".to_owned(),
        "//".to_owned(),
        "/services/..".to_owned(),
        "/services//apiexport".to_owned(),
    ];
    for target in &targets {
        for user in [
            Some(fixture.admin_token.as_str()),
            Some(fixture.shard_admin_token.as_str()),
            Some(TENANT),
            None,
        ] {
            let response = fixture.server.send("GET", target, user, &[], b"");
            assert_eq!(response.code, 400, "{target} {user:?}: {}", response.text());
            assert_eq!(response.header("location"), None, "{target}");
        }
        fixture.server.assert_alive(target);
    }
    // hyper rejects a few unparsable targets itself. The rest reach our parser, whose errors
    // include a reason.
    let reasons =
        targets.iter().filter(|t| fixture.get(t).code_and_reason() == "400 [BadRequest]").count();
    assert!(reasons >= targets.len() - 4, "{reasons} of {}", targets.len());
}

#[test]
fn rejects_invalid_and_unknown_clusters() {
    let (_dir, fixture) = start_with_tenant();
    let suffix = "/api/v1/namespaces";
    // In the second case the workspace doesn't exist. In the others it does, but has no such route.
    for (target, want) in [
        ("/clusters/root/clusters/root/api", "404"),
        ("/clusters/a/clusters/b/api", "404 [NotFound]"),
        ("/clusters/root/clusters/root:x/api/v1/secrets", "404"),
    ] {
        fixture.check(target, &fixture.get(target), want);
        let master = fixture.server.send("GET", target, Some(&fixture.shard_admin_token), &[], b"");
        fixture.check(target, &master, want);
    }
    let hidden = fixture.server.create_workspace("hidden");
    let path = format!("/clusters/{hidden}/apis/tenancy.kcp.io/v1alpha1/workspaces");
    let child = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": "real"},
        "spec": {"type": {"name": "universal", "path": "root"}},
    });
    assert_eq!(fixture.post(&path, &child).code, 201);
    fixture.server.wait_until("the child is Ready", || {
        let child = fixture.get(&format!("{path}/real")).json();
        (child["status"]["phase"] == "Ready").then_some(())
    });
    // The tenant has no access to `root:hidden`, so all paths under it must look the same.
    for suffix in [
        suffix,
        "/api",
        "/apis",
        "/openapi/v3",
        "/version",
        "/metrics-not",
        "/api/v1/namespaces/x/secrets/y",
    ] {
        let get = |cluster: &str, user: Option<&str>| {
            code_and_body(&fixture.server.send(
                "GET",
                &format!("/clusters/{cluster}{suffix}"),
                user,
                &[],
                b"",
            ))
        };
        for user in [Some(TENANT), None] {
            let real = get("root:hidden:real", user);
            assert!(matches!(real.0, 401 | 403), "{suffix}: {real:?}");
            for other in [
                "root:hidden:none",
                "root:hidden:",
                "root:hidden:NONE",
                "root:hidden:a_b",
                "root:hidden::x",
                "root:hidden:real:deeper",
                "root:hidden:none:deeper",
                "2uqs24hp209i7ju0",
            ] {
                assert_eq!(get(other, user), real, "{other}{suffix} as {user:?}");
            }
        }
    }
    // A user with access to the parent gets the real error.
    for (cluster, want) in [
        ("root:hidden:none", "404 [NotFound]"),
        ("root:hidden:NONE", "400 [BadRequest]"),
        ("root:hidden:", "400 [BadRequest]"),
        ("ROOT", "400 [BadRequest]"),
        ("root:", "400 [BadRequest]"),
        (":x", "400 [BadRequest]"),
        ("-", "400 [BadRequest]"),
        ("a..b", "400 [BadRequest]"),
        ("root::x", "400 [BadRequest]"),
        // A bare cluster name has no parent, so only `system:masters` may learn whether it exists.
        ("unknown", "403 [Forbidden]"),
    ] {
        fixture.check(cluster, &fixture.get(&format!("/clusters/{cluster}{suffix}")), want);
    }
    let long = format!("/clusters/{}{suffix}", "a:".repeat(30_000) + "a");
    let cost = fixture
        .check_and_measure("a path of 30,000 segments", "400 [BadRequest]", || fixture.get(&long));
    cost.assert_within_slack("a path of 30,000 segments", 30, PEAK_MIB);
}

#[test]
fn wildcard_cluster_is_privileged_and_read_only() {
    let (_dir, fixture) = start_with_tenant();
    let all = "/clusters/*/api/v1/secrets";
    for user in [Some(TENANT), Some(fixture.admin_token.as_str()), None] {
        for target in [
            all,
            "/clusters/*/api/v1/namespaces/default/secrets",
            "/clusters/%2A/api/v1/secrets",
            "/clusters/*/api",
            "/clusters/*/openapi/v3",
        ] {
            let response = fixture.server.send("GET", target, user, &[], b"");
            assert!(matches!(response.code, 401 | 403), "{target} {user:?}: {}", response.text());
        }
    }
    let tenant = fixture.server.send("GET", all, Some(TENANT), &[], b"");
    fixture.check("a tenant", &tenant, "403 [Forbidden]");
    let master = |method: &str, target: &str, body: &str| {
        let headers = [("Content-Type", if method == "PATCH" { MERGE } else { JSON })];
        fixture.server.send(
            method,
            target,
            Some(&fixture.shard_admin_token),
            &headers,
            body.as_bytes(),
        )
    };
    assert_eq!(master("GET", all, "").code, 200);
    let named = "/clusters/*/api/v1/namespaces/default/secrets";
    let body = r#"{"metadata":{"name":"a"}}"#;
    for (method, target) in [
        ("POST", all),
        ("POST", named),
        ("DELETE", all),
        ("DELETE", named),
        ("GET", "/clusters/*/api/v1/namespaces/default/secrets/a"),
        ("PUT", "/clusters/*/api/v1/namespaces/default/secrets/a"),
        ("PATCH", "/clusters/*/api/v1/namespaces/default/secrets/a"),
        ("DELETE", "/clusters/*/api/v1/namespaces/default/secrets/a"),
    ] {
        let response = master(method, target, body);
        fixture.check(&format!("{method} {target}"), &response, "405 [MethodNotAllowed]");
        assert!(response.text().contains("in the `*` logical cluster"), "{}", response.text());
    }
}
