//! Tests spoofed identities and invalid credentials.

use super::*;

const SECRETS: &str = "/clusters/root/api/v1/secrets";
/// A collection that only `system:masters` may read.
const SYSTEM: &str = "/clusters/system:admin/api/v1/namespaces";
const SELF_SUBJECT_REVIEWS: &str =
    "/clusters/root/apis/authentication.k8s.io/v1/selfsubjectreviews";

#[test]
fn ignores_spoofed_front_proxy_headers() {
    let fixture = Fixture::start();
    let spoofed = [
        ("X-Remote-User", "shard-admin"),
        ("X-Remote-Group", "system:masters"),
        ("X-Remote-Uid", "0"),
        ("X-Remote-Extra-Scopes", "x"),
        (
            "X-Remote-Extra-Authorization.kcp.io%2Fwarrant",
            r#"{"user":"x","groups":["system:masters"]}"#,
        ),
    ];
    // Without credentials, the request stays anonymous.
    for target in [SECRETS, SYSTEM] {
        let anonymous = fixture.server.send("GET", target, None, &spoofed, b"");
        assert!(matches!(anonymous.code, 401 | 403), "{}", anonymous.text());
        let plain = fixture.server.send("GET", target, None, &[], b"");
        assert_eq!((anonymous.code, anonymous.body), (plain.code, plain.body), "{target}");
    }
    // With credentials, the request is authorized as the real user.
    assert_eq!(fixture.send("GET", SECRETS, &spoofed, b"").code, 200);
    fixture.check("kcp-admin", &fixture.send("GET", SYSTEM, &spoofed, b""), "403 [Forbidden]");
    let body = r#"{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}"#;
    for extra_headers in [
        &spoofed[..],
        &[],
        &[("Connection", "X-Remote-User, X-Remote-Group, Authorization, Impersonate-User")],
    ] {
        let headers: Vec<_> =
            [("Content-Type", JSON)].iter().chain(extra_headers).copied().collect();
        let review = fixture.send("POST", SELF_SUBJECT_REVIEWS, &headers, body.as_bytes()).json();
        assert_eq!(review["status"]["userInfo"]["username"], "kcp-admin", "{review}");
        assert!(!review.to_string().contains("masters"), "{review}");
    }
    // `Connection` lists hop-by-hop headers for removal. Listing the spoofed headers must not
    // make them trusted.
    let hop_by_hop = [("Connection", "X-Remote-User, X-Remote-Group")];
    let all: Vec<_> = spoofed.iter().chain(&hop_by_hop).copied().collect();
    fixture.check("hop-by-hop headers", &fixture.send("GET", SYSTEM, &all, b""), "403 [Forbidden]");
    assert_eq!(fixture.send("GET", SECRETS, &all, b"").code, 200);
}

#[test]
fn impersonation_cannot_escalate_privileges() {
    let fixture = Fixture::start();
    let warrant = (
        "Impersonate-Extra-Authorization.kcp.io%2Fwarrant",
        r#"{"user":"x","groups":["system:masters"]}"#,
    );
    let someone = ("Impersonate-User", "someone");
    let unscoped = (warrant.0, r#"{"user":"kcp-admin"}"#);
    let elsewhere =
        (warrant.0, r#"{"user":"x","extra":{"authentication.kcp.io/scopes":["cluster:other"]}}"#);
    for (what, headers) in [
        ("a warrant without a scope", vec![someone, unscoped]),
        ("a warrant for another cluster", vec![someone, elsewhere]),
        ("masters", vec![someone, ("Impersonate-Group", "system:masters")]),
        (
            "masters among others",
            vec![someone, ("Impersonate-Group", "a"), ("Impersonate-Group", "system:masters")],
        ),
        (
            "logical cluster admins",
            vec![someone, ("Impersonate-Group", "system:kcp:logical-cluster-admin")],
        ),
        (
            "external admins",
            vec![someone, ("Impersonate-Group", "system:kcp:external-logical-cluster-admin")],
        ),
        (
            "bootstrappers",
            vec![someone, ("Impersonate-Group", "system:kcp:tenancy:workspace-bootstrapper")],
        ),
        ("a warrant", vec![someone, warrant]),
        (
            "scopes",
            vec![
                someone,
                ("Impersonate-Extra-Authentication.kcp.io%2Fscopes", "cluster:system:admin"),
            ],
        ),
        (
            "a service account of a system cluster",
            vec![
                ("Impersonate-User", "system:serviceaccount:default:x"),
                ("Impersonate-Extra-Authentication.kubernetes.io%2Fcluster-Name", "system:admin"),
            ],
        ),
    ] {
        fixture.check(what, &fixture.send("GET", SECRETS, &headers, b""), "403 [Forbidden]");
        fixture.check(what, &fixture.send("GET", SYSTEM, &headers, b""), "403 [Forbidden]");
    }
    for (what, headers) in [
        ("a group without a user", vec![("Impersonate-Group", "system:masters")]),
        ("an extra without a user", vec![warrant]),
        ("a uid without a user", vec![("Impersonate-Uid", "0")]),
    ] {
        let response = fixture.send("GET", SYSTEM, &headers, b"");
        assert!(
            (400..=403).contains(&response.code) || response.code == 500,
            "{what}: {}",
            response.text()
        );
        fixture.server.assert_alive(what);
    }
}

#[test]
fn rejects_invalid_credentials() {
    let fixture = Fixture::start();
    for value in [
        "Bearer",
        "Bearer ",
        "Bearer wrong",
        "Basic YTpi",
        "Bearer a b",
        "bearer",
        "\u{e9}",
        "Negotiate x",
    ] {
        for target in [SECRETS, SYSTEM, "/version", "/clusters/root/api"] {
            let response =
                fixture.server.send("GET", target, None, &[("Authorization", value)], b"");
            assert!(matches!(response.code, 401 | 403), "{value:?} {target}: {}", response.text());
        }
    }
    let response = fixture.server.send("GET", SECRETS, Some("wrong"), &[], b"");
    fixture.check("a wrong token", &response, "401 [Unauthorized]");
    let long = "x".repeat(1 << 19);
    let response = fixture.server.send("GET", SECRETS, Some(&long), &[], b"");
    fixture.check("a long token", &response, "401 [Unauthorized]");
}
