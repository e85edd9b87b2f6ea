//! Tests bound and legacy service account tokens (bar 38).

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use expect_test::expect;
use it::issuer::{decode, encode};

use super::*;

fn token_secret(name: &str, account: &str) -> Value {
    let annotations = json!({"kubernetes.io/service-account.name": account});
    json!({"metadata": {"name": name, "annotations": annotations}, "type": "kubernetes.io/service-account-token"})
}

fn legacy_token(workspace: &Workspace<'_>, account: &str) -> String {
    workspace.create(SECRETS, token_secret(account, account));
    workspace.server.wait_until("a token in the Secret", || {
        let secret = workspace.get(&format!("{SECRETS}/{account}"));
        String::from_utf8(STANDARD.decode(secret["data"]["token"].as_str()?).ok()?).ok()
    })
}

#[test]
fn token_has_kcps_identity_and_finds_its_workspace() {
    let server = Server::start();
    let team = Workspace::root(&server).child("team", json!({}));
    let token = team.reader("robot");
    let user =
        team.send(&token, "POST", SELF_REVIEWS, json!({})).json()["status"]["userInfo"].take();
    let [_, claims] = decode(&token);
    let jti = claims["jti"].as_str().expect("an id");
    let want = json!({
        "username": "system:serviceaccount:default:robot",
        "uid": team.get(&format!("{ACCOUNTS}/robot"))["metadata"]["uid"],
        "groups": ["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"],
        "extra": {
            "authentication.kcp.io/cluster-name": [team.cluster],
            "authentication.kcp.io/scopes": [format!("cluster:{}", team.cluster)],
            "authentication.kubernetes.io/credential-id": [format!("JTI={jti}")],
        },
    });
    assert_eq!(user, want);

    // In-cluster clients send no /clusters/ prefix.
    let get = |path: &str| server.request("GET", path, Some(&token), &[], b"").expect("a response");
    let maps = get(&format!("/{CONFIG_MAPS}")).json();
    assert_eq!(maps["items"][0]["metadata"]["annotations"]["kcp.io/cluster"], team.cluster);
    assert_eq!(get("/openid/v1/jwks").json()["keys"][0]["kid"], decode(&token)[0]["kid"]);
    assert_eq!(get("/.well-known/openid-configuration").json()["issuer"], claims["iss"]);
    assert_eq!([get("/metrics").code, get(&format!("/clusters/*/{CONFIG_MAPS}")).code], [403, 403]);

    // kubectl sends this request as protobuf.
    let url = format!("--server={}/clusters/root:team", server.url);
    let token = server.kubectl_ok(&[
        &url,
        "create",
        "token",
        "robot",
        "--audience=vault",
        "--duration=10m",
    ]);
    assert_eq!(team.read_as(token.trim()), 401);
    assert_eq!(team.review(token.trim(), &["other", "vault"])["audiences"], json!(["vault"]));
}

#[test]
fn account_is_a_stranger_in_other_workspaces() {
    let server = Server::start();
    let [home, other] =
        ["home", "other"].map(|name| Workspace::root(&server).child(name, json!({})));
    let token = home.reader("robot");
    other.reader("robot");
    other.grant("Group:system:serviceaccounts", "cluster-admin");
    assert_eq!([home.read_as(&token), other.read_as(&token)], [200, 403]);
    other.grant(
        &format!("User:system:kcp:serviceaccount:{}:default:robot", home.cluster),
        "cluster-admin",
    );
    assert_eq!(other.read_as(&token), 200);
}

/// kcp #4038.
#[test]
fn account_creates_and_administers_workspaces() {
    let server = Server::start();
    let org = Workspace::root(&server).child("org", json!({}));
    let token = org.reader("robot");
    org.grant("User:system:serviceaccount:default:robot", "cluster-admin");
    let mut parent = org;
    for name in ["child", "grandchild"] {
        let created = parent.send(
            &token,
            "POST",
            WORKSPACES,
            object("tenancy.kcp.io/v1alpha1", "Workspace", name, json!({})),
        );
        assert_eq!(created.code, 201, "{}", created.text());
        parent = parent.await_child(name);
        assert_eq!(parent.send(&token, "GET", SECRETS, Value::Null).code, 200);
        let namesake = parent.reader("robot");
        assert_eq!(parent.send(&namesake, "GET", SECRETS, Value::Null).code, 403);
    }
}

