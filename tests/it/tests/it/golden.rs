//! Compares a new server's discovery, OpenAPI, objects and storage keys with those of Go kcp.
//!
//! The golden files are in `tests/oracle/golden`, whose README explains how they were recorded.
//! Random values are replaced with placeholders on both sides. The test fails on any difference
//! that is not in [`KNOWN_DIFFERENCES`], and on any entry there that no longer applies. Stored
//! values are tested in `fp-keyspace/tests/golden.rs`.

mod discovery;
mod keys;
mod normalize;
mod objects;
mod openapi;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use it::{Server, TIMEOUT};
use serde_json::{Value, json};

use normalize::Normalizer;

/// The recorded clusters. `discovery.txt` refers to them by index.
const CLUSTERS: [&str; 7] = [
    "root",
    "root:acme",
    "root:acme:team-a",
    "system:admin",
    "system:bound-crds",
    "system:shard",
    "system:system-crds",
];

const CLAIMS: &str = "a binding with claims has another generation in Go kcp";
const CEL: &str = "this test creates the gadgets schema without its CEL rule";
const ISSUER: &str = "the OpenAPI documents for issuer discovery are not implemented";
const HEALTH: &str = "a health check for a component that only one of the servers has";
const RACE: &str =
    "in the recording, acme (unlike team-a) became ready before Go kcp saw it initializing";
const DEFINITIONS: &str = "Go kcp only has this group in OpenAPI v2, which kubectl falls back to";
const WORDING: &str = "the k8s-openapi crate has a different description";
const LEASE: &str = "intentional: Ferroplane does not write a per-process Lease (ARCHITECTURE.md)";

/// Pairs of pattern and reason. A pattern is a prefix, optionally followed by `*` and a required
/// substring.
const KNOWN_DIFFERENCES: [(&str, &str); 27] = [
    ("openapi + * apis/apiextensions.k8s.io", DEFINITIONS),
    ("openapi + path /apis/apiextensions.k8s.io/", DEFINITIONS),
    ("openapi - * .well-known/openid-configuration", ISSUER),
    ("openapi - path /.well-known/openid-configuration/", ISSUER),
    ("openapi - * openid/v1/jwks", ISSUER),
    ("description * io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent", WORDING),
    ("openapi v2 - path /.well-known/openid-configuration/", ISSUER),
    ("openapi v2 - path /openid/v1/jwks/", ISSUER),
    ("openapi - path /openid/v1/jwks/", ISSUER),
    ("path - /healthz/etcd", HEALTH),
    ("path - /healthz/log", HEALTH),
    ("path - /healthz/loopback-serving-certificate", HEALTH),
    ("path - /healthz/poststarthook/", HEALTH),
    ("path - /livez/etcd", HEALTH),
    ("path - /livez/log", HEALTH),
    ("path - /livez/loopback-serving-certificate", HEALTH),
    ("path - /livez/poststarthook/", HEALTH),
    ("path - /readyz/etcd", HEALTH),
    ("path + /readyz/authentication-files", HEALTH),
    ("path + /readyz/store", HEALTH),
    ("path - /readyz/log", HEALTH),
    ("path - /readyz/poststarthook/", HEALTH),
    ("objects root Workspace /acme /status/conditions", RACE),
    ("objects root:acme schema /spec/versions/0/schema/", CEL),
    ("objects system:bound-crds * /gadgets.example.dev /spec/versions/0/schema/", CEL),
    ("objects root:acme:team-a APIBinding /gadgets /metadata/generation", CLAIMS),
    ("keys - /registry/coordination.k8s.io/leases/system:admin/kube-system/apiserver-", LEASE),
];

#[test]
fn new_server_matches_go_kcp() {
    let mut server = Server::start();
    let normalizer = set_up(&server);
    let deadline = Instant::now() + TIMEOUT;
    // Controllers may still be working, so retry until the deadline.
    let mut found = loop {
        let found = differences(&server, &normalizer);
        if found.iter().all(|d| reason(d).is_some()) || Instant::now() > deadline {
            break found;
        }
        std::thread::sleep(std::time::Duration::from_millis(200));
    };
    server.stop();
    found.extend(keys::differences(&server.root.join("ferroplane.db"), &normalizer));

    let unknown: Vec<&str> =
        found.iter().filter(|d| reason(d).is_none()).map(String::as_str).collect();
    assert!(
        unknown.is_empty(),
        "{} unexpected differences:\n{}",
        unknown.len(),
        unknown.join("\n")
    );
    let unused = KNOWN_DIFFERENCES
        .iter()
        .filter(|(pattern, _)| !found.iter().any(|d| matches_pattern(pattern, d)));
    let unused: Vec<&str> = unused.map(|(pattern, _)| *pattern).collect();
    assert!(unused.is_empty(), "these known differences no longer occur:\n{}", unused.join("\n"));
}

