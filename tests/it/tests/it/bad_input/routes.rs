//! Tests that every route except the health checks requires authentication. The routes are
//! enumerated through discovery and OpenAPI.

use std::collections::BTreeSet;

use serde_json::json;

use super::*;

/// The routes that allow anonymous access, as in kcp.
const OPEN: [&str; 3] = ["/healthz", "/livez", "/readyz"];

/// Routes that discovery doesn't list, such as individual health checks and routes that other API
/// servers have.
const UNLISTED: &[&str] = &[
    "/livez/ping",
    "/readyz/ping",
    "/healthz/ping",
    "/readyz?verbose",
    "/healthz/poststarthook/x",
    "/debug/pprof/",
    "/debug/pprof/profile",
    "/debug/flags/v",
    "/debug/api_priority_and_fairness/dump_queues",
    "/logs",
    "/logs/",
    "/metrics/slis",
    "/statusz",
    "/flagz",
    "/configz",
    "/ui",
    "/index.html",
    "/favicon.ico",
    "/.well-known/openid-configuration",
    "/openid/v1/jwks",
    "/swagger.json",
    "/swaggerapi",
    "/services/cache/shards/root/clusters/root/api",
    "/services/cache/api",
    "/services/apiexport/root/x/clusters/*/api",
    "/services/initializingworkspaces/root:x/clusters/*/apis",
    "/services/terminatingworkspaces/root:x/clusters/*/apis",
    "/services/replication/root/x",
    "/services/",
    "/services",
    "/clusters/",
    "/clusters",
    "/clusters/root:none/api",
    "/proxy",
    "/api/v1/nodes/x/proxy/",
    "/api/v1/namespaces/default/pods/x/exec",
];

/// Returns every path that discovery and OpenAPI list for `shard-admin` in a cluster.
fn routes(fixture: &Fixture, cluster: &str) -> BTreeSet<String> {
    let get = |path: &str| {
        let response = fixture.server.send(
            "GET",
            &format!("{cluster}{path}"),
            Some(&fixture.shard_admin_token),
            &[],
            b"",
        );
        assert_eq!(response.code, 200, "{cluster}{path}: {}", response.text());
        response.json()
    };
    let texts = |value: &Value| -> Vec<String> {
        value
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|v| v.as_str().map(str::to_owned))
            .collect()
    };
    let mut found: BTreeSet<String> = texts(&get("/")["paths"]).into_iter().collect();
    let mut versions = vec!["/api/v1".to_owned()];
    for group in get("/apis")["groups"].as_array().expect("groups") {
        found.insert(format!("/apis/{}", group["name"].as_str().expect("a name")));
        let group_versions = group["versions"].as_array().into_iter().flatten();
        versions.extend(
            group_versions
                .map(|v| format!("/apis/{}", v["groupVersion"].as_str().unwrap_or_default())),
        );
    }
    for version in versions {
        for resource in get(&version)["resources"].as_array().expect("resources") {
            let name = resource["name"].as_str().expect("a name");
            let (name, sub) = name.split_once('/').map_or((name, None), |(n, s)| (n, Some(s)));
            let scope = if resource["namespaced"] == true { "/namespaces/default" } else { "" };
            let collection = format!("{version}{scope}/{name}");
            if let Some(sub) = sub {
                found.insert(format!("{collection}/x/{sub}"));
            } else {
                found.extend([format!("{version}/{name}"), format!("{collection}/x"), collection]);
            }
        }
        found.insert(version);
    }
    let openapi = get("/openapi/v3");
    found.extend(
        openapi["paths"].as_object().expect("paths").keys().map(|p| format!("/openapi/v3/{p}")),
    );
    found.extend(["/openapi/v2", "/version", "/metrics", "/", "/api", "/apis"].map(str::to_owned));
    found
}

#[test]
fn only_health_checks_allow_anonymous_access() {
    let fixture = Fixture::start();
    fixture.create_widget_crd(json!({"type": "object"}));
    let mut targets = BTreeSet::new();
    for cluster in ["", "/clusters/root", "/clusters/system:admin", "/clusters/*"] {
        let discovery_cluster =
            if cluster == "/clusters/*" || cluster.is_empty() { "/clusters/root" } else { cluster };
        targets.extend(
            routes(&fixture, discovery_cluster).into_iter().map(|path| format!("{cluster}{path}")),
        );
    }
    assert!(targets.len() > 500, "only {} routes were found", targets.len());
    targets.extend(UNLISTED.iter().map(|target| (*target).to_owned()));
    let mut raw = fixture.server.connect("http/1.1");
    let mut send = |method: &str, target: &str| {
        let head =
            format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n");
        raw.write(head.as_bytes());
        match raw.try_read_response() {
            Some(response) => response,
            None => {
                raw = fixture.server.connect("http/1.1");
                raw.write(head.as_bytes());
                raw.read_response()
            }
        }
    };
    let is_health_check = |target: &str| {
        let path = target.split('?').next().unwrap_or_default();
        OPEN.iter().any(|open| path.ends_with(open))
    };
    let mut open = BTreeSet::new();
    for target in &targets {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let response = send(method, target);
            match response.code {
                200 if method == "GET" => drop(open.insert(target.clone())),
                401 | 403 => {}
                // Workspaces don't serve metrics to anyone.
                501 if target.starts_with("/clusters/") && target.ends_with("/metrics") => {}
                // Health checks allow anonymous access, but reject other methods.
                405 if is_health_check(target) => {}
                code => panic!("{method} {target}: {code} {}", response.text()),
            }
        }
    }
    let open: Vec<&str> = open.iter().map(String::as_str).collect();
    assert!(open.iter().all(|target| is_health_check(target)), "{open:?}");
    for path in OPEN {
        assert_eq!(send("GET", path).code, 200, "{path}");
    }
}