/// The second server runs no controllers, and only learns about changes through the store.
#[test]
fn every_server_rejects_revoked_tokens() {
    let files = Files::default();
    let store = format!("--etcd-servers=sqlite://{}", files.write("shared.db", ""));
    let first = Server::start_with(&[&store]);
    let key = format!("--service-account-private-key-file={}", first.root.join("sa.key").display());
    let second = Server::start_with(&[&store, &key, "--run-controllers=false"]);
    let root = Workspace::root(&first);
    let team = root.child("team", json!({}));
    let elsewhere = Workspace { server: &second, cluster: team.cluster.clone() };
    let check = |what: &str, token: &str, revoke: &dyn Fn()| {
        assert_ne!(elsewhere.read_as(token), 401, "{what} is valid at once");
        revoke();
        let revoked = std::time::Instant::now();
        elsewhere.await_read(token, 401);
        println!("{what} was rejected after {:.0?}", revoked.elapsed());
        assert_eq!(team.read_as(token), 401, "{what}");
    };
    let patch = |path: &str, body: Value| drop(team.ok("PATCH", path, body));
    check("a namesake's token", &team.reader("a"), &|| {
        team.delete(&format!("{ACCOUNTS}/a"));
        team.reader("a");
    });
    check("a finalizing account's token", &team.reader("b"), &|| {
        patch(&format!("{ACCOUNTS}/b"), json!({"metadata": {"finalizers": ["example.com/hold"]}}));
        team.delete(&format!("{ACCOUNTS}/b"));
    });
    team.create(SECRETS, json!({"metadata": {"name": "bound"}}));
    let bound = team.token(
        "a",
        json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "bound"}}),
    );
    check("a bound token", &bound, &|| {
        team.delete(&format!("{SECRETS}/bound"));
        team.create(SECRETS, json!({"metadata": {"name": "bound"}}));
    });
    let secret = format!("{SECRETS}/a");
    check("a legacy token", &legacy_token(&team, "a"), &|| team.delete(&secret));
    check("a replaced token", &legacy_token(&team, "a"), &|| {
        patch(&secret, json!({"data": {"token": "eA=="}}))
    });
    check("a deleted workspace's token", &team.reader("c"), &|| {
        root.delete(&format!("{WORKSPACES}/team"))
    });
}

#[test]
fn revocation_ends_open_watches() {
    let server = Server::start();
    let root = Workspace::root(&server);
    let token = root.reader("robot");
    let watch = it::agent().get(format!("{}/{CONFIG_MAPS}?watch=true", server.url));
    let watch = watch.header("Authorization", format!("Bearer {token}")).call().expect("a watch");
    assert_eq!(watch.status(), 200);
    root.delete(&format!("{ACCOUNTS}/robot"));
    root.create(CONFIG_MAPS, json!({"metadata": {"name": "afterwards"}}));
    let mut events = String::new();
    watch.into_body().as_reader().read_to_string(&mut events).expect("the watch ends");
    assert!(!events.contains("afterwards"), "{events}");
}

#[test]
fn token_secrets_follow_their_account() {
    let server = Server::start();
    let root = Workspace::root(&server);
    root.create(ACCOUNTS, json!({"metadata": {"name": "robot"}, "secrets": [{"name": "robot"}]}));
    let await_gone = |name: &str| {
        server.wait_until("a deleted Secret", || {
            (root.get(&format!("{SECRETS}/{name}"))["code"] == 404).then_some(())
        });
    };
    let token = legacy_token(&root, "robot");
    assert_eq!(root.review(&token, &[])["user"]["username"], "system:serviceaccount:default:robot");
    root.delete(&format!("{SECRETS}/robot"));
    server.wait_until("no reference", || {
        root.get(&format!("{ACCOUNTS}/robot"))["secrets"].is_null().then_some(())
    });
    legacy_token(&root, "robot");
    root.delete(&format!("{ACCOUNTS}/robot"));
    await_gone("robot");
    root.create(SECRETS, token_secret("orphan", "nobody"));
    await_gone("orphan");
}

