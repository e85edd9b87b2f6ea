//! Tests non-resource paths, such as issuer discovery and status pages, and unknown kinds.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use expect_test::expect;
use it::Server;
use serde_json::{Value, json};

const CONFIGURATION: &str = "/.well-known/openid-configuration";
const KEYS: &str = "/openid/v1/jwks";

#[test]
fn serves_issuer_discovery() {
    let mut server = Server::start();
    let address = server.url.trim_start_matches("https://").to_owned();
    let configuration =
        server.admin("GET", &format!("/clusters/root{CONFIGURATION}"), &Value::Null);
    assert_eq!(
        configuration.json(),
        json!({
            "issuer": "https://kcp.default.svc",
            "jwks_uri": format!("https://{address}{KEYS}"),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256"],
        })
    );
    let keys = server.admin("GET", &format!("/clusters/root{KEYS}"), &Value::Null);
    assert_eq!(keys.header("content-type"), Some("application/jwk-set+json"));
    let keys = keys.json();
    let key = &keys["keys"][0];
    let bytes = |name: &str| {
        let text = key[name].as_str().expect("text");
        URL_SAFE_NO_PAD.decode(text).expect("base64")
    };
    assert_eq!([bytes("x").len(), bytes("y").len(), bytes("kid").len()], [32, 32, 32]);
    // Outside a cluster, only `system:masters` may read this path.
    assert_eq!(server.admin("GET", KEYS, &Value::Null).code, 403);
    assert_eq!(server.shard_admin("GET", KEYS, &Value::Null).json(), keys);
    // The key survives a restart.
    server.stop();
    let restarted = Server::start_in(&server.root, &[]).expect("restart the server");
    assert_eq!(restarted.shard_admin("GET", KEYS, &Value::Null).json(), keys);
}

#[test]
fn serves_status_pages() {
    let server = Server::start();
    let statusz = server.shard_admin("GET", "/statusz", &Value::Null);
    assert_eq!(statusz.code, 406, "{}", statusz.text());
    let token = server.token("shard-admin");
    let text =
        server.request("GET", "/statusz", Some(&token), &[], b"").expect("a response").text();
    let paths = text.lines().find(|l| l.starts_with("Paths: ")).expect("a line of paths");
    assert_eq!(paths, "Paths: /healthz /livez /metrics /readyz /statusz /version");
    let slis = server.shard_admin("GET", "/metrics/slis", &Value::Null).text();
    assert!(slis.contains("kubernetes_healthcheck{name=\"ping\",type=\"readyz\"} 1\n"), "{slis}");
    assert_eq!(server.shard_admin("GET", "/flagz", &Value::Null).code, 404);
}

#[test]
fn kubectl_reports_an_unknown_kind() {
    let server = Server::start();
    let dir = tempfile::tempdir().expect("create a directory");
    let path = dir.path().join("thing.json");
    let thing =
        json!({"apiVersion": "nope.example.dev/v1", "kind": "Thing", "metadata": {"name": "x"}});
    std::fs::write(&path, thing.to_string()).expect("write a file");
    let path = path.display().to_string();
    let (output, code) = server.kubectl(&["create", "-f", &path]);
    assert_eq!(code, 1);
    expect![[r#"
        error: resource mapping not found for name: "x" namespace: "" from "thing.json": no matches for kind "Thing" in version "nope.example.dev/v1"
        ensure CRDs are installed first
    "#]].assert_eq(&output.replace(&path, "thing.json"));
    let (output, code) = server.kubectl(&["create", "--validate=false", "-f", &path]);
    assert_eq!(code, 1);
    expect![[r#"
        error: resource mapping not found for name: "x" namespace: "" from "thing.json": no matches for kind "Thing" in version "nope.example.dev/v1"
        ensure CRDs are installed first
    "#]].assert_eq(&output.replace(&path, "thing.json"));
}
