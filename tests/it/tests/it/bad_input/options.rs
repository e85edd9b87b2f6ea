//! Tests invalid query options and oversized selectors.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use it::Server;
use serde_json::json;

use super::*;

#[test]
fn handles_invalid_and_huge_label_selectors() {
    let fixture = Fixture::start();
    for selector in [
        "a+in+((",
        "a+in",
        "a+in+(b",
        "a==b==c",
        "a,,b",
        "!",
        "a+notin+()x",
        "=b",
        "A_/b=c",
        "a=b%20c",
        "-a=b",
        "a=-b",
    ] {
        for verb in ["", "&watch=1"] {
            let response = fixture.get(&format!("{CONFIG_MAPS}?labelSelector={selector}{verb}"));
            fixture.check(selector, &response, "400 [BadRequest]");
        }
        let target = format!("{CONFIG_MAPS}?labelSelector={selector}");
        fixture.check(selector, &fixture.send("DELETE", &target, &[], b""), "400 [BadRequest]");
    }
    let long = format!("a={}", "x".repeat(64));
    let response = fixture.get(&format!("{CONFIG_MAPS}?labelSelector={long}"));
    fixture.check("a value of 64 characters", &response, "400 [BadRequest]");

    for n in 0..100 {
        let labels = json!({"aaa": "1", "k": format!("v{n}")});
        let created = fixture
            .post(CONFIG_MAPS, &json!({"metadata": {"name": format!("m{n}"), "labels": labels}}));
        assert_eq!(created.code, 201, "{}", created.text());
    }
    let key = |n: usize| {
        [n / 676 % 26, n / 26 % 26, n % 26]
            .map(|d| char::from(b'a' + d as u8))
            .iter()
            .collect::<String>()
    };
    let terms = |prefix: &str| {
        (1..=10_000).map(|n| format!("{prefix}{}", key(n))).collect::<Vec<_>>().join(",")
    };
    let values = (0..10_000).map(|n| format!("{n}")).collect::<Vec<_>>().join(",");
    for (what, selector, expected) in [
        ("10,000 keys that must not exist", terms("!"), 100),
        ("10,000 keys that must exist", terms(""), 0),
        ("10,000 values", format!("k+in+({values})"), 0),
        ("10,000 excluded values", format!("k+notin+({values})"), 100),
    ] {
        let target = format!("{CONFIG_MAPS}?limit=500&labelSelector={selector}");
        let (response, cost) = fixture.server.measure(|| fixture.get(&target));
        assert_eq!(response.code, 200, "{what}: {}", response.text());
        cost.assert_within_slack(what, 100, PEAK_MIB);
        let items = response.json()["items"].as_array().map_or(0, Vec::len);
        // The root CA's ConfigMap has no labels.
        assert!((expected..=expected + 2).contains(&items), "{what}: {items}");
        fixture.server.assert_alive(what);
    }
}

#[test]
fn rejects_oversized_request_heads() {
    let fixture = Fixture::start();
    let mib = "x".repeat(1 << 20);
    let cost = fixture.check_and_measure("a request line", "431", || {
        fixture.get(&format!("{CONFIG_MAPS}?labelSelector={mib}"))
    });
    cost.assert_within_slack("a request line of 1 MiB", 30, PEAK_MIB);
    let cost = fixture.check_and_measure("a header", "431", || {
        fixture.send("GET", CONFIG_MAPS, &[("X-Long", &mib)], b"")
    });
    cost.assert_within_slack("a header of 1 MiB", 30, PEAK_MIB);
    let many = vec![("X-Many", "x"); 100_000];
    let cost = fixture
        .check_and_measure("many headers", "431", || fixture.send("GET", CONFIG_MAPS, &many, b""));
    cost.assert_within_slack("100,000 headers", 10, PEAK_MIB);
    // A large header that is still within the limit.
    let half = "x".repeat(1 << 19);
    let response = fixture.send("GET", CONFIG_MAPS, &[("X-Long", &half)], b"");
    assert_eq!(response.code, 200, "{}", response.text());
}

