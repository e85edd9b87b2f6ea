//! Authentication, impersonation, and what unauthorized callers can find out.

use super::*;

#[tokio::test]
async fn anonymous_callers_can_only_reach_health_checks() {
    let env = start_env().await;
    let open =
        ["/healthz", "/livez", "/readyz", "/clusters/root/healthz", "/clusters/root:nosuch/livez"];
    for path in open {
        let got = env.send(&format!("GET {path}")).await;
        assert_eq!((got.code, &*got.body), (200, &b"ok"[..]), "{path}");
    }
    for path in [
        "/",
        "/api",
        "/apis",
        "/apis/home.example.dev",
        "/apis/home.example.dev/v1",
        "/version",
        "/metrics",
        "/openapi/v2",
        "/openapi/v3",
        "/openapi/v3/version",
        "/readyz/ping",
        "/healthz/ping",
        "/services/apiexport/root/x/clusters/*/api",
        "/api/v1/secrets",
        "/.well-known/openid-configuration",
        "/openid/v1/jwks",
        "/debug/pprof",
        "/logs",
        "/metricsx",
        "/clusters",
        "/clusters/root",
        "/clusters/root/api",
        "/clusters/root/version",
        "/clusters/*/api/v1/secrets",
        "/clusters/root:acme/openapi/v3",
        LAMPS,
        "/clusters/root:acme/apis/home.example.dev/v1/lamps/x/status",
    ] {
        for method in ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
            let got = env.send(&format!("{method} {path}")).await;
            assert!(matches!(got.code, 403 | 405 | 415), "{method} {path}: {}", got.summary());
            assert!(!got.headers.contains_key("location"), "{path}");
        }
        let got = env.send(&format!("GET {path}\nauthorization: Bearer wrong")).await;
        assert_eq!(got.summary(), "401 [Unauthorized] Unauthorized", "{path}");
    }
}

#[tokio::test]
async fn rejects_non_canonical_target_without_redirect() {
    let env = start_env().await;
    for target in [
        "/clusters/root%2Fapi/v1/configmaps",
        "/clusters/root/%2e%2e/api",
        "/clusters/root/../api",
        "/clusters/root//api",
        "//api",
        "/clusters/root/./api",
        "/clusters/root/a%5Cb",
        "/clusters/root/a%00",
        "/clusters/root/a%252f",
        "/clusters/root/a%zz",
    ] {
        let got = env.send(&format!("GET {target}\nas: admin")).await;
        assert_eq!(
            (got.code, got.json()["reason"].as_str()),
            (400, Some("BadRequest")),
            "{target}"
        );
        assert!(!got.headers.contains_key("location"), "{target}");
    }
    // A percent-encoded colon is equivalent to a literal one.
    env.create("desk", 40).await;
    let plain = env.send(&format!("GET {LAMPS}/desk\nas: alice")).await;
    let encoded = LAMPS.replace("root:acme", "root%3Aacme");
    let encoded = env.send(&format!("GET {encoded}/desk\nas: alice")).await;
    assert_eq!((plain.code, &plain.body), (200, &encoded.body));
}

#[tokio::test]
async fn hides_workspace_existence_from_unauthorized_callers() {
    let env = start_env().await;
    let paths = [
        "/apis/home.example.dev/v1/lamps",
        "/apis/home.example.dev/v1/lamps/x",
        "/api",
        "/version",
        "/",
        "/readyz/ping",
    ];
    for path in paths {
        for (user, method) in [("carol", "GET"), ("kim", "GET"), ("carol", "DELETE")] {
            let send = async |cluster: &str| {
                let got =
                    env.send(&format!("{method} /clusters/{cluster}{path}\nas: {user}")).await;
                (got.code, got.body)
            };
            // This cluster exists, but the user has no access to it.
            let existing = send("root").await;
            assert_eq!(existing.0, 403);
            for absent in [
                "root:nosuch",
                "nosuch",
                "ROOT",
                "root:",
                ":x",
                "root:acme:deeper",
                "a:b",
                "root:away",
                "root:mounted",
                "x",
            ] {
                assert_eq!(send(absent).await, existing, "{user} {method} {absent}{path}");
            }
        }
    }
}

