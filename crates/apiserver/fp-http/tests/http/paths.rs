//! Discovery, OpenAPI and all other paths.

use async_trait::async_trait;
use fp_auth::User;
use fp_auth::login::{Authenticator, InvalidCredentials, Login, Token};

use super::*;

#[tokio::test]
async fn discovery_documents() {
    let env = start_env().await;
    let get =
        async |path: &str| env.send(&format!("GET /clusters/root:acme{path}\nas: alice")).await;
    expect![[r#"{"kind":"APIGroupList","apiVersion":"v1","groups":[{"name":"home.example.dev","versions":[{"groupVersion":"home.example.dev/v1","version":"v1"}],"preferredVersion":{"groupVersion":"home.example.dev/v1","version":"v1"}}]}"#]]
        .assert_eq(&String::from_utf8_lossy(&get("/apis").await.body));
    expect![[r#"{"kind":"APIResourceList","apiVersion":"v1","groupVersion":"home.example.dev/v1","resources":[{"name":"lamps","singularName":"lamp","namespaced":false,"kind":"Lamp","verbs":["delete","deletecollection","get","list","patch","create","update","watch"],"shortNames":["lp"],"categories":["all"],"storageVersionHash":"EzHRtMe4H2k="},{"name":"lamps/status","singularName":"","namespaced":false,"kind":"Lamp","verbs":["get","patch","update"]},{"name":"lamps/scale","singularName":"","namespaced":false,"group":"autoscaling","version":"v1","kind":"Scale","verbs":["get","patch","update"]}]}"#]]
        .assert_eq(&String::from_utf8_lossy(&get("/apis/home.example.dev/v1").await.body));
    assert_eq!(get("/apis/home.example.dev").await.json()["kind"], "APIGroup");
    assert_eq!(get("/apis/nosuch").await.code, 404);
    let none = get("/apis/home.example.dev/v9").await;
    assert_eq!((none.code, &none.json()["resources"]), (200, &json!([])));
    let v2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    let request = format!("GET /clusters/root:acme/apis\nas: alice\naccept: {v2},application/json");
    let got = env.send(&request).await;
    assert_eq!(got.headers["content-type"], v2);
    assert_eq!(
        got.json()["items"][0]["versions"][0]["resources"][0]["subresources"][1]["subresource"],
        "scale"
    );
    let etag = got.headers["etag"].to_str().unwrap();
    let again = env.send(&format!("{request}\nif-none-match: {etag}")).await;
    assert_eq!((again.code, again.body.len()), (304, 0));
}

/// When discovery fails, kubectl prints the body if it is plain text, and `unknown` otherwise.
#[tokio::test]
async fn aggregated_discovery_errors_are_plain_text() {
    let env = start_env().await;
    let aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    for path in ["/api", "/apis"] {
        let head = format!("GET /clusters/root:acme{path}\nas: carol\naccept: {aggregated}");
        let got = env.send(&head).await;
        assert_eq!(got.headers["content-type"], "text/plain; charset=utf-8");
        let reason =
            format!("403 forbidden: User \"carol\" cannot get path \"{path}\": access denied");
        assert_eq!(got.summary(), reason);
        let plain = env.send(&format!("GET /clusters/root:acme{path}\nas: carol")).await;
        assert_eq!(plain.headers["content-type"], "application/json");
    }
}

#[tokio::test]
async fn openapi_documents() {
    let env = start_env().await;
    let get =
        async |path: &str| env.send(&format!("GET /clusters/root:acme{path}\nas: alice")).await;
    let index = get("/openapi/v3").await.json();
    let documents: Vec<&String> = index["paths"].as_object().unwrap().keys().collect();
    assert_eq!(documents, ["api", "apis", "apis/home.example.dev/v1", "version"]);
    let url = index["paths"]["apis/home.example.dev/v1"]["serverRelativeURL"].as_str().unwrap();
    let got = get(url).await;
    assert_eq!(got.headers["cache-control"], "private, immutable, max-age=31536000");
    let lamp = &got.json()["components"]["schemas"]["dev.example.home.v1.Lamp"];
    assert_eq!(lamp["properties"]["spec"]["properties"]["watts"]["type"], "integer");
    // A URL with a stale hash returns the current document, marked as not cacheable.
    let old = get("/openapi/v3/apis/home.example.dev/v1?hash=00").await;
    assert_eq!((old.code, &old.body), (200, &got.body));
    assert_eq!(old.headers["cache-control"], "no-cache, private");
    let etag = got.headers["etag"].to_str().unwrap();
    let request = format!("GET /clusters/root:acme{url}\nas: alice\nif-none-match: {etag}");
    assert_eq!(env.send(&request).await.code, 304);
    assert_eq!(get("/openapi/v3/apis/nosuch/v1").await.code, 404);
}

#[tokio::test]
async fn openapi_v2() {
    let env = start_env().await;
    let get = async |headers: &str| {
        env.send(&format!("GET /clusters/root:acme/openapi/v2\nas: alice\n{headers}")).await
    };
    let plain = get("accept: application/json").await;
    let lamp = &plain.json()["definitions"]["dev.example.home.v1.Lamp"];
    assert_eq!(lamp["properties"]["spec"]["properties"]["watts"]["type"], "integer");
    const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
    for (accept, want) in [
        ("", "200 application/json"),
        ("*/*", "200 application/json"),
        ("text/html, application/json;q=0.5", "200 application/json"),
        (PROTOBUF, &format!("200 {PROTOBUF}")),
        // The media type that kubectl sends.
        ("application/com.github.proto-openapi.spec.v2@v1.0+protobuf", &format!("200 {PROTOBUF}")),
        ("application/yaml", "406 "),
    ] {
        let got = get(&format!("accept: {accept}")).await;
        let media = got.headers.get("content-type").map_or("", |media| media.to_str().unwrap());
        assert_eq!(format!("{} {media}", got.code), want, "{accept}");
        assert_eq!(got.headers["vary"], "Accept");
    }
    let etag = plain.headers["etag"].to_str().unwrap();
    assert_eq!(etag.len(), 130, "a SHA-512 in quotes");
    let again = get(&format!("if-none-match: {etag}")).await;
    assert_eq!((again.code, again.body.len()), (304, 0));
    assert_eq!(get(&format!("accept: {PROTOBUF}\nif-none-match: {etag}")).await.code, 200);
    // Unauthorized callers get plain text, because kubectl cannot parse a Status here.
    let denied = env
        .send("GET /clusters/root:acme/openapi/v2\naccept: application/com.github.proto-openapi.spec.v2@v1.0+protobuf")
        .await;
    assert_eq!(denied.headers["content-type"], "text/plain; charset=utf-8");
    assert!(matches!(denied.code, 401 | 403));
}

#[tokio::test]
async fn serves_discovery_and_errors_as_yaml() {
    let env = start_env().await;
    for (path, want) in [
        ("/apis/home.example.dev/v1", "200 groupVersion: home.example.dev/v1"),
        ("/apis/home.example.dev/v1/lamps/none", "404 reason: NotFound"),
    ] {
        let request =
            |accept: &str| format!("GET /clusters/root:acme{path}\nas: alice\naccept: {accept}");
        let got = env.send(&request("application/yaml")).await;
        assert_eq!(got.headers["content-type"], "application/yaml");
        let text = String::from_utf8_lossy(&got.body).into_owned();
        let (code, line) = want.split_once(' ').unwrap();
        assert!(got.code.to_string() == code && text.contains(&format!("{line}\n")), "{text}");
        let json = env.send(&request("application/json, application/yaml")).await;
        assert_eq!(json.headers["content-type"], "application/json");
    }
}

#[tokio::test]
async fn rejects_unsupported_accept_header() {
    let env = start_env().await;
    let check = async |request: &str, want: Expect| env.check(request, want).await;
    check("GET /clusters/root:acme/apis\nas: alice\naccept: text/html", expect!["406 [NotAcceptable] only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf"]).await;
    check(
        "GET /version\nas: admin\naccept: application/yaml",
        expect![[r#"
        406 apiVersion: v1
        code: 406
        details: {}
        kind: Status
        message: |-
          406: Not Acceptable

          Available representations: application/json
        metadata: {}
        reason: NotAcceptable
        status: Failure
    "#]],
    )
    .await;
    let lamps = format!("GET {LAMPS}\nas: alice\naccept: application/cbor");
    check(&lamps, expect!["406 [NotAcceptable] only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf"]).await;
    let document = "GET /clusters/root:acme/openapi/v3/version\nas: alice\naccept: text/html";
    let got = env.send(document).await;
    assert_eq!((got.code, got.body.len()), (406, 0));
}

#[tokio::test]
async fn pretty_prints_json_for_interactive_clients() {
    let env = start_env().await;
    env.create("desk", 40).await;
    let get = async |query: &str, header: &str| {
        let got = env.send(&format!("GET {LAMPS}/desk{query}\nas: alice\n{header}")).await;
        got.body.starts_with(b"{\n  \"")
    };
    assert!(get("", "user-agent: curl/8").await);
    assert!(get("?pretty=true", "user-agent: kubectl").await);
    assert!(!get("?pretty=false", "user-agent: curl/8").await);
    assert!(!get("", "user-agent: kubectl").await);
}

#[tokio::test]
async fn other_paths() {
    let env = start_env().await;
    let check = async |request: &str, want: Expect| env.check(request, want).await;
    check("GET /version\nas: admin", expect![[r#"200 {"major":"1","minor":"36"}"#]]).await;
    check(
        "GET /clusters/root:acme/version\nas: alice",
        expect![[r#"200 {"major":"1","minor":"36"}"#]],
    )
    .await;
    check(
        "GET /clusters/root/metrics\nas: admin",
        expect!["501 [NotImplemented] shard-level endpoint not available at workspace scope"],
    )
    .await;
    check("GET /services/apiexport/a/b/clusters/*/api\nas: alice", expect!["501 [NotImplemented] nothing is mounted at this path: it is not in the mapping file, and not a virtual workspace that this version of Ferroplane serves"]).await;
    check(
        "GET /nosuch\nas: admin",
        expect![[r#"
            404 404 page not found
        "#]],
    )
    .await;
    check(
        "POST /version\nas: admin",
        expect![
            "405 [MethodNotAllowed] the server does not allow this method on the requested resource"
        ],
    )
    .await;
    check("GET /readyz/ping\nas: admin", expect!["200 ok"]).await;
    check(
        "GET /readyz/nosuch\nas: admin",
        expect![[r#"
            404 404 page not found
        "#]],
    )
    .await;
    let metrics = env.send("GET /metrics\nas: admin").await;
    assert!(metrics.code == 200 && metrics.summary().contains("# HELP apiserver_request_total"));
    let index = env.send("GET /clusters/root:acme/\nas: alice").await.json();
    let paths: Vec<&str> =
        index["paths"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    let has = |path| paths.contains(&path);
    assert!(["/api", "/apis", "/readyz/ping", "/version"].into_iter().all(has));
    assert!(!has("/apis/home.example.dev"), "CRD groups are not in the index");
    let got = env.send("GET /healthz").await;
    assert!(got.headers.contains_key("audit-id"));
    let got = env.send("GET /healthz\naudit-id: mine").await;
    assert_eq!(got.headers["audit-id"], "mine");
}

#[tokio::test]
async fn documents_and_status_pages() {
    let env = start_env().await;
    let check = async |request: &str, want: Expect| env.check(request, want).await;
    for (path, want) in [
        ("/.well-known/openid-configuration", r#""application/json" {"issuer":"i"}"#),
        ("/openid/v1/jwks", r#""application/jwk-set+json" {"keys":[]}"#),
    ] {
        let got = env.send(&format!("GET /clusters/root:acme{path}\nas: alice")).await;
        assert_eq!(got.headers["cache-control"], "public, max-age=3600");
        let media = &got.headers["content-type"];
        assert_eq!(format!("{media:?} {}", got.json()), want);
    }
    check("GET /statusz\nas: admin\naccept: application/json", expect!["406 [NotAcceptable] only text/plain, or JSON as Statusz of config.k8s.io/v1beta1, is served here"]).await;
    let statusz = env.send("GET /statusz\nas: admin").await;
    assert!(statusz.code == 200 && statusz.body.starts_with(b"\nferroplane statusz\n"));
    env.send("GET /livez").await;
    let slis = env.send("GET /metrics/slis\nas: admin").await;
    assert!(
        String::from_utf8_lossy(&slis.body)
            .contains("kubernetes_healthcheck{name=\"ping\",type=\"livez\"} 1\n")
    );
}

/// Panics on alice's token.
struct PanickingAuthenticator;

#[async_trait]
impl Authenticator for PanickingAuthenticator {
    async fn authenticate(&self, token: &Token<'_>) -> Result<Option<Login>, InvalidCredentials> {
        assert_ne!(token.text, "alice-token", "deliberate panic");
        Ok(Some(Login::new(User::new("admin", &["system:masters"]))))
    }
}

#[tokio::test]
async fn panic_fails_only_one_request() {
    let env = start_env().await;
    let server = build_server(&env.surface, Arc::new(PanickingAuthenticator), 0.0);
    let response =
        server.clone().handle(parse("GET /healthz\nas: alice"), peer(ClientCert::None)).await;
    assert_eq!(response.status().as_u16(), 500);
    let metrics = TestEnv { server, ..env }.send("GET /metrics\nas: admin").await;
    assert!(metrics.summary().contains("apiserver_panics_total 1\n"));
}