#[test]
fn rejects_invalid_options() {
    let fixture = Fixture::start();
    fixture.create_widget_crd(json!({"type": "object"}));
    for (target, query, want) in [
        (CONFIG_MAPS, "fieldSelector=spec.x%3Da", "400 [BadRequest]"),
        (CONFIG_MAPS, "fieldSelector=data.a%3Da", "400 [BadRequest]"),
        (CONFIG_MAPS, "fieldSelector=metadata.name", "400 [BadRequest]"),
        (CONFIG_MAPS, "fieldSelector=a%3D%3D%3Db", "400 [BadRequest]"),
        (CONFIG_MAPS, "fieldSelector=metadata.labels%3Da", "400 [BadRequest]"),
        (WIDGETS, "fieldSelector=spec.a%3Da", "400 [BadRequest]"),
        (CONFIG_MAPS, "limit=abc", "400 [BadRequest]"),
        (CONFIG_MAPS, "limit=1.5", "400 [BadRequest]"),
        (CONFIG_MAPS, "limit=99999999999999999999", "400 [BadRequest]"),
        (CONFIG_MAPS, "timeoutSeconds=abc", "400 [BadRequest]"),
        (CONFIG_MAPS, "timeout=abc", "400 [BadRequest]"),
        (CONFIG_MAPS, "resourceVersion=1&resourceVersionMatch=Nope", "422 [Invalid]"),
        (CONFIG_MAPS, "resourceVersionMatch=Exact", "422 [Invalid]"),
        (CONFIG_MAPS, "resourceVersion=0&resourceVersionMatch=Exact", "422 [Invalid]"),
        (CONFIG_MAPS, "resourceVersion=1&resourceVersionMatch=Exact&continue=x", "422 [Invalid]"),
        (CONFIG_MAPS, "sendInitialEvents=true", "422 [Invalid]"),
        (CONFIG_MAPS, "watch=1&sendInitialEvents=true", "422 [Invalid]"),
        (CONFIG_MAPS, "watch=1&resourceVersionMatch=Nope", "422 [Invalid]"),
    ] {
        fixture.check(query, &fixture.get(&format!("{target}?{query}")), want);
    }
    let body = json!({"metadata": {"name": "options"}});
    for (query, want) in [
        ("dryRun=Some", "422 [Invalid]"),
        ("fieldValidation=Nope", "422 [Invalid]"),
        ("fieldManager=a%01b", "422 [Invalid]"),
    ] {
        fixture.check(query, &fixture.post(&format!("{CONFIG_MAPS}?{query}"), &body), want);
    }
    for (query, want) in [
        ("gracePeriodSeconds=abc", "400 [BadRequest]"),
        ("propagationPolicy=Nope", "422 [Invalid]"),
        ("propagationPolicy=Background&orphanDependents=true", "422 [Invalid]"),
    ] {
        let target = format!("{CONFIG_MAPS}/kube-root-ca.crt?{query}");
        fixture.check(query, &fixture.send("DELETE", &target, &[], b""), want);
    }
}

fn token(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

#[test]
fn rejects_forged_continue_tokens() {
    let fixture = Fixture::start();
    for n in 0..3 {
        let created = fixture.post(CONFIG_MAPS, &json!({"metadata": {"name": format!("m{n}")}}));
        assert_eq!(created.code, 201, "{}", created.text());
    }
    let list = |token: &str| fixture.get(&format!("{CONFIG_MAPS}?limit=1&continue={token}"));
    let first = fixture.get(&format!("{CONFIG_MAPS}?limit=1")).json();
    let good = first["metadata"]["continue"].as_str().expect("a token").to_owned();
    assert_eq!(list(&good).code, 200);
    let wire: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&good).expect("base64")).expect("JSON");
    let with = |key: &str, value: Value| {
        let mut forged = wire.clone();
        forged[key] = value;
        token(&forged)
    };
    let start = |text: &str| with("start", text.into());
    for (what, forged) in [
        ("another cluster", start("system:admin/default/m0\0")),
        ("another workspace", start("2uqs24hp209i7ju0/default/m0\0")),
        ("another namespace", start("root/kube-system/m0\0")),
        ("traversal to another cluster", start("root/default/../../system:admin/default/m0\0")),
        ("traversal to another resource", start("../../secrets/system:admin\0")),
        ("a dot name", start("root/default/..\0")),
        ("a path", start("root:acme/default/m0\0")),
        ("all clusters", start("*/default/m0\0")),
        ("no cluster", start("default/m0\0")),
        ("nothing", start("")),
        ("an encoded slash", start("root/default/a%2Fb\0")),
        ("a NUL inside", start("root/default/a\0b\0")),
        ("revision 0", with("rv", 0.into())),
        ("revision -7", with("rv", (-7).into())),
        ("a non-numeric revision", with("rv", "x".into())),
        ("another version", with("v", "meta.k8s.io/v2".into())),
        ("invalid JSON", URL_SAFE_NO_PAD.encode("{")),
        ("a number", URL_SAFE_NO_PAD.encode("7")),
        ("invalid base64", "***".into()),
        ("an unencoded path", "..%2F..%2Fsecrets".replace("%2F", "_")),
        ("a token of 60 KB", "A".repeat(60_000)),
    ] {
        fixture.check(what, &list(&forged), "400 [BadRequest]");
    }
    // A token is only valid for the workspace and namespace that it was issued for.
    let cluster = fixture.server.create_workspace("other");
    let other = format!("/clusters/{cluster}/api/v1/namespaces/default/configmaps");
    let response = fixture.get(&format!("{other}?limit=1&continue={good}"));
    fixture.check("the token of another workspace", &response, "400 [BadRequest]");
    let response = fixture.get(&format!(
        "/clusters/root/api/v1/namespaces/kube-system/configmaps?limit=1&continue={good}"
    ));
    fixture.check("the token of another namespace", &response, "400 [BadRequest]");
}

