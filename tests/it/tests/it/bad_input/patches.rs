//! Tests malformed and excessively expensive patches.

use serde_json::json;

use super::*;

#[test]
fn rejects_malformed_and_expensive_patches() {
    let fixture = Fixture::start();
    let target = format!("{CONFIG_MAPS}/patched");
    let created =
        fixture.post(CONFIG_MAPS, &json!({"metadata": {"name": "patched"}, "data": {"a": "x"}}));
    assert_eq!(created.code, 201, "{}", created.text());
    let operations = |n: usize| {
        let one = json!({"op": "test", "path": "/data/a", "value": "x"});
        Value::Array(vec![one; n]).to_string()
    };
    let cost =
        fixture.check_and_measure("10,001 operations", "413 [RequestEntityTooLarge]", || {
            fixture.send_body("PATCH", &target, JSON_PATCH, operations(10_001))
        });
    cost.assert_within_slack("10,001 operations", 100, PEAK_MIB);
    let at_limit = fixture.send_body("PATCH", &target, JSON_PATCH, operations(10_000));
    assert_eq!(at_limit.code, 200, "{}", at_limit.text());

    // Each copy doubles the data, so the whole patch would grow it by a factor of 2^1000.
    let copies: Vec<Value> = (0..1000)
        .map(|n| json!({"op": "copy", "from": "/data", "path": format!("/data/c{n}")}))
        .collect();
    let start = json!({"op": "add", "path": "/data/long", "value": "x".repeat(1024)});
    let patch = Value::Array([vec![start], copies].concat()).to_string();
    let cost = fixture.check_and_measure("copies that double", "422 [Invalid]", || {
        fixture.send_body("PATCH", &target, JSON_PATCH, &patch)
    });
    cost.assert_within_slack("copies that double", 100, PEAK_MIB);
    // Copy one large value many times.
    let long = json!({"op": "add", "path": "/data/long", "value": "x".repeat(1 << 20)});
    let copy =
        |n: usize| json!({"op": "copy", "from": "/data/long", "path": format!("/data/d{n}")});
    let patch = Value::Array([vec![long], (0..1000).map(copy).collect()].concat()).to_string();
    let cost = fixture.check_and_measure("copies of 1 MiB", "422 [Invalid]", || {
        fixture.send_body("PATCH", &target, JSON_PATCH, &patch)
    });
    cost.assert_within_slack("copies of 1 MiB", 100, PEAK_MIB);

    for (patch, want) in [
        ("{", "400 [BadRequest]"),
        ("{}", "400 [BadRequest]"),
        ("[1]", "400 [BadRequest]"),
        (r#"[{"op":"fly","path":"/data"}]"#, "422 [Invalid]"),
        (r#"[{"op":"remove","path":"/data/none"}]"#, "422 [Invalid]"),
        (r#"[{"op":"add","path":"/data/a/b/c","value":1}]"#, "422 [Invalid]"),
        (r#"[{"op":"replace","path":"","value":[]}]"#, "422 [Invalid]"),
    ] {
        fixture.check(patch, &fixture.send_body("PATCH", &target, JSON_PATCH, patch), want);
    }

    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    let created = fixture.post(WIDGETS, &widget("patched", &json!({"a": 1})));
    assert_eq!(created.code, 201, "{}", created.text());
    let media = "application/strategic-merge-patch+json";
    let response =
        fixture.send_body("PATCH", &format!("{WIDGETS}/patched"), media, r#"{"spec":{"a":2}}"#);
    fixture.check("a strategic merge patch", &response, "415 [UnsupportedMediaType]");
}
