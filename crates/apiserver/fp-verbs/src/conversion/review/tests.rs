//! Tests for ConversionReview requests and responses.

use expect_test::{Expect, expect};

use super::*;

fn review(version: &'static str) -> Review<'static> {
    Review { version, uid: "u1".to_owned(), to: "home.example.dev/v2" }
}

fn object(value: Value) -> Object {
    value.as_object().expect("an object").clone()
}

fn lamp() -> Object {
    object(json!({
        "apiVersion": "home.example.dev/v1", "kind": "Lamp",
        "metadata": {"name": "desk", "uid": "x", "labels": {"a": "b"}, "generation": 3},
        "spec": {"watts": 40},
    }))
}

#[test]
fn builds_request() {
    let request = review("v1beta1").request(&[lamp()]);
    expect![[r#"{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"ConversionReview","request":{"desiredAPIVersion":"home.example.dev/v2","objects":[{"apiVersion":"home.example.dev/v1","kind":"Lamp","metadata":{"generation":3,"labels":{"a":"b"},"name":"desk","uid":"x"},"spec":{"watts":40}}],"uid":"u1"}}"#]]
        .assert_eq(&request.to_string());
}

/// Returns the objects in a response, or the error, as text.
fn parse(version: &'static str, code: u16, body: &str) -> String {
    match review(version).parse_response(code, body.as_bytes()) {
        Ok(objects) => Value::Array(objects).to_string(),
        Err(reason) => reason,
    }
}

#[test]
fn parses_responses() {
    let good = r#"{"apiVersion":"apiextensions.k8s.io/v1","kind":"ConversionReview","response":{"uid":"u1","result":{"status":"Success"},"convertedObjects":[{"a":1}]}}"#;
    let beta = good.replace("io/v1", "io/v1beta1");
    let message = good.replace(r#""status":"Success""#, r#""message":"no lamps today""#);
    for (version, code, body, want) in [
        ("v1", 200, good, r#"[{"a":1}]"#),
        ("v1", 200, &good.replace("u1", "u2"), r#"expected response.uid="u1", got "u2""#),
        ("v1beta1", 200, &good.replace("u1", "u2"), r#"[{"a":1}]"#),
        (
            "v1",
            200,
            &beta,
            "expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview, got apiextensions.k8s.io/v1beta1, Kind=ConversionReview",
        ),
        (
            "v1",
            200,
            &good.replace("Success", "Failure"),
            "response.result.status was 'Failure', not 'Success'",
        ),
        ("v1", 200, &message, "no lamps today"),
        ("v1beta1", 200, "{}", "no response provided"),
        ("v1", 400, "x", "the server rejected our request for an unknown reason"),
        (
            "v1",
            500,
            "oh\n",
            r#"an error on the server ("oh") has prevented the request from succeeding"#,
        ),
        (
            "v1",
            302,
            "",
            "the server responded with the status code 302 but did not return more information",
        ),
        ("v1", 403, r#"{"kind":"Status","apiVersion":"v1","message":"not you"}"#, "not you"),
    ] {
        assert_eq!(parse(version, code, body), want, "{version} {code} {body}");
    }
}

/// Checks the result when the webhook returns the lamp with `change` applied.
fn check(change: impl FnOnce(&mut Value), want: Expect) {
    let mut returned = Value::Object(lamp());
    returned["apiVersion"] = "home.example.dev/v2".into();
    change(&mut returned);
    let got = match review("v1").validate_objects(vec![lamp()], vec![returned]) {
        Ok(objects) => Value::Object(objects[0].clone()).to_string(),
        Err(reason) => reason,
    };
    want.assert_eq(&got);
}

#[test]
fn validates_converted_objects() {
    check(
        |lamp| {
            lamp["metadata"] =
                json!({"name": "desk", "uid": "x", "annotations": {"n": "1"}, "generation": 9});
            lamp["spec"] = json!({"power": "40W"});
        },
        expect![[
            r#"{"apiVersion":"home.example.dev/v2","kind":"Lamp","metadata":{"annotations":{"n":"1"},"generation":3,"name":"desk","uid":"x"},"spec":{"power":"40W"}}"#
        ]],
    );
    check(
        |lamp| lamp["apiVersion"] = "home.example.dev/v3".into(),
        expect![
            "returned invalid object at index 0: invalid groupVersion (expected home.example.dev/v2, received home.example.dev/v3)"
        ],
    );
    check(
        |lamp| lamp["kind"] = "Lump".into(),
        expect!["returned invalid object at index 0: invalid kind (expected Lamp, received Lump)"],
    );
    check(
        |lamp| lamp["metadata"]["name"] = "other".into(),
        expect!["returned invalid object: must have the same name: desk != other"],
    );
    check(
        |lamp| lamp["metadata"]["uid"] = "y".into(),
        expect!["returned invalid object: must have the same UID: x != y"],
    );
    check(
        |lamp| lamp["metadata"]["labels"] = json!({"a": 1}),
        expect![
            "returned invalid metadata: metadata.labels[a] must be a string, but is int64 in converted object"
        ],
    );
    check(
        |lamp| lamp["metadata"]["labels"] = json!([]),
        expect![
            "returned invalid metadata: invalid metadata.labels of type []interface {} in converted object"
        ],
    );
    check(
        |lamp| lamp["metadata"]["labels"] = json!({"a": "no label!"}),
        expect![[
            r#"returned invalid metadata: metadata.labels: Invalid value: "no label!": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"#
        ]],
    );
    check(
        |lamp| *lamp = json!("text"),
        expect!["returned invalid object at index 0: not an object"],
    );
    let none = review("v1").validate_objects(vec![lamp()], Vec::new());
    assert_eq!(none, Err("returned 0 objects, expected 1".to_owned()));
}