/// Starts a server whose store is compacted up to its newest revision, and also returns that
/// revision. The compact revision is set directly in the `compact_rev_key` row, as kine does.
fn start_compacted() -> (tempfile::TempDir, Fixture, i64) {
    let dir = tempfile::tempdir().expect("create a directory");
    let root = dir.path().join("root");
    let mut server = Server::start_in(&root, &[]).expect("start the server");
    server.stop();
    let store = rusqlite::Connection::open(root.join("ferroplane.db")).expect("open the store");
    let head = |sql: &str| store.query_row(sql, [], |row| row.get::<_, i64>(0)).expect(sql);
    let newest = head("SELECT MAX(id) FROM kine");
    let set = "UPDATE kine SET prev_revision = ?1 WHERE name = 'compact_rev_key'";
    assert_eq!(store.execute(set, [newest]).expect("compact"), 1);
    drop(store);
    (dir, Fixture::new(Server::start_in(&root, &[]).expect("restart the server")), newest)
}

#[test]
fn compacted_revisions_return_410() {
    let (_dir, fixture, compact) = start_compacted();
    for n in 0..3 {
        let created = fixture.post(CONFIG_MAPS, &json!({"metadata": {"name": format!("m{n}")}}));
        assert_eq!(created.code, 201, "{}", created.text());
    }
    let old =
        token(&json!({"v": "meta.k8s.io/v1", "rv": compact - 5, "start": "root/default/m0\0"}));
    let expired = fixture.get(&format!("{CONFIG_MAPS}?limit=1&continue={old}"));
    fixture.check("an expired token", &expired, "410 [Expired]");
    let fresh = expired.json()["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
    assert!(!fresh.is_empty(), "{}", expired.text());
    let page = fixture.get(&format!("{CONFIG_MAPS}?limit=1&continue={fresh}"));
    assert_eq!(page.code, 200, "{}", page.text());
    assert_eq!(page.json()["items"][0]["metadata"]["name"], "m1");

    let old = compact - 5;
    for query in [
        format!("resourceVersion={old}&resourceVersionMatch=Exact"),
        format!("resourceVersion={old}&limit=1"),
    ] {
        fixture.check(&query, &fixture.get(&format!("{CONFIG_MAPS}?{query}")), "410 [Expired]");
    }
    let watch =
        fixture.get(&format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=5&resourceVersion={old}"));
    assert_eq!(watch.code, 200, "{}", watch.text());
    let lines: Vec<Value> =
        watch.text().lines().map(|l| serde_json::from_str(l).expect("JSON")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!(lines[0]["type"], "ERROR");
    assert_eq!(lines[0]["object"]["code"], 410);
    assert_eq!(lines[0]["object"]["reason"], "Expired");
    fixture.server.assert_alive("a watch from a compacted revision");
}

#[test]
fn rejects_invalid_and_future_resource_versions() {
    let fixture = Fixture::start();
    let object_url = format!("{CONFIG_MAPS}/kube-root-ca.crt");
    for version in ["abc", "-1", "1.5", "1e3", "0x10", "99999999999999999999999"] {
        for target in [&object_url, &CONFIG_MAPS.to_owned(), &format!("{CONFIG_MAPS}?watch=1")] {
            let separator = if target.contains('?') { "&" } else { "?" };
            let target = format!("{target}{separator}resourceVersion={version}");
            fixture.check(&target, &fixture.get(&target), "400 [BadRequest]");
        }
    }
    let future = 1i64 << 40;
    for query in [
        format!("resourceVersion={future}"),
        format!("resourceVersion={future}&resourceVersionMatch=NotOlderThan"),
        format!("resourceVersion={future}&resourceVersionMatch=Exact"),
    ] {
        let response = fixture.get(&format!("{CONFIG_MAPS}?{query}"));
        fixture.check(&query, &response, "504 [Timeout]");
        let causes = &response.json()["details"]["causes"];
        assert_eq!(causes[0]["reason"], "ResourceVersionTooLarge", "{query}: {}", response.text());
        assert!(response.header("retry-after").is_some(), "{query}");
    }
    let response = fixture.get(&format!("{object_url}?resourceVersion={future}"));
    fixture.check("a get at a future revision", &response, "504 [Timeout]");
    // In a write, the resourceVersion is a precondition. A non-numeric value never matches.
    for version in ["abc", "1", &future.to_string()] {
        let object = json!({"metadata": {"name": "kube-root-ca.crt", "resourceVersion": version}});
        let response = fixture.send_body("PUT", &object_url, JSON, object.to_string());
        assert!(matches!(response.code, 400 | 409 | 422), "{version}: {}", response.text());
        fixture.server.assert_alive(version);
    }
    let versioned = json!({"metadata": {"name": "versioned", "resourceVersion": "5"}});
    let response = fixture.post(CONFIG_MAPS, &versioned);
    assert!(matches!(response.code, 400 | 500), "{}", response.text());
}