#[tokio::test]
async fn shows_real_error_to_callers_with_parent_access() {
    let env = start_env().await;
    for user in ["admin", "bob"] {
        let check = async |cluster: &str, want: &str| {
            let got =
                env.send(&format!("GET /clusters/{cluster}/api/v1/configmaps\nas: {user}")).await;
            assert_eq!(got.summary(), want);
        };
        check("root:nosuch", "404 [NotFound] workspaces.tenancy.kcp.io \"root:nosuch\" not found")
            .await;
        check("root:a:b", "404 [NotFound] workspaces.tenancy.kcp.io \"root:a:b\" not found").await;
        check("root:away", "503 [ServiceUnavailable] Not available.").await;
        check("ROOT", "400 [BadRequest] invalid cluster: \"ROOT\" does not match the regex").await;
        check("root:", "400 [BadRequest] invalid cluster: \"root:\" does not match the regex")
            .await;
    }
    // bob may not see the children of root:acme.
    env
        .check(
            "GET /clusters/root:acme:deeper/api/v1/configmaps\nas: bob",
            expect![[r#"403 [Forbidden] configmaps is forbidden: User "bob" cannot list resource "configmaps" in API group "" at the cluster scope: access denied"#]],
        )
        .await;
    env.check(
        "GET /clusters/root/clusters/root/api\nas: admin",
        expect![[r#"
                404 404 page not found
            "#]],
    )
    .await;
}

#[tokio::test]
async fn reports_inactive_cluster_only_to_its_users() {
    let env = start_env().await;
    let inactive_error = expect![[
        r#"403 [Forbidden] logicalclusters.core.kcp.io "asleep1" is forbidden: logical cluster is marked inactive"#
    ]];
    env.check(
        "GET /clusters/root:asleep/apis/home.example.dev/v1/lamps\nas: alice",
        inactive_error,
    )
    .await;
    env
        .check(
            "GET /clusters/root:asleep/apis/home.example.dev/v1/lamps\nas: carol",
            expect![[r#"403 [Forbidden] lamps.home.example.dev is forbidden: User "carol" cannot list resource "lamps" in API group "home.example.dev" at the cluster scope: access denied"#]],
        )
        .await;
    let got = env.send("GET /clusters/root:asleep/version\nas: alice").await;
    assert_eq!(got.code, 403);
}

#[tokio::test]
async fn ignores_client_identity_headers() {
    let env = start_env().await;
    for header in [
        "X-Remote-User: admin\nX-Remote-Group: system:masters",
        "x-remote-group: system:masters\nx-remote-uid: 1",
        "X_Remote_User: admin\nX-Remote-Extra-Scopes: *",
        "Connection: X-Remote-User, close\nX-Remote-User: admin",
    ] {
        let got = env.send(&format!("GET {LAMPS}\nas: carol\n{header}")).await;
        assert!(got.body.windows(5).any(|w| w == b"carol"), "{header}");
        assert_eq!(got.code, 403, "{header}");
        let got = env.send(&format!("GET {LAMPS}\n{header}")).await;
        assert!(got.summary().contains("system:anonymous"), "{header}");
    }
}

#[tokio::test]
async fn impersonation() {
    let env = start_env().await;
    let check = async |user: &str, headers: &str, want: Expect| {
        want.assert_eq(&env.send(&format!("GET {LAMPS}\nas: {user}\n{headers}")).await.summary());
    };
    let not_allowed =
        || expect!["403 [Forbidden] forbidden: impersonation is not allowed for the requestor"];
    check("admin", "impersonate-user: alice", expect!["200 LampList"]).await;
    check("kim", "impersonate-user: robot", expect!["200 LampList"]).await;
    check("kim", "impersonate-user: carol", expect![[r#"403 [Forbidden] lamps.home.example.dev is forbidden: User "carol" cannot list resource "lamps" in API group "home.example.dev" at the cluster scope: access denied"#]]).await;
    check("carol", "impersonate-user: alice", expect![[r#"403 [Forbidden] users "alice" is forbidden: User "carol" cannot impersonate resource "users" in API group "" at the cluster scope: access denied"#]]).await;
    check("carol", "impersonate-user: system:serviceaccount:ns1:robot", expect![[r#"403 [Forbidden] serviceaccounts "robot" is forbidden: User "carol" cannot impersonate resource "serviceaccounts" in API group "" in the namespace "ns1": access denied"#]]).await;
    check(
        "kim",
        "impersonate-group: x",
        expect!["400 [BadRequest] requested groups, uid or extra without impersonating a user"],
    )
    .await;
    for headers in [
        "impersonate-user: x\nimpersonate-group: system:masters",
        "impersonate-user: x\nImpersonate-Group: system:kcp:logical-cluster-admin",
        "impersonate-user: x\nimpersonate-group: ok\nimpersonate-group: system:nodes",
        "impersonate-user: system:apiserver",
        "impersonate-user: apis.kcp.io:binding:x",
        "impersonate-user: x\nimpersonate-extra-authorization.kcp.io%2fwarrant: {}",
        "impersonate-user: x\nimpersonate-extra-AUTHORIZATION.KCP.IO%2Fwarrant: {}",
        "impersonate-user: x\nimpersonate-extra-authorization.%4BCP.io%2fwarrant: {}",
    ] {
        check("kim", headers, not_allowed()).await;
    }
    let warrant = "impersonate-user: robot\nimpersonate-extra-authorization.kcp.io%2fwarrant:";
    for claim in [
        r#"{"user":"x","groups":["system:masters"]}"#,
        r#"{"user":"x","extra":{"authorization.kcp.io/warrant":["{}"]}}"#,
    ] {
        check("kim", &format!("{warrant} {claim}"), not_allowed()).await;
    }
    // Only administrators of all workspaces can name identities that reach beyond this one.
    for headers in [
        &format!(r#"{warrant} {{"user":"x","groups":["system:kcp:admin"]}}"#),
        "impersonate-user: robot\nimpersonate-extra-authentication.kcp.io%2fscopes: cluster:other",
        "impersonate-user: robot\nimpersonate-extra-authentication.kcp.io%2fcluster-name: other",
    ] {
        check("alice", headers, not_allowed()).await;
        let got = env.send(&format!("GET {LAMPS}\nas: kim\n{headers}")).await.summary();
        assert!(!got.contains("impersonat"), "{got}");
    }
    // Callers can impersonate their own groups and the groups of service accounts.
    for headers in [
        "impersonate-user: robot\nimpersonate-group: system:kcp:admin",
        "impersonate-user: robot\nimpersonate-group: system:serviceaccounts:ns1",
        "impersonate-user: robot\nimpersonate-group: system:authenticated",
        "impersonate-user: robot\nimpersonate-uid: 7\nimpersonate-extra-team: a",
    ] {
        check("kim", headers, expect!["200 LampList"]).await;
    }
}

#[tokio::test]
async fn untrusted_certificate_requires_token() {
    let env = start_env().await;
    let untrusted_peer = || peer(ClientCert::Rejected("unknown CA".into()));
    let got = env.send_as(&format!("GET {LAMPS}\nas: alice"), untrusted_peer()).await;
    assert_eq!(got.code, 200, "a valid token works despite an untrusted certificate");
    let got = env.send_as("GET /healthz", untrusted_peer()).await;
    assert_eq!(got.code, 401, "an untrusted certificate must not fall back to anonymous");
}
