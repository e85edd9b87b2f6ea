//! Tests for pruning, defaulting and validation with structural schemas.

use expect_test::{Expect, expect};
use serde_json::json;

use super::*;

fn compile(schema: Value) -> Structural {
    Structural::compile(&schema).unwrap_or_else(|e| panic!("{e}"))
}

fn object(value: Value) -> Object {
    match value {
        Value::Object(map) => map,
        other => panic!("not an object: {other}"),
    }
}

fn lines(errors: Vec<FieldError>) -> String {
    errors.iter().map(|e| format!("{e}\n")).collect()
}

/// Validates `spec` against `schema` and checks the errors.
fn check(schema: Value, spec: Value, want: Expect) {
    let root = compile(json!({"type": "object", "properties": {"spec": schema}}));
    want.assert_eq(&lines(root.validate(&object(json!({"spec": spec})), None, &mut Vec::new())));
}

fn lamp() -> Value {
    json!({
        "type": "object",
        "properties": {
            "spec": {
                "type": "object",
                "required": ["watts"],
                "properties": {
                    "watts": {"type": "integer", "minimum": 1, "maximum": 100},
                    "lit": {"type": "boolean", "default": false},
                    "bulbs": {"type": "integer", "default": 1},
                    "color": {"type": "string", "enum": ["warm", "cold"], "default": "warm"},
                },
            },
            "status": {"type": "object", "properties": {"bulbs": {"type": "integer"}}},
        },
    })
}

