//! Tests request bodies at and beyond the nesting limit.

use it::Server;
use serde_json::json;

use super::*;

/// The nesting limit. Must match `fp_object::json::DEPTH_MAX`.
const DEPTH_MAX: usize = 2_500;

fn nested_lists(levels: usize) -> String {
    "[".repeat(levels) + &"]".repeat(levels)
}

fn nested_maps(levels: usize) -> String {
    "{\"a\":".repeat(levels - 1) + "{}" + &"}".repeat(levels - 1)
}

#[test]
fn rejects_deeply_nested_bodies() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    let dashes = |n: usize| format!("a: \n  {}x\n", "- ".repeat(n));
    let questions = |n: usize| format!("{}x: y\n", "? ".repeat(n));
    let unclosed = "[".repeat(3 << 20);
    let bodies = [
        ("JSON lists", JSON, nested_lists(10_001)),
        ("JSON maps", JSON, nested_maps(10_001)),
        ("unclosed JSON lists", JSON, unclosed.clone()),
        ("unclosed JSON maps", JSON, "{\"a\":".repeat(500_000)),
        (
            "JSON in an object",
            JSON,
            format!(r#"{{"metadata":{{"name":"d"}},"data":{}}}"#, nested_lists(10_001)),
        ),
        ("YAML flow lists", YAML, nested_lists(10_001)),
        ("YAML flow maps", YAML, nested_maps(10_001)),
        ("unclosed YAML lists", YAML, unclosed),
        ("YAML block lists", YAML, dashes(10_001)),
        ("YAML block keys", YAML, questions(10_001)),
    ];
    for (what, media, body) in bodies {
        for target in [CONFIG_MAPS, WIDGETS] {
            let cost = fixture.check_and_measure(what, "400 [BadRequest]", || {
                fixture.send_body("POST", target, media, &body)
            });
            cost.assert_within_slack(what, 100, PEAK_MIB);
        }
    }
    let created = fixture.post(WIDGETS, &widget("deep", &json!({"a": 1})));
    assert_eq!(created.code, 201, "{}", created.text());
    let deep = nested_lists(10_001);
    for (media, patch) in [
        (MERGE, format!(r#"{{"spec":{{"a":{deep}}}}}"#)),
        (JSON_PATCH, format!(r#"[{{"op":"add","path":"/spec/a","value":{deep}}}]"#)),
    ] {
        let response = fixture.send_body("PATCH", &format!("{WIDGETS}/deep"), media, patch);
        fixture.check(media, &response, "400 [BadRequest]");
    }
    let review = "/clusters/root/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    fixture.check(
        "a review",
        &fixture.send_body("POST", review, JSON, nested_lists(10_001)),
        "400 [BadRequest]",
    );
    let options =
        fixture.send_body("DELETE", &format!("{WIDGETS}/deep"), JSON, nested_maps(10_001));
    fixture.check("delete options", &options, "400 [BadRequest]");
}

/// A patch can insert a deeply nested value at a deep path, so the limit must apply to the result.
#[test]
fn rejects_patches_whose_result_is_too_deep() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    let created = fixture.post(WIDGETS, &widget("deep", &json!({})));
    assert_eq!(created.code, 201, "{}", created.text());
    let target = format!("{WIDGETS}/deep");
    let part = nested_maps(DEPTH_MAX - 10);
    let deep_path = "/a".repeat(DEPTH_MAX - 20);
    let add =
        |path: &str, value: &str| format!(r#"{{"op":"add","path":"{path}","value":{value}}}"#);
    let twice = format!("[{},{}]", add("/spec/a", &part), add(&format!("/spec{deep_path}"), &part));
    let response = fixture.send_body("PATCH", &target, JSON_PATCH, twice);
    fixture.check("a value in a value", &response, "422 [Invalid]");
    let copies: Vec<String> = (0..200)
        .map(|n| {
            let path = format!("/spec/b{}", "/x".repeat(n));
            format!(r#"{{"op":"copy","from":"/spec/a","path":"{path}"}}"#)
        })
        .collect();
    let patch =
        format!("[{},{},{}]", add("/spec/a", &part), add("/spec/b", "{}"), copies.join(","));
    let response = fixture.send_body("PATCH", &target, JSON_PATCH, patch);
    fixture.check("copies into copies", &response, "422 [Invalid]");
}

/// Asserts that no thread has used more than half of its stack, even in a debug build.
fn assert_stack_headroom(fixture: &Fixture) {
    const STACK_KIB: u64 = 32 << 10;
    let deepest = fixture.server.deepest_stack_kib();
    println!("the deepest stack has {deepest} KiB");
    // The lower bound detects a failed measurement: no real stack is that small.
    assert!((8..STACK_KIB / 2).contains(&deepest), "{deepest} KiB");
}

#[test]
fn object_at_the_depth_limit_supports_all_verbs() {
    let dir = tempfile::tempdir().expect("create a directory");
    let root = dir.path().join("root");
    let mut fixture = Fixture::new(Server::start_in(&root, &[]).expect("start the server"));
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    // The object and its spec account for two levels.
    let deepest = [nested_lists(DEPTH_MAX - 2), nested_maps(DEPTH_MAX - 2)];
    let object = |name: &str, value: &str| {
        format!(
            r#"{{"apiVersion":"example.dev/v1","kind":"Widget","metadata":{{"name":"{name}"}},"spec":{{"v":{value}}}}}"#
        )
    };
    let names = ["lists", "maps"];
    for (name, value) in names.iter().zip(&deepest) {
        let too_deep = value.replacen('[', "[[", 1).replacen(']', "]]", 1);
        let too_deep =
            if too_deep == *value { value.replacen("{}", "{\"a\":{}}", 1) } else { too_deep };
        let rejected = fixture.send_body("POST", WIDGETS, JSON, object(name, &too_deep));
        fixture.check("one level too deep", &rejected, "400 [BadRequest]");
        let created = fixture.send_body("POST", WIDGETS, JSON, object(name, value));
        assert_eq!(created.code, 201, "{name}: {}", created.text());
        assert!(created.text().contains(value.as_str()), "{name}");
    }
    let check_verbs = |fixture: &Fixture| {
        for (name, value) in names.iter().zip(&deepest) {
            let target = format!("{WIDGETS}/{name}");
            let got = fixture.get(&target);
            assert_eq!(got.code, 200, "{}", got.text());
            assert!(got.text().contains(value.as_str()), "{name}");
            let label =
                format!(r#"{{"metadata":{{"labels":{{"l{}":"x"}}}}}}"#, fixture.server.pid());
            let patched = fixture.send_body("PATCH", &target, MERGE, label);
            assert_eq!(patched.code, 200, "{}", patched.text());
            assert!(patched.text().contains(value.as_str()), "{name}");
            let replaced = fixture.send_body("PUT", &target, JSON, patched.text());
            assert_eq!(replaced.code, 200, "{}", replaced.text());
            let test = format!(r#"[{{"op":"test","path":"/spec/v","value":{value}}}]"#);
            let tested = fixture.send_body("PATCH", &target, JSON_PATCH, test);
            assert_eq!(tested.code, 200, "{}", tested.text());
            let yaml = fixture.send("GET", &target, &[("Accept", YAML)], b"");
            assert_eq!(yaml.code, 200, "{}", yaml.code_and_reason());
            let pretty = fixture.get(&format!("{target}?pretty=true"));
            assert_eq!(pretty.code, 200);
            let table = [("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
            let table = fixture.send("GET", &format!("{target}?includeObject=Object"), &table, b"");
            assert_eq!(table.code, 200, "{}", table.text());
            assert!(table.text().contains(value.as_str()), "{name}");
        }
        let list = fixture.get(WIDGETS).text();
        let partial = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
        let wildcard_list = fixture.server.send(
            "GET",
            "/clusters/*/apis/example.dev/v1/widgets",
            Some(&fixture.shard_admin_token),
            &[("Accept", partial)],
            b"",
        );
        assert_eq!(
            wildcard_list.json()["items"].as_array().map_or(0, Vec::len),
            2,
            "{}",
            wildcard_list.text()
        );
        let watch = fixture.get(&format!("{WIDGETS}?watch=1&timeoutSeconds=1")).text();
        for (name, value) in names.iter().zip(&deepest) {
            assert!(list.contains(value.as_str()), "{name} in the list");
            assert!(watch.contains(value.as_str()), "{name} in the watch");
        }
    };
    check_verbs(&fixture);
    assert_stack_headroom(&fixture);
    fixture.server.stop();
    fixture = Fixture::new(Server::start_in(&root, &[]).expect("restart the server"));
    fixture
        .server
        .wait_until("the CRD is served", || (fixture.get(WIDGETS).code == 200).then_some(()));
    check_verbs(&fixture);
    assert_stack_headroom(&fixture);
    for name in names {
        let deleted = fixture.send_body("DELETE", &format!("{WIDGETS}/{name}"), JSON, "");
        assert_eq!(deleted.code, 200, "{}", deleted.text());
        fixture.check(name, &fixture.get(&format!("{WIDGETS}/{name}")), "404 [NotFound]");
    }
}