#[test]
fn rejects_invalid_token_requests() {
    let server = Server::start_with(&["--service-account-max-token-expiration=2h"]);
    let root = Workspace::root(&server);
    root.reader("robot");
    let request = |account: &str, body: Value| {
        root.admin("POST", &format!("{ACCOUNTS}/{account}/token"), body)
    };
    let errors = [
        request("nobody", json!({})),
        request("robot", json!({"metadata": {"name": "other"}})),
        request("robot", json!({"spec": {"expirationSeconds": 599}})),
        request("robot", json!({"spec": {"expirationSeconds": i64::MAX}})),
        request("robot", json!({"spec": {"audiences": ["x".repeat(9000)]}})),
        request(
            "robot",
            json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}}}),
        ),
        request(
            "robot",
            json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "s"}}}),
        ),
    ];
    expect![[r#"
        404 NotFound: serviceaccounts "nobody" not found
        422 Invalid: TokenRequest.authentication.k8s.io "robot" is invalid: metadata.name: Invalid value: "other": must match the service account name if specified
        422 Invalid: TokenRequest.authentication.k8s.io "" is invalid: spec.expirationSeconds: Invalid value: 599: may not specify a duration less than 10 minutes
        422 Invalid: TokenRequest.authentication.k8s.io "" is invalid: spec.expirationSeconds: Invalid value: 9223372036854775807: may not specify a duration larger than 2^32 seconds
        422 Invalid: TokenRequest.authentication.k8s.io "" is invalid: spec.audiences: Too long: may not be more than 8192 bytes
        400 BadRequest: cannot bind token to object of type "Pod" in "v1": only Secrets are supported
        404 NotFound: secrets "s" not found"#]].assert_eq(&errors.map(|response| response.error_summary()).join("\n"));
    assert_eq!(request("robot", json!({"metadata": {"uid": "1"}})).code, 409);
    let shortened = request("robot", json!({"spec": {"expirationSeconds": 86400}}));
    assert_eq!(shortened.json()["spec"]["expirationSeconds"], 7200);
    assert_contains(shortened.header("warning").expect("a warning"), "shortened to 7200 seconds");
}

#[test]
fn rejects_forged_tokens_and_never_logs_real_ones() {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};

    let (files, key) = (Files::default(), rcgen::KeyPair::generate().expect("generate a key"));
    let audit = files.write("audit.log", "");
    let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: RequestResponse}]";
    let mut server = Server::start_with(&[
        &format!(
            "--service-account-signing-key-file={}",
            files.write("sa.pem", &key.serialize_pem())
        ),
        &format!("--audit-policy-file={}", files.write("policy.yaml", policy)),
        &format!("--audit-log-path={audit}"),
        "-v=10",
    ]);
    let root = Workspace::root(&server);
    let token = root.reader("robot");
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der())
        .expect("a key");
    let sign = |text: &[u8]| {
        key.sign(&aws_lc_rs::rand::SystemRandom::new(), text).expect("sign").as_ref().to_vec()
    };
    let changed = |part: usize, field: &str, value: Value| {
        let mut parts = decode(&token);
        parts[part][field] = value;
        encode(&parts[0], &parts[1], sign)
    };
    let now = it::issuer::now_secs();
    assert_eq!(root.read_as(&changed(1, "nbf", json!(now + 30))), 200);
    let forged = [
        changed(0, "alg", json!("none")),
        changed(0, "kid", json!("other")),
        changed(1, "exp", json!(now - 1)),
        changed(1, "nbf", json!(now + 3600)),
        changed(1, "iat", json!(now + 3600)),
        changed(1, "aud", json!(["other"])),
        changed(1, "iss", json!("https://other.example")),
        changed(1, "kubernetes.io", json!({})),
        changed(1, "padding", json!("x".repeat(20_000))),
        format!("{token}A"),
    ];
    let describe =
        |token: &String| format!("{} {}", root.read_as(token), root.review(token, &[])["error"]);
    expect![[r#"
        401 "[invalid bearer token, the token's algorithm must be one of [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512]]"
        401 "[invalid bearer token, the token was not signed with one of the service account keys]"
        401 "[invalid bearer token, service account token has expired]"
        401 "[invalid bearer token, service account token is not valid yet]"
        401 "[invalid bearer token, service account token is issued in the future]"
        401 "[invalid bearer token, token audiences [\"other\"] is invalid for the target audiences [\"https://kcp.default.svc\"]]"
        401 "[invalid bearer token, the token's claim iss matches no issuer that is configured here]"
        401 "[invalid bearer token, the service account token lacks a required claim]"
        401 "[invalid bearer token, the token is too long]"
        401 "[invalid bearer token, the token was not signed with one of the service account keys]""#]].assert_eq(&forged.iter().map(describe).collect::<Vec<_>>().join("\n"));

    let signature = token.rsplit('.').next().expect("a signature");
    assert_eq!(root.review(&token, &[])["authenticated"], true);
    for path in [TOKEN_REVIEWS, SECRETS] {
        assert_eq!(root.admin("POST", path, json!(signature)).code, 400);
    }
    server.stop();
    let audit = std::fs::read_to_string(audit).expect("read the audit log");
    assert_contains(&audit, "[redacted]");
    assert!(!server.log().contains(&signature[..20]) && !audit.contains(&token));
}

#[test]
fn bootstrap_tokens_only_come_from_system_admin() {
    let server = Server::start_with(&["--enable-bootstrap-token-auth"]);
    let root = Workspace::root(&server);
    root.admin("POST", "api/v1/namespaces", json!({"metadata": {"name": "kube-system"}}));
    let secret = json!({
        "metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"},
    });
    for (cluster, want) in
        [("root", Value::Null), ("system:admin", json!("system:bootstrap:abcdef"))]
    {
        let path = format!("/clusters/{cluster}/api/v1/namespaces/kube-system/secrets");
        assert_eq!(server.shard_admin("POST", &path, &secret).code, 201);
        assert_eq!(root.review("abcdef.0123456789abcdef", &[])["user"]["username"], want);
    }
}
