//! Compares the responses for unknown URLs with those recorded from Go kcp in
//! `tests/oracle/unknown`.

use it::{Response, Server};
use serde_json::{Value, json};

const RECORDED: &str = include_str!("../../../oracle/unknown/urls.tsv");
const NOT_FOUND_PAGE: &[u8] = b"404 page not found\n";
/// Messages are truncated at this text, because Ferroplane goes on to explain why access was
/// denied.
const ACCESS_DENIED: &str = ": access denied";

const ANY_METHOD: &str = "Go's discovery handlers for groups and CRD versions accept any method";
const MISSING_DOCUMENT: &str = "Go returns an empty 200 response for a missing document";
const DISCOVERY_FORMATS: &str = "discovery is only served as JSON and YAML";
const WATCH_PATHS: &str = "legacy /watch/ paths are not implemented";
const SUBRESOURCE_PATHS: &str = "Go authorizes paths under a subresource as that subresource";
const HIDDEN: &str = "Ferroplane never reveals to anonymous users which workspaces exist";

/// The prefixes of requests for which Ferroplane differs, each with the reason.
const KNOWN_DIFFERENCES: [(&str, &str); 14] = [
    ("admin GET /clusters/root/openapi/v3/", MISSING_DOCUMENT),
    ("admin POST /clusters/root/openapi/v3/nope", MISSING_DOCUMENT),
    ("admin PUT /clusters/root/openapi/v3/nope", MISSING_DOCUMENT),
    ("admin PATCH /clusters/root/openapi/v3/nope", MISSING_DOCUMENT),
    ("admin DELETE /clusters/root/openapi/v3/nope", MISSING_DOCUMENT),
    ("admin POST /clusters/root/apis", ANY_METHOD),
    ("admin PUT /clusters/root/apis", ANY_METHOD),
    ("admin PATCH /clusters/root/apis", ANY_METHOD),
    ("admin DELETE /clusters/root/apis", ANY_METHOD),
    ("admin GET /clusters/root/apis/nope.io/v1 application/", DISCOVERY_FORMATS),
    ("admin GET /api/v1/watch/nope", WATCH_PATHS),
    ("admin GET /apis/a/b/c/d/e/f/g", SUBRESOURCE_PATHS),
    ("admin GET /api/v1/namespaces/default/configmaps/x/y/z", SUBRESOURCE_PATHS),
    ("anonymous GET /clusters/root:none/", HIDDEN),
];

#[test]
fn unknown_urls_match_go_kcp() {
    let server = Server::start();
    let lamps = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.home.example.dev"},
        "spec": {
            "group": "home.example.dev", "scope": "Namespaced",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
        },
    });
    let crds = "/clusters/root/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    assert_eq!(server.admin("POST", crds, &lamps).code, 201);
    let served = "/clusters/root/apis/home.example.dev";
    server.wait_until("lamps are served", || {
        (server.admin("GET", served, &Value::Null).code == 200).then_some(())
    });
    let token = server.token("kcp-admin");
    let mut unexpected = Vec::new();
    let mut used = [false; KNOWN_DIFFERENCES.len()];
    for line in RECORDED.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let [user, method, target, accept, want @ ..] = &fields[..] else { panic!("{line}") };
        let mut headers = Vec::new();
        if *accept != "-" {
            headers.push(("Accept", *accept));
        }
        let body: &[u8] = if matches!(*method, "POST" | "PUT" | "PATCH") {
            headers.push(("Content-Type", "application/json"));
            b"{}"
        } else {
            b""
        };
        let token = (*user == "admin").then_some(&*token);
        let response = server.request(method, target, token, &headers, body).expect("a response");
        let got = summarize(&response);
        if got == want.join(" ") {
            continue;
        }
        let request = format!("{user} {method} {target} {accept}");
        match KNOWN_DIFFERENCES.iter().position(|(prefix, _)| request.starts_with(prefix)) {
            Some(index) => used[index] = true,
            None => unexpected.push(format!("{request}\n  want {}\n  got  {got}", want.join(" "))),
        }
    }
    assert!(
        unexpected.is_empty(),
        "{} unexpected differences:\n{}",
        unexpected.len(),
        unexpected.join("\n")
    );
    let unused: Vec<_> = KNOWN_DIFFERENCES.iter().zip(used).filter(|(_, used)| !used).collect();
    assert!(unused.is_empty(), "these known differences no longer occur: {unused:?}");
}

/// Formats the status code, content type and message as in the recording.
fn summarize(response: &Response) -> String {
    let summary = match serde_json::from_slice::<Value>(&response.body) {
        _ if response.code == 200 => "-".to_owned(),
        _ if response.body == NOT_FOUND_PAGE => "page".to_owned(),
        Ok(status) => {
            let message = status["message"].as_str().unwrap_or("-");
            message.split_once(ACCESS_DENIED).map_or(message, |(what, _)| what).to_owned()
        }
        Err(_) => "-".to_owned(),
    };
    format!("{} {} {summary}", response.code, response.header("content-type").unwrap_or("-"))
}
