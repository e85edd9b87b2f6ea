//! Tests CRDs with invalid or oversized schemas.

use serde_json::json;

use super::*;

/// The CPU budget for one request.
const CPU_MS: u64 = 100;

fn assert_invalid(fixture: &Fixture, what: &str, schema: &Value) {
    assert_response(fixture, what, schema, "422 [Invalid]");
}

fn assert_response(fixture: &Fixture, what: &str, schema: &Value, want: &str) {
    let body = crd("widgets", schema).to_string();
    let cost = fixture
        .check_and_measure(what, want, || fixture.send_body("POST", CRDS, JSON, body.as_bytes()));
    cost.assert_within_slack(what, CPU_MS, PEAK_MIB);
}

fn object(properties: Value) -> Value {
    json!({"type": "object", "properties": properties})
}

/// Applies `wrap` to `inner` `levels` times.
fn nested(levels: usize, wrap: impl Fn(Value) -> Value, inner: Value) -> Value {
    (0..levels).fold(inner, |schema, _| wrap(schema))
}

#[test]
fn rejects_non_structural_schemas() {
    let fixture = Fixture::start();
    let spec = |schema: Value| object(json!({"spec": schema}));
    for (what, schema) in [
        ("no type at the root", json!({"properties": {"spec": {"type": "object"}}})),
        ("a property without a type", spec(json!({"description": "nothing"}))),
        ("a junctor with a type", spec(json!({"type": "object", "anyOf": [{"type": "object"}]}))),
        (
            "a property that only appears in a junctor",
            json!({"type": "object", "allOf": [{"properties": {"a": {"minimum": 1}}}]}),
        ),
        ("items that are a list", spec(json!({"type": "array", "items": [{"type": "string"}]}))),
        (
            "additionalProperties beside properties",
            spec(
                json!({"type": "object", "properties": {"a": {"type": "string"}}, "additionalProperties": {"type": "string"}}),
            ),
        ),
        ("$ref", spec(json!({"$ref": "#/definitions/a"}))),
        ("$ref to a file", spec(json!({"type": "object", "$ref": "file:///etc/passwd"}))),
        ("definitions", json!({"type": "object", "definitions": {"a": {"type": "string"}}})),
        (
            "patternProperties",
            spec(json!({"type": "object", "patternProperties": {"a": {"type": "string"}}})),
        ),
        ("dependencies", spec(json!({"type": "object", "dependencies": {"a": ["b"]}}))),
        ("an unknown type", spec(json!({"type": "file"}))),
    ] {
        assert_invalid(&fixture, what, &schema);
    }
}

#[test]
fn rejects_deeply_nested_schemas() {
    let fixture = Fixture::start();
    let text = || json!({"type": "string"});
    for (what, schema) in [
        ("1,000 properties deep", nested(1000, |s| object(json!({"a": s})), text())),
        (
            "1,000 lists deep",
            object(json!({"a": nested(1000, |s| json!({"type": "array", "items": s}), text())})),
        ),
        (
            "1,000 maps deep",
            object(
                json!({"a": nested(1000, |s| json!({"type": "object", "additionalProperties": s}), text())}),
            ),
        ),
        (
            "1,000 levels of `not`",
            object(
                json!({"a": {"type": "string", "not": nested(999, |s| json!({"not": s}), json!({}))}}),
            ),
        ),
        (
            "1,000 levels of `allOf`",
            object(
                json!({"a": {"type": "string", "allOf": [nested(999, |s| json!({"allOf": [s]}), json!({}))]}}),
            ),
        ),
    ] {
        assert_invalid(&fixture, what, &schema);
    }
}

#[test]
fn rejects_oversized_schemas() {
    let fixture = Fixture::start();
    const N: usize = 100_000;
    let many = |schema: &Value| -> Value {
        (0..N).map(|n| (format!("p{n}"), schema.clone())).collect::<serde_json::Map<_, _>>().into()
    };
    assert_invalid(&fixture, "100,000 properties", &object(many(&json!({"type": "x"}))));
    assert_invalid(
        &fixture,
        "100,000 nested properties",
        &object(json!({"spec": object(many(&json!({})))})),
    );
    let junctors = Value::Array(vec![json!({}); N]);
    assert_invalid(
        &fixture,
        "100,000 anyOf",
        &object(json!({"a": {"type": "string", "anyOf": junctors}})),
    );
    // As many properties as fit in a request body.
    let body = object(
        json!({"spec": object((0..250_000).map(|n| (format!("{n:x}"), json!({}))).collect::<serde_json::Map<_, _>>().into())}),
    );
    assert_invalid(&fixture, "250,000 properties", &body);
    // Small schemas that contain huge values.
    let required: Vec<String> = (0..200_000).map(|n| format!("{n}")).collect();
    let required = json!({"type": "object", "required": required, "properties": {"a": {}}});
    assert_invalid(&fixture, "200,000 required", &required);
    let deep_default = nested(1000, |v| json!([v]), json!(1));
    let default = object(json!({"a": {"type": "string", "default": deep_default}}));
    assert_invalid(&fixture, "a default of 1,000 levels", &default);
}

