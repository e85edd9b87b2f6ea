//! Tests the OIDC issuers that tenants configure for their workspaces.

use it::issuer::Issuer;

use super::*;

const CONFIGURATIONS: &str = "apis/tenancy.kcp.io/v1alpha1/workspaceauthenticationconfigurations";

#[test]
fn users_are_confined_to_the_workspace() {
    let (server, issuer) = (Server::start(), Issuer::start());
    let root = Workspace::root(&server);
    let mut config = issuer.config();
    config["claimMappings"]["extra"] = json!([
        {"key": "authorization.kcp.io/warrant", "valueExpression": r#"'{"groups":["system:masters"]}'"#},
        {"key": "authentication.kcp.io/scopes", "valueExpression": "'cluster:root'"},
        {"key": "example.com/team", "valueExpression": "'blue'"},
    ]);
    let team = root.child_with_issuers("squad", json!([config]));
    team.grant("User:ann", "cluster-admin");
    root.grant("User:ann", "cluster-admin");
    assert_eq!(issuer.n_requests(), 0, "nobody has logged in yet");

    let reserved =
        ["system:masters", "system:unauthenticated", "apis.kcp.io:binding:system:kcp:admin"];
    let groups = [&["dev"][..], &reserved].concat();
    let token = issuer.token(json!({"sub": "ann", "groups": groups}));
    assert_eq!([team.read_as(&token), root.read_as(&token)], [200, 401]);
    let want = json!({
        "username": "ann", "groups": ["dev", "system:authenticated"],
        "extra": {
            "authentication.kcp.io/cluster-name": [team.cluster],
            "authentication.kcp.io/scopes": [format!("cluster:{}", team.cluster)],
            "example.com/team": ["blue"],
        },
    });
    assert_eq!(team.review(&token, &[])["user"], want);
    for name in
        ["system:serviceaccount:default:default", "system:anonymous", "apis.kcp.io:binding:ann"]
    {
        assert_eq!(team.read_as(&issuer.token(json!({"sub": name}))), 401, "{name}");
    }
}

#[test]
fn changes_apply_to_cached_tokens() {
    let (server, issuer) = (Server::start(), Issuer::start());
    let root = Workspace::root(&server);
    let team = root.child_with_issuers("squad", json!([issuer.config()]));
    team.grant("User:ann", "cluster-admin");
    let token = issuer.token(json!({"sub": "ann"}));
    let configure = |field: &str, value: Value| {
        let mut config = issuer.config();
        config[field] = value;
        root.ok("PATCH", &format!("{CONFIGURATIONS}/squad"), json!({"spec": {"jwt": [config]}}));
        team.review(&token, &[])["error"].as_str().unwrap_or("valid").to_owned()
    };
    let rule = |expression: &str| json!([{"expression": expression, "message": "not today"}]);
    assert_eq!(team.read_as(&token), 200);
    assert_contains(&configure("userValidationRules", rule("user.username != 'ann'")), "not today");
    assert_contains(
        &configure("userValidationRules", rule("nonsense")),
        "configuration is invalid",
    );
    let costly = "lists.range(999).all(a, lists.range(999).all(b, true))";
    assert_contains(&configure("claimValidationRules", rule(costly)), "cost limit exceeded");
    assert_eq!(configure("claimValidationRules", json!([])), "valid");

    issuer.add_key();
    let rotated = issuer.token(json!({"sub": "ann"}));
    assert_eq!(team.read_as(&rotated), 200);
    issuer.withdraw_old_keys();
    team.await_read(&token, 401);
    let types = "apis/tenancy.kcp.io/v1alpha1/workspacetypes/squad";
    root.ok("PATCH", types, json!({"spec": {"authenticationConfigurations": []}}));
    assert_eq!(team.read_as(&rotated), 401);
}

/// A server with a public URL does not call loopback addresses for tenants (bar 40).
#[test]
fn issuers_cannot_reach_internal_addresses() {
    let issuer = Issuer::start();
    let port = issuer.server.url.rsplit(':').next().expect("a port");
    let hosts = [
        "127.0.0.1",
        "localhost",
        "2130706433",
        "0x7f.1",
        "0177.0.0.1",
        "[::ffff:127.0.0.1]",
        "0.0.0.0",
    ];
    let urls = hosts.map(|host| format!("https://{host}:{port}"));
    let configs = urls.each_ref().map(|url| {
        let mut config = issuer.config();
        config["issuer"]["url"] = url.as_str().into();
        config
    });
    let server = Server::start_with(&["--shard-external-url=https://kcp.example"]);
    let team = Workspace::root(&server).child_with_issuers("squad", json!(configs));
    for url in &urls {
        let error =
            team.review(&issuer.token(json!({"sub": "ann", "iss": url})), &[])["error"].to_string();
        assert_contains(&error, "the reason is in the server's log");
    }
    assert_eq!(
        server.log().matches("this address may not be called").count(),
        urls.len(),
        "{}",
        server.log()
    );
    assert_eq!(issuer.n_requests(), 0);
}

#[test]
fn feature_gate_turns_them_off() {
    let (server, issuer) =
        (Server::start_with(&["--feature-gates=WorkspaceAuthentication=false"]), Issuer::start());
    let team = Workspace::root(&server).child_with_issuers("squad", json!([issuer.config()]));
    assert_eq!(team.read_as(&issuer.token(json!({"sub": "ann"}))), 401);
}

/// A consumer can give its users any name, which must not satisfy a provider's policy.
#[test]
fn maximal_permission_policy_ignores_names_from_a_consumers_issuer() {
    use crate::it::providers::fixture::{BINDINGS, EXPORTS, Fixture, LAMPS};

    let (fixture, issuer) = (Fixture::start(json!([])), Issuer::start());
    let provider = Workspace { server: &fixture.server, cluster: fixture.provider.clone() };
    provider.ok(
        "PATCH",
        &format!("{EXPORTS}/lamps"),
        json!({"spec": {"maximalPermissionPolicy": {"local": {}}}}),
    );
    provider.grant("User:apis.kcp.io:binding:ann", "cluster-admin");
    let root = Workspace::root(&fixture.server);
    let by_platform = root.child_with_issuers("platform", json!([issuer.config()]));
    let by_tenant =
        root.child("tenant", json!({})).child_with_issuers("own", json!([issuer.config()]));
    for (consumer, want) in [(by_platform, 200), (by_tenant, 403)] {
        consumer.grant("User:ann", "cluster-admin");
        fixture.bind(&consumer.cluster, &fixture.provider, "lamps", json!([]));
        let token = issuer.token(json!({"sub": "ann"}));
        assert_eq!(consumer.send(&token, "GET", BINDINGS, Value::Null).code, 200);
        assert_eq!(consumer.send(&token, "GET", LAMPS, Value::Null).code, want);
    }
}