fn reason(difference: &str) -> Option<&'static str> {
    KNOWN_DIFFERENCES
        .iter()
        .find(|(pattern, _)| matches_pattern(pattern, difference))
        .map(|(_, message)| *message)
}

fn matches_pattern(pattern: &str, difference: &str) -> bool {
    let (head, part) = pattern.split_once('*').unwrap_or((pattern, ""));
    difference.starts_with(head) && difference.contains(part)
}

fn differences(server: &Server, normalizer: &Normalizer) -> Vec<String> {
    let mut out = discovery::differences(server, normalizer);
    out.extend(openapi::differences(server));
    out.extend(objects::differences(server, normalizer));
    out
}

fn read_golden_file(name: &str) -> String {
    let path: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join("../oracle/golden").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Diffs two lists of lines, ignoring their order but not their counts.
fn diff_lines(what: &str, actual: Vec<String>, expected: Vec<String>) -> Vec<String> {
    let mut balance: BTreeMap<String, i32> = BTreeMap::new();
    actual.into_iter().for_each(|line| *balance.entry(line).or_default() += 1);
    expected.into_iter().for_each(|line| *balance.entry(line).or_default() -= 1);
    let describe = |(line, n): (String, i32)| match n {
        0 => None,
        1.. => Some(format!("{what} + {line}")),
        _ => Some(format!("{what} - {line}")),
    };
    balance.into_iter().filter_map(describe).collect()
}

/// Sends a GET request as `shard-admin`, who can read all clusters.
fn get(server: &Server, cluster: &str, path: &str) -> Value {
    let response = server.shard_admin("GET", &format!("/clusters/{cluster}{path}"), &Value::Null);
    assert_eq!(response.code, 200, "{cluster} {path}: {}", response.text());
    response.json()
}

/// Recreates the recorded workspaces and objects. Returns a normalizer for this server's random
/// values.
fn set_up(server: &Server) -> Normalizer {
    let file = server.root.with_extension("yaml");
    let acme = json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": "acme"},
        "spec": {"type": {"name": "organization", "path": "root"}},
    });
    std::fs::write(&file, acme.to_string()).expect("write a file");
    server.kubectl_ok(&["apply", "-f", file.to_str().expect("a path")]);
    let acme = wait_until_ready(server, "root", "acme");
    let workspaces = "/apis/tenancy.kcp.io/v1alpha1/workspaces";
    let team = json!({
        "metadata": {"name": "team-a"}, "spec": {"type": {"name": "universal", "path": "root"}},
    });
    let create = |cluster: &str, path: &str, kind: &str, mut body: Value| {
        let parts: Vec<&str> = path.split('/').collect();
        let version = if parts[1] == "api" { parts[2].into() } else { parts[2..4].join("/") };
        body["apiVersion"] = version.into();
        body["kind"] = kind.into();
        let response = server.admin("POST", &format!("/clusters/{cluster}{path}"), &body);
        assert_eq!(response.code, 201, "{path}: {}", response.text());
    };
    create("root:acme", workspaces, "Workspace", team);
    let team = wait_until_ready(server, "root:acme", "team-a");
    for (path, kind, body) in objects::provider_objects() {
        create("root:acme", path, kind, body);
    }
    for (path, kind, body) in objects::team_objects() {
        create("root:acme:team-a", path, kind, body);
    }
    let mut label = String::new();
    server.wait_until("the APIs are served", || {
        let binding = get(server, &team, "/apis/apis.kcp.io/v1alpha2/apibindings/gadgets");
        label = binding["metadata"]["labels"]["internal.apis.kcp.io/export"].as_str()?.to_owned();
        let served = |path: &str| {
            let path = format!("/clusters/{team}{path}");
            server.shard_admin("GET", &path, &Value::Null).code == 200
        };
        let bound = binding["status"]["phase"] == "Bound";
        (bound && objects::CUSTOM.iter().all(|(path, ..)| served(path))).then_some(())
    });
    for (path, kind, name, spec) in objects::CUSTOM {
        let spec: Value = serde_json::from_str(spec).expect("a constant");
        create("root:acme:team-a", path, kind, json!({"metadata": {"name": name}, "spec": spec}));
    }
    Normalizer::new([
        (acme, "<root:acme>"),
        (team, "<root:acme:team-a>"),
        (label, "<gadgets>"),
        (server.url.trim_start_matches("https://").to_owned(), "<address>"),
    ])
}

/// Waits until a workspace is ready and returns its logical cluster name.
fn wait_until_ready(server: &Server, parent: &str, name: &str) -> String {
    let path = format!("/clusters/{parent}/apis/tenancy.kcp.io/v1alpha1/workspaces/{name}");
    server.wait_until("a workspace is Ready", || {
        let workspace = server.admin("GET", &path, &Value::Null).json();
        let ready = workspace["status"]["phase"] == "Ready";
        ready.then(|| workspace["spec"]["cluster"].as_str().expect("a cluster").to_owned())
    })
}