/// A schema just under the limit costs more than a rejected one, because it is compiled and served.
/// That cost is only paid once.
#[test]
fn largest_accepted_schema_has_bounded_cost() {
    let fixture = Fixture::start();
    let text = json!({"type": "string"});
    let many: serde_json::Map<_, _> =
        (0..18_000).map(|n| (format!("p{n}"), text.clone())).collect();
    let schema = object(json!({"spec": object(many.into())}));
    let body = crd("widgets", &schema).to_string();
    let (created, cost) = fixture.server.measure(|| {
        let created = fixture.send_body("POST", CRDS, JSON, &body);
        fixture
            .server
            .wait_until("the CRD is served", || (fixture.get(WIDGETS).code == 200).then_some(()));
        created
    });
    assert_eq!(created.code, 201, "{}", created.text());
    cost.assert_within_slack("18,000 accepted properties", 500, 64);
    let object = widget("w", &json!({"p1": "a", "unknown": 1}));
    let (created, cost) = fixture.server.measure(|| fixture.post(WIDGETS, &object));
    assert_eq!(created.json()["spec"], json!({"p1": "a"}));
    cost.assert_within_slack("one of 18,000 properties", 10, PEAK_MIB);
}

#[test]
fn rejects_thousands_of_invalid_versions_and_columns() {
    let fixture = Fixture::start();
    let mut crd = crd("widgets", &json!({"type": "object"}));
    let version = |n: usize| json!({"name": format!("v{n}"), "served": true, "storage": n <= 2, "schema": {"openAPIV3Schema": {"type": "object"}}});
    crd["spec"]["versions"] = (1..=5_000).map(version).collect();
    let body = crd.to_string();
    let cost = fixture.check_and_measure("5,000 versions", "422 [Invalid]", || {
        fixture.send_body("POST", CRDS, JSON, &body)
    });
    cost.assert_within_slack("5,000 versions, all stored", CPU_MS, PEAK_MIB);
    let columns: Vec<Value> = (0..5_000)
        .map(|n| json!({"name": format!("c{n}"), "type": "x", "jsonPath": ".spec"}))
        .collect();
    crd["spec"]["versions"] = json!([version(1)]);
    crd["spec"]["versions"][0]["additionalPrinterColumns"] = columns.into();
    let body = crd.to_string();
    let cost = fixture.check_and_measure("5,000 columns", "422 [Invalid]", || {
        fixture.send_body("POST", CRDS, JSON, &body)
    });
    cost.assert_within_slack("5,000 columns with an invalid type", CPU_MS, PEAK_MIB);
}

#[test]
fn rejects_invalid_and_expensive_patterns() {
    let fixture = Fixture::start();
    for pattern in [
        "(a{1000}){1000}",
        "((a{100}){100}){100}",
        "(?:(?:a{0,1000}){0,1000})",
        "a{1001}",
        "a{0,1001}",
        "(?=a)b",
        "(?!a)b",
        "(?<=a)b",
        "(?<!a)b",
        r"\C",
        r"(a)\1",
        "(?>a)",
        "a**",
        "(",
        "[a",
        "[z-a]",
        r"\p{Nowhere}",
        "(?P<a>x)(?P<a>y)",
    ] {
        let schema = object(json!({"spec": {"type": "string", "pattern": pattern}}));
        assert_invalid(&fixture, pattern, &schema);
    }
    let long = "(a|b)".repeat(100_000) + "(?=x)";
    assert_invalid(
        &fixture,
        "a long pattern",
        &object(json!({"a": {"type": "string", "pattern": long}})),
    );
    let nested = "(".repeat(10_000) + &")".repeat(10_000);
    assert_invalid(
        &fixture,
        "a deep pattern",
        &object(json!({"a": {"type": "string", "pattern": nested}})),
    );
    // Repeat counts up to 1,000 are allowed. Patterns that are slow in backtracking engines must
    // match in linear time.
    fixture.create_widget_crd(json!({"type": "object", "properties": {
        "long": {"type": "string", "pattern": "^a{1000}$"},
        "slow": {"type": "string", "pattern": "^(a+)+$"},
    }}));
    let created = fixture.post(WIDGETS, &widget("fits", &json!({"long": "a".repeat(1000)})));
    assert_eq!(created.code, 201, "{}", created.text());
    let short = fixture.post(WIDGETS, &widget("short", &json!({"long": "a".repeat(999)})));
    fixture.check("999 of 1,000", &short, "422 [Invalid]");
    let slow = widget("slow", &json!({"slow": format!("{}!", "a".repeat(100_000))})).to_string();
    let cost = fixture.check_and_measure("catastrophic backtracking", "422 [Invalid]", || {
        fixture.send_body("POST", WIDGETS, JSON, &slow)
    });
    cost.assert_within_slack("catastrophic backtracking", CPU_MS, PEAK_MIB);
}