#[test]
fn prunes_defaults_and_validates() {
    let schema = compile(lamp());
    let mut bad = object(json!({
        "apiVersion": "home.example.dev/v1", "kind": "Lamp", "metadata": {"name": "bad", "shade": 1},
        "spec": {"watts": 400, "color": "green", "shade": "round"}, "extra": 1,
    }));
    let unknown = schema.decode(&mut bad, true, false).expect("valid metadata");
    assert_eq!(unknown, ["metadata.shade", "extra", "spec.shade"]);
    schema.apply_defaults(&mut bad).expect("defaults fit within the limit");
    expect![[r#"{"apiVersion":"home.example.dev/v1","kind":"Lamp","metadata":{"name":"bad"},"spec":{"bulbs":1,"color":"green","lit":false,"watts":400}}"#]]
        .assert_eq(&Value::Object(bad.clone()).to_string());
    expect![[r#"
        spec.color: Unsupported value: "green": supported values: "warm", "cold"
        spec.watts: Invalid value: 400: spec.watts in body should be less than or equal to 100
    "#]]
    .assert_eq(&lines(schema.validate(&bad, None, &mut Vec::new())));
}

#[test]
fn types() {
    let schema = json!({
        "type": "object", "required": ["gone"],
        "properties": {
            "a": {"type": "integer"}, "b": {"type": "string"}, "c": {"type": "array", "items": {"type": "string"}},
            "d": {"type": "object"}, "e": {"type": "integer", "format": "int32"}, "f": {"type": "number"},
            "g": {"x-kubernetes-int-or-string": true}, "h": {"type": "boolean", "nullable": true},
            "i": {"type": "string", "format": "date-time"}, "j": {"type": "integer"},
        },
    });
    check(
        schema,
        json!({"a": 1.5, "b": 1, "c": [1, "x", null], "d": [], "e": 3000000000_i64, "f": 1, "g": true, "h": null, "i": "x", "j": 1.0}),
        expect![[r#"
            spec.a: Invalid value: "number": spec.a in body must be of type integer: "number"
            <nil>: Invalid value: "": Checked value must be of type integer (default format) in spec.a
            spec.b: Invalid value: "integer": spec.b in body must be of type string: "integer"
            spec.c[0]: Invalid value: "integer": spec.c[0] in body must be of type string: "integer"
            spec.c[2]: Invalid value: "null": spec.c[2] in body must be of type string: "null"
            spec.d: Invalid value: "array": spec.d in body must be of type object: "array"
            <nil>: Invalid value: "": Checked value must be of type integer with format int32 in spec.e
            spec.g: Invalid value: "boolean": spec.g in body must be of type integer,string: "boolean"
            spec.i: Invalid value: "x": spec.i in body must be of type date-time: "x"
            spec.gone: Required value
        "#]],
    );
}

#[test]
fn bounds() {
    let schema = json!({
        "type": "object", "minProperties": 1, "maxProperties": 3,
        "properties": {
            "a": {"type": "integer", "minimum": 2, "exclusiveMinimum": true},
            "b": {"type": "number", "maximum": 1.5}, "c": {"type": "integer", "multipleOf": 5},
            "d": {"type": "string", "minLength": 2}, "e": {"type": "string", "maxLength": 2},
            "f": {"type": "string", "pattern": "^a+$"}, "g": {"type": "array", "minItems": 2, "items": {"type": "integer"}},
            "h": {"type": "array", "maxItems": 1, "items": {"type": "integer"}}, "i": {"type": "number", "multipleOf": 0.1},
        },
    });
    check(
        schema,
        json!({"a": 2, "b": 2.5, "c": 7, "d": "é", "e": "abc", "f": "b", "g": [1], "h": [1, 2], "i": 0.25}),
        expect![[r#"
            spec: Too many: 9: must have at most 3 items
            spec.a: Invalid value: 2: spec.a in body should be greater than 2
            spec.b: Invalid value: 2.5: spec.b in body should be less than or equal to 1.5
            spec.c: Invalid value: 7: spec.c in body should be a multiple of 5
            spec.d: Invalid value: "é": spec.d in body should be at least 2 chars long
            spec.e: Too long: may not be more than 2 bytes
            spec.f: Invalid value: "b": spec.f in body should match '^a+$'
            spec.g: Invalid value: 1: spec.g in body should have at least 2 items
            spec.h: Too many: 2: must have at most 1 item
            spec.i: Invalid value: 0.25: spec.i in body should be a multiple of 0.1
        "#]],
    );
}

#[test]
fn junctors() {
    let schema = json!({
        "type": "object",
        "properties": {"a": {"type": "integer"}, "b": {"type": "integer"}},
        "oneOf": [{"required": ["a"]}, {"required": ["b"]}],
    });
    check(schema.clone(), json!({"a": 1}), expect![[""]]);
    check(
        schema.clone(),
        json!({"a": 1, "b": 1}),
        expect![[r#"
            <nil>: Invalid value: "": "spec" must validate one and only one schema (oneOf). Found 2 valid alternatives
        "#]],
    );
    check(
        schema,
        json!({}),
        expect![[r#"
            <nil>: Invalid value: "": "spec" must validate one and only one schema (oneOf). Found none valid
            spec.a: Required value
        "#]],
    );
    let schema = json!({
        "type": "object", "properties": {"a": {"type": "integer"}},
        "anyOf": [{"properties": {"a": {"minimum": 5}}}, {"properties": {"a": {"maximum": 1}}}],
        "allOf": [{"properties": {"a": {"enum": [1, 2]}}}, {"required": ["b"]}],
        "not": {"required": ["a"]},
    });
    check(
        schema,
        json!({"a": 3}),
        expect![[r#"
            <nil>: Invalid value: "": "spec" must validate at least one schema (anyOf)
            spec.a: Invalid value: 3: spec.a in body should be greater than or equal to 5
            spec.a: Unsupported value: 3: supported values: "1", "2"
            spec.b: Required value
            <nil>: Invalid value: "": "spec" must validate all the schemas (allOf). None validated
            <nil>: Invalid value: "": "spec" must not validate the schema (not)
        "#]],
    );
}

#[test]
fn sets_and_maps() {
    let item = json!({"type": "object", "properties": {"k": {"type": "string"}, "n": {"type": "integer"}}});
    let schema = json!({
        "type": "object",
        "properties": {
            "set": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
            "map": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"], "items": item},
            "two": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k", "n"], "items": item},
        },
    });
    check(
        schema,
        json!({
            "set": ["a", "b", "a", "a"],
            "map": [{"k": "x"}, {"k": "y"}, {"k": "x", "n": 1}],
            "two": [{"k": "x", "n": 1}, {"k": "x", "n": 2}, {"n": 1, "k": "x"}],
        }),
        expect![[r#"
            spec.map[2]: Duplicate value: {"k":"x"}
            spec.set[2]: Duplicate value: "a"
            spec.two[2]: Duplicate value: {"k":"x","n":1}
        "#]],
    );
}

#[test]
fn pruning() {
    let schema = compile(json!({
        "type": "object",
        "properties": {
            "open": {"type": "object", "x-kubernetes-preserve-unknown-fields": true,
                     "properties": {"closed": {"type": "object", "properties": {"a": {"type": "string"}}}}},
            "labels": {"type": "object", "additionalProperties": {"type": "object", "properties": {"a": {"type": "string"}}}},
            "list": {"type": "array", "items": {"type": "object", "properties": {"a": {"type": "string"}}}},
            "raw": {"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true},
            "closed": {"type": "object", "x-kubernetes-embedded-resource": true, "properties": {"spec": {"type": "object"}}},
        },
    }));
    let mut value = object(json!({
        "metadata": {"name": "x"}, "other": {"a": 1},
        "open": {"x": 1, "closed": {"a": "1", "b": 2}},
        "labels": {"x": {"a": "1", "b": 2}},
        "list": [{"a": "1"}, {"b": 1}],
        "raw": {"metadata": {"name": "x", "junk": 1}, "data": 1},
        "closed": {"apiVersion": "v1", "kind": "X", "metadata": {"labels": {"a": null}}, "data": 1, "spec": {"x": 1}},
    }));
    let unknown = schema.decode(&mut value, true, false).expect("valid metadata");
    expect![[r#"
        closed.data
        closed.spec.x
        labels.x.b
        list[1].b
        open.closed.b
        other
        raw.metadata.junk"#]]
    .assert_eq(&unknown.join("\n"));
    expect![[r#"{"closed":{"apiVersion":"v1","kind":"X","metadata":{"labels":{"a":""}},"spec":{}},"labels":{"x":{"a":"1"}},"list":[{"a":"1"},{}],"metadata":{"name":"x"},"open":{"closed":{"a":"1"},"x":1},"raw":{"data":1,"metadata":{"name":"x"}}}"#]]
        .assert_eq(&Value::Object(value).to_string());
}

#[test]
fn nulls_and_defaults() {
    let schema = compile(json!({
        "type": "object",
        "properties": {
            "a": {"type": "string"}, "b": {"type": "string", "default": "x"}, "c": {"type": "string", "nullable": true},
            "d": {"type": "string", "nullable": true, "default": "y"}, "e": {"type": "string", "nullable": true, "default": "y"},
            "f": {"type": "object", "default": {}, "properties": {"g": {"type": "integer", "default": 3}}},
            "l": {"type": "array", "items": {"type": "object", "properties": {"g": {"type": "integer", "default": 3}}}},
            "m": {"type": "object", "additionalProperties": {"type": "string", "default": "z"}},
            "n": {"type": "object", "additionalProperties": {"type": "string"}},
        },
    }));
    let mut value = object(json!({
        "a": null, "b": null, "c": null, "d": null, "l": [{}, {"g": 1}], "m": {"x": null}, "n": {"x": null},
    }));
    schema.apply_defaults(&mut value).expect("defaults fit within the limit");
    expect![[r#"{"b":"x","c":null,"d":null,"e":"y","f":{"g":3},"l":[{"g":3},{"g":1}],"m":{"x":"z"},"n":{}}"#]]
        .assert_eq(&Value::Object(value).to_string());
}

#[test]
fn rejects_mistyped_metadata() {
    let schema = compile(json!({"type": "object"}));
    let check = |metadata: Value, want: &str| {
        let mut body = object(json!({"metadata": metadata}));
        let error = schema.decode(&mut body.clone(), false, false).expect_err("malformed metadata");
        assert_eq!(error, want);
        schema.decode(&mut body, false, true).expect("malformed members are dropped");
        assert_eq!(body["metadata"], json!({"name": "x"}));
    };
    check(
        json!({"name": "x", "labels": {"a": 1}}),
        "json: cannot unmarshal number into Go struct field ObjectMeta.labels of type string",
    );
    check(
        json!({"name": "x", "finalizers": "a"}),
        "json: cannot unmarshal string into Go struct field ObjectMeta.finalizers of type []string",
    );
}

#[test]
fn embedded_resources_are_validated() {
    check(
        json!({"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true}),
        json!({"kind": "a_b", "metadata": {"name": "a/b", "labels": {"-": "x"}}}),
        expect![[r#"
            spec.apiVersion: Required value
            spec.kind: Invalid value: "a_b": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
            spec.metadata.name: Invalid value: "a/b": may not contain '/'
            spec.metadata.labels: Invalid value: "-": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
        "#]],
    );
}

#[test]
fn rules() {
    let schema = json!({
        "type": "object",
        "properties": {
            "min": {"type": "integer"}, "max": {"type": "integer", "x-kubernetes-validations": [{"rule": "self > 1", "message": "too low"}]},
            "name": {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "is immutable", "reason": "FieldValueForbidden"}]},
            "list": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"], "items": {
                "type": "object", "properties": {"k": {"type": "string"}, "v": {"type": "integer", "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}}}},
        },
        "x-kubernetes-validations": [{"rule": "self.min <= self.max", "fieldPath": ".max"}, {"rule": "self.min <= self.max"}],
    });
    let root = compile(json!({"type": "object", "properties": {"spec": schema}}));
    let old =
        object(json!({"spec": {"name": "a", "list": [{"k": "x", "v": 1}, {"k": "y", "v": 1}]}}));
    let new = object(
        json!({"spec": {"name": "b", "min": 2, "max": 1, "list": [{"k": "y", "v": 2}, {"k": "z", "v": 3}]}}),
    );
    expect![[r#"
        spec.max: Invalid value: failed rule: self.min <= self.max
        spec: Invalid value: failed rule: self.min <= self.max
        spec.list[0].v: Invalid value: 2: failed rule: self == oldSelf
        spec.max: Invalid value: 1: too low
        spec.name: Forbidden: is immutable
    "#]]
    .assert_eq(&lines(root.validate(&new, Some(&old), &mut Vec::new())));
    // Rules are skipped if a schema error makes them meaningless.
    let new = object(json!({"spec": {"max": "x"}}));
    expect![[r#"
        spec.max: Invalid value: "string": spec.max in body must be of type integer: "string"
        <nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation
    "#]]
    .assert_eq(&lines(root.validate(&new, None, &mut Vec::new())));
}

/// A rule violation in an unchanged value is a warning rather than an error.
#[test]
fn ratchets_rule_violations() {
    let root = compile(json!({
        "type": "object",
        "properties": {"spec": {
            "type": "object", "x-kubernetes-validations": [{"rule": "self.n < self.m", "message": "n is too big"}],
            "properties": {"n": {"type": "integer"}, "m": {"type": "integer"}, "l": {
                "type": "array", "items": {"type": "integer", "x-kubernetes-validations": [
                    {"rule": "self > 0"}, {"rule": "self >= oldSelf"},
                ]},
            }},
        }, "note": {"type": "string"}},
    }));
    let check = |old: Value, new: Value, want: [usize; 2]| {
        let (old, new) = (object(old), object(new));
        let mut warnings = Vec::new();
        let errors = root.validate(&new, Some(&old), &mut warnings);
        assert_eq!([errors.len(), warnings.len()], want, "{}{}", lines(errors), lines(warnings));
    };
    let spec = json!({"n": 2, "m": 1});
    check(json!({"spec": spec}), json!({"spec": spec, "note": "x"}), [0, 1]);
    check(json!({"spec": spec}), json!({"spec": {"n": 3, "m": 1}}), [1, 0]);
    // A list without keys is compared as a whole.
    let list = json!({"n": 0, "m": 1, "l": [0, -1]});
    check(json!({"spec": list}), json!({"spec": list}), [0, 2]);
    check(json!({"spec": list}), json!({"spec": {"n": 0, "m": 1, "l": [0, -1, 1]}}), [2, 0]);
}

/// Another server may have stored a rule that this server cannot compile.
#[test]
fn reports_rule_compile_errors() {
    let root = compile(json!({
        "type": "object",
        "properties": {"spec": {"type": "object", "x-kubernetes-validations": [{"rule": "self.y"}]}},
    }));
    let new = object(json!({"spec": {}}));
    expect![[r#"
        spec: Invalid value: "object": rule compile error: compilation failed: ERROR: <input>:1:5: undefined field 'y'
         | self.y
         | ....^
    "#]].assert_eq(&lines(root.validate(&new, Some(&new), &mut Vec::new())));
}

/// Covers every kind of rule. `celoracle validate` produces the same messages.
#[test]
fn rule_messages_match_kubernetes() {
    let schema = json!({
        "type": "object",
        "x-kubernetes-validations": [
            {"rule": "self.metadata.name == self.spec.name"},
            {"rule": "self.spec.items[5].name == 'a'"},
            {"rule": "self.spec.port > 1"},
            {"rule": "self.spec.name.size() > 9", "messageExpression": "'name is ' + self.spec.name"},
            {"rule": "self.spec.name.size() > 9", "messageExpression": "' '"},
            {"rule": "self.spec.name.size() > 9", "message": " short ", "messageExpression": "self.spec.items[7].name"},
            {"rule": "oldSelf.hasValue() || self.spec.when > timestamp('2024-01-01T00:00:00Z')", "optionalOldSelf": true},
            {"rule": "self.spec.for_ <= duration('1h')", "reason": "FieldValueForbidden", "fieldPath": ".spec.for_"},
            {"rule": "self.spec.tags == ['b', 'a'] && self.spec.tags + ['a', 'c'] == ['a', 'b', 'c']"},
            {"rule": "self.spec.__namespace__ == 'n' && self.spec.namespace == 'n' && self.spec.a__dash__b == 1"},
            {"rule": "self.spec.items.all(i, i.name.startsWith('x'))", "reason": "FieldValueDuplicate"},
        ],
        "properties": {
            "spec": {"type": "object", "properties": {
                "name": {"type": "string", "x-kubernetes-validations": [{"rule": "self == 'x'", "message": "is not x"}]},
                "port": {"x-kubernetes-int-or-string": true},
                "when": {"type": "string", "format": "date-time"},
                "for_": {"type": "string", "format": "duration"},
                "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
                "namespace": {"type": "string"},
                "a-b": {"type": "integer"},
                "items": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"], "items": {
                    "type": "object", "required": ["name"], "properties": {"name": {"type": "string"}, "n": {"type": "integer"}},
                    "x-kubernetes-validations": [{"rule": "self.n >= oldSelf.n", "message": "must grow"}, {"rule": "self.n < 5"}]}},
            }},
        },
    });
    let root = compile(schema);
    let old = object(
        json!({"metadata": {"name": "m"}, "spec": {"items": [{"name": "y", "n": 9}, {"name": "z", "n": 7}]}}),
    );
    let new = object(json!({"metadata": {"name": "m"}, "spec": {
        "name": "b", "port": "a", "when": "2023-01-01T00:00:00Z", "for_": "2h", "tags": ["a", "b"],
        "namespace": "n", "a-b": 1, "items": [{"name": "z", "n": 7}, {"name": "y", "n": 8}],
    }}));
    expect![[r#"
        <nil>: Invalid value: failed rule: self.metadata.name == self.spec.name
        <nil>: Invalid value: "object": index out of bounds: 5 evaluating rule: self.spec.items[5].name == 'a'
        <nil>: Invalid value: "object": 'no such overload': call arguments did not match a supported operator, function or macro signature for rule: self.spec.port > 1
        <nil>: Invalid value: name is b
        <nil>: Invalid value: failed rule: self.spec.name.size() > 9
        <nil>: Invalid value: short
        spec.for_: Forbidden: failed rule: self.spec.for_ <= duration('1h')
        <nil>: Duplicate value
        spec.items[1]: Invalid value: must grow
        spec.items[1]: Invalid value: failed rule: self.n < 5
        spec.name: Invalid value: "b": is not x
    "#]].assert_eq(&lines(root.validate(&new, Some(&old), &mut Vec::new())));
    expect![[r#"
        <nil>: Invalid value: failed rule: self.metadata.name == self.spec.name
        <nil>: Invalid value: "object": index out of bounds: 5 evaluating rule: self.spec.items[5].name == 'a'
        <nil>: Invalid value: "object": 'no such overload': call arguments did not match a supported operator, function or macro signature for rule: self.spec.port > 1
        <nil>: Invalid value: name is b
        <nil>: Invalid value: failed rule: self.spec.name.size() > 9
        <nil>: Invalid value: short
        <nil>: Invalid value: failed rule: oldSelf.hasValue() || self.spec.when > timestamp('2024-01-01T00:00:00Z')
        spec.for_: Forbidden: failed rule: self.spec.for_ <= duration('1h')
        <nil>: Duplicate value
        spec.items[0]: Invalid value: failed rule: self.n < 5
        spec.items[1]: Invalid value: failed rule: self.n < 5
        spec.name: Invalid value: "b": is not x
    "#]].assert_eq(&lines(root.validate(&new, None, &mut Vec::new())));
}

/// A rule with a low estimated cost can still be expensive at run time.
#[test]
fn rules_have_a_budget() {
    let many = |n: usize| -> Vec<i64> { (0..n as i64).collect() };
    let rule = json!([{"rule": "self.all(x, self.all(y, x >= 0))"}]);
    let root = compile(json!({"type": "object", "properties": {"l": {
        "type": "array", "items": {"type": "integer"}, "x-kubernetes-validations": rule}}}));
    let check = |n| lines(root.validate(&object(json!({"l": many(n)})), None, &mut Vec::new()));
    assert_eq!(check(300), "");
    expect![[r#"
        l: Invalid value: "array": 'operation cancelled: actual cost limit exceeded': no further validation rules will be run due to call cost exceeds limit for rule: self.all(x, self.all(y, x >= 0))
    "#]].assert_eq(&check(3_000));
    let rule = json!([{"rule": "self.all(x, x >= 0)"}]);
    let inner =
        json!({"type": "array", "items": {"type": "integer"}, "x-kubernetes-validations": rule});
    let root =
        compile(json!({"type": "object", "properties": {"l": {"type": "array", "items": inner}}}));
    let lists: Vec<_> = (0..20).map(|_| many(100_000)).collect();
    expect![[r#"
        l[19]: Invalid value: "array": validation failed due to running out of cost budget, no further validation rules will be run
    "#]].assert_eq(&lines(root.validate(&object(json!({"l": lists})), None, &mut Vec::new())));
}

#[test]
fn rejects_invalid_schemas() {
    let check = |schema: Value, want: &str| {
        let error = Structural::compile(&schema).expect_err("a bad schema");
        assert_eq!(error.to_string(), want);
    };
    check(
        json!({"$ref": "x"}),
        "<nil>: Invalid value: \"\": OpenAPIV3Schema '$ref' is not supported",
    );
    check(
        json!({"properties": {"a": {"pattern": "(?=x)"}}}),
        "properties[a].pattern: Invalid value: \"(?=x)\": must be a valid regular expression, but isn't: error parsing regexp: invalid or unsupported Perl syntax: `(?=`",
    );
    let mut deep = json!({"type": "object"});
    for _ in 0..DEPTH_MAX {
        deep = json!({"type": "object", "properties": {"a": deep}});
    }
    check(deep, "<nil>: Invalid value: \"\": must not be nested deeper than 200 levels");
    let wide: Object = (0..100_000).map(|i| (format!("p{i}"), json!({"type": "string"}))).collect();
    check(
        json!({"properties": wide}),
        "<nil>: Invalid value: \"\": must not have more than 20000 subschemas",
    );
}

/// Checks which errors an update still reports after the schema has become stricter.
#[test]
fn ratchets_unchanged_values() {
    let schema = compile(json!({"type": "object", "properties": {"spec": {
        "type": "object",
        "required": ["name"],
        "maxProperties": 9,
        "properties": {
            "name": {"type": "string", "maxLength": 3},
            "size": {"type": "integer", "anyOf": [{"minimum": 10}, {"maximum": 1}]},
            "any": {"x-kubernetes-preserve-unknown-fields": true, "type": "object", "minProperties": 2},
            "labels": {"type": "object", "additionalProperties": {"type": "string", "enum": ["a"]}},
            "atomic": {"type": "array", "items": {"type": "integer", "maximum": 5}},
            "set": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "integer", "maximum": 5}},
            "ports": {
                "type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["port"],
                "maxItems": 1,
                "items": {"type": "object", "required": ["port"], "properties": {
                    "port": {"type": "integer"}, "text": {"type": "string", "pattern": "^x"},
                }},
            },
        },
    }}}));
    let update = |old: Value, new: Value| {
        let (old, new) = (object(json!({"spec": old})), object(json!({"spec": new})));
        lines(schema.validate(&new, Some(&old), &mut Vec::new())).trim_end().to_owned()
    };
    let ports = |list: &[(i64, &str)]| -> Value {
        list.iter().map(|(port, text)| json!({"port": port, "text": text})).collect()
    };
    for (old, new, want) in [
        (json!({"name": "long", "size": 5}), json!({"name": "long", "size": 5}), ""),
        (
            json!({"name": "long"}),
            json!({"name": "longer"}),
            "spec.name: Too long: may not be more than 3 bytes",
        ),
        // A missing field is an error in the parent object, which has changed.
        (json!({"size": 10}), json!({"size": 11}), "spec.name: Required value"),
        (json!({"size": 10}), json!({"size": 10}), ""),
        (json!({"labels": {"x": "b"}}), json!({"labels": {"x": "b", "y": "a"}, "name": "n"}), ""),
        // Members without a schema always count as changed.
        (
            json!({"any": {"z": 1}, "name": "n"}),
            json!({"any": {"z": 1}, "name": "n"}),
            "spec.any: Invalid value: 1: spec.any in body should have at least 2 properties",
        ),
        // Atomic lists and sets are compared as a whole, not item by item.
        (json!({"name": "n", "atomic": [9]}), json!({"name": "n", "atomic": [9]}), ""),
        (
            json!({"name": "n", "atomic": [9]}),
            json!({"name": "n", "atomic": [9, 1]}),
            "spec.atomic[0]: Invalid value: 9: spec.atomic[0] in body should be less than or equal to 5",
        ),
        (
            json!({"name": "n", "set": [9, 1]}),
            json!({"name": "n", "set": [1, 9]}),
            "spec.set[1]: Invalid value: 9: spec.set[1] in body should be less than or equal to 5",
        ),
        // Reordering a list of type `map` is not a change.
        (
            json!({"name": "n", "ports": ports(&[(1, "a"), (2, "b")])}),
            json!({"name": "n", "ports": ports(&[(2, "b"), (1, "a")])}),
            "",
        ),
        (
            json!({"name": "n", "ports": ports(&[(1, "a"), (2, "b")])}),
            json!({"name": "n", "ports": ports(&[(3, "x"), (2, "c")])}),
            "spec.ports[1].text: Invalid value: \"c\": spec.ports[1].text in body should match '^x'\n\
             spec.ports: Too many: 2: must have at most 1 item",
        ),
        // If the old object had duplicates, new duplicates are allowed too.
        (json!({"name": "n", "set": [1, 1]}), json!({"name": "n", "set": [2, 2]}), ""),
        (
            json!({"name": "n", "set": [1]}),
            json!({"name": "n", "set": [2, 2]}),
            "spec.set[1]: Duplicate value: 2",
        ),
    ] {
        let case = format!("{old} to {new}");
        assert_eq!(update(old, new), want, "{case}");
    }
    // `apiVersion` is never ratcheted, because the old object is converted to the request's
    // version.
    let typed = compile(json!({"type": "object", "properties": {
        "apiVersion": {"type": "string", "pattern": "v1$"},
    }}));
    let lamp = object(json!({"apiVersion": "home.example.dev/v2"}));
    assert_eq!(typed.validate(&lamp, Some(&lamp), &mut Vec::new()).len(), 1);
}

#[test]
fn defaults_are_pruned() {
    let embedded = json!({
        "type": "object", "x-kubernetes-embedded-resource": true,
        "properties": {
            "kind": {"type": "string", "default": "Foo"},
            "metadata": {"type": "object", "default": {"name": "x", "unknown": "y", "labels": {"a": 1}}, "properties": {
                "unknown": {"type": "string", "default": "z"},
            }},
        },
    });
    let schema = json!({"type": "object", "properties": {
        "a": embedded,
        "b": {"type": "object", "default": {"in": {"apiVersion": "v1", "kind": "K", "metadata": {"name": "x", "odd": 1}}, "gone": 1}, "properties": {
            "in": {"type": "object", "x-kubernetes-embedded-resource": true},
        }},
    }});
    let schema = Structural::for_serving(Arc::new(schema));
    let mut lamp = object(json!({"a": {}}));
    schema.apply_defaults(&mut lamp).expect("defaults fit within the limit");
    expect![[r#"{"a":{"kind":"Foo","metadata":{"name":"x"}},"b":{"in":{"apiVersion":"v1","kind":"K","metadata":{"name":"x"}}}}"#]]
        .assert_eq(&Value::Object(lamp).to_string());
}

/// A large default can be applied many times, even in a small object.
#[test]
fn defaults_have_a_limit() {
    let schema = compile(json!({
        "type": "object",
        "properties": {"list": {"type": "array", "items": {
            "type": "object",
            "properties": {"a": {"type": "string", "default": "x".repeat(50_000)}},
        }}},
    }));
    let with_items = |n: usize| object(json!({"list": vec![json!({}); n]}));
    schema.apply_defaults(&mut with_items(100)).expect("defaults fit within the limit");
    let error = schema.apply_defaults(&mut with_items(10_000)).expect_err("500 MB");
    assert_eq!(error, "schema defaults exceed the limit of 16 MiB");
}
