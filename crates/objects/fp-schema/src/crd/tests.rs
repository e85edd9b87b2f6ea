//! Tests for CRD validation.

use expect_test::{Expect, expect};
use serde_json::json;

use super::names::{TakenNames, apply, decide};
use super::*;
/// Returns a valid CRD.
fn lamps() -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.home.example.dev"},
        "spec": {
            "group": "home.example.dev", "scope": "Namespaced",
            "names": {"plural": "lamps", "kind": "Lamp"},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object", "properties": {
                    "watts": {"type": "integer"},
                }}}}},
            }],
        },
    })
}

fn object(value: Value) -> Object {
    match value {
        Value::Object(map) => map,
        other => panic!("not an object: {other}"),
    }
}

/// Applies the defaults that a create request would apply.
fn apply_defaults(crd: &mut Object) {
    let names = crd.map_mut(&["spec", "names"]);
    if let Some(kind) = names.text(&["kind"]).map(str::to_owned) {
        names.entry("singular").or_insert_with(|| kind.to_lowercase().into());
        names.entry("listKind").or_insert_with(|| format!("{kind}List").into());
    }
    let stored: Vec<Value> = versions(crd)
        .iter()
        .filter(|v| v["storage"] == true)
        .take(1)
        .map(|v| v["name"].clone())
        .collect();
    if !stored.is_empty() {
        crd.insert("status".into(), json!({"storedVersions": stored}));
    }
}

/// Defaults and validates a CRD as on create, and returns one error per line.
fn errors(crd: Value) -> String {
    let mut crd = object(crd);
    apply_defaults(&mut crd);
    validate(&crd).iter().map(|e| format!("{e}\n")).collect()
}

/// Applies `change` to the valid CRD and checks the resulting errors.
fn check(change: impl FnOnce(&mut Value), want: Expect) {
    let mut crd = lamps();
    change(&mut crd);
    want.assert_eq(&errors(crd));
}

/// Adds a `spec.x` property with the given schema to the valid CRD and checks the resulting errors.
fn check_property(schema: Value, want: Expect) {
    check(
        |crd| {
            crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
                ["x"] = schema
        },
        want,
    );
}

#[test]
fn accepts_valid_crd() {
    check(|_| {}, expect![[""]]);
}

#[test]
fn rejects_empty_crd() {
    let crd = json!({"metadata": {"name": "xnopresources.nop.example.org"}, "spec": {"group": "nop.example.org", "names": {}}});
    expect![[r#"
        metadata.name: Invalid value: "xnopresources.nop.example.org": must be spec.names.plural+"."+spec.group
        spec.scope: Required value
        spec.versions: Invalid value: null: must have exactly one version marked as storage version
        spec.names.plural: Required value
        spec.names.singular: Required value
        spec.names.kind: Required value
        spec.names.listKind: Required value
        status.storedVersions: Invalid value: null: must have at least one stored version
    "#]]
    .assert_eq(&errors(crd));
}

#[test]
fn names_and_groups() {
    check(
        |crd| {
            crd["spec"]["names"] = json!({"plural": "lamps", "kind": "Lamp", "listKind": "Lamp", "shortNames": ["Bad_Name"]});
            crd["spec"]["scope"] = "Galaxy".into();
            crd["spec"]["preserveUnknownFields"] = true.into();
        },
        expect![[r#"
            spec.scope: Unsupported value: "Galaxy": supported values: "Cluster", "Namespaced"
            spec.names.shortNames[0]: Invalid value: "Bad_Name": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
            spec.names.listKind: Invalid value: "Lamp": kind and listKind may not be the same
            spec.preserveUnknownFields: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead
        "#]],
    );
    let group = |group: &'static str, name: &'static str| {
        move |crd: &mut Value| {
            crd["spec"]["group"] = group.into();
            crd["metadata"]["name"] = name.into();
        }
    };
    check(group("", "lamps.core"), expect![[""]]);
    check(
        group("dev", "lamps.dev"),
        expect![[r#"
        spec.group: Invalid value: "dev": should be a domain with at least one dot
    "#]],
    );
    check(
        group("x.k8s.io", "lamps.x.k8s.io"),
        expect![[r#"
        metadata.annotations[api-approved.kubernetes.io]: Required value: protected groups must have approval annotation "api-approved.kubernetes.io", see https://github.com/kubernetes/enhancements/pull/1111
    "#]],
    );
    // A bound CRD is named after a UID.
    check(
        |crd| {
            crd["metadata"] =
                json!({"name": "0b0c-1", "annotations": {"apis.kcp.io/bound-crd": ""}})
        },
        expect![[""]],
    );
}

#[test]
fn validates_multiple_versions() {
    check(
        |crd| {
            let version = crd["spec"]["versions"][0].clone();
            let mut other = version.clone();
            other["schema"]["openAPIV3Schema"]["type"] = "array".into();
            other["subresources"] = json!({"status": {}, "scale": {"specReplicasPath": "spec.x", "statusReplicasPath": ".spec.x"}});
            other["deprecationWarning"] = "x".into();
            other["additionalPrinterColumns"] =
                json!([{"name": "A", "type": "text", "jsonPath": ".x"}]);
            other["selectableFields"] =
                json!([{"jsonPath": ".spec.watts"}, {"jsonPath": ".spec"}, {"jsonPath": ".nope"}]);
            crd["spec"]["versions"] = json!([version, other]);
        },
        expect![[r#"
            spec.versions[1].deprecationWarning: Invalid value: "x": can only be set for deprecated versions
            spec.versions[1].schema.openAPIV3Schema.type: Invalid value: "array": only "object" is allowed as the type at the root of the schema if the status subresource is enabled
            spec.versions[1].schema.openAPIV3Schema.items: Required value: must be specified
            spec.versions[1].schema.openAPIV3Schema.type: Invalid value: "array": must be object at the root
            spec.versions[1].subresources.scale.specReplicasPath: Invalid value: "spec.x": must be a simple json path starting with .
            spec.versions[1].subresources.scale.statusReplicasPath: Invalid value: ".spec.x": should be a json path under .status
            spec.versions[1].additionalPrinterColumns[0].type: Invalid value: "text": must be one of boolean,date,integer,number,string
            spec.versions[1].selectableFields[1].jsonPath: Invalid value: ".spec": must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.
            spec.versions[1].selectableFields[2].jsonPath: Invalid value: ".nope": is an invalid path: does not refer to a valid field
            spec.versions: Invalid value: [{"Name":"v1","Served":true,"Storage":true},{"Name":"v1","Served":true,"Storage":true}]: must contain unique version names
            spec.versions: Invalid value: [{"Name":"v1","Served":true,"Storage":true},{"Name":"v1","Served":true,"Storage":true}]: must have exactly one version marked as storage version
        "#]],
    );
}

#[test]
fn structural_rules() {
    check_property(
        json!({}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].type: Required value: must not be empty for specified object fields
    "#]],
    );
    check_property(
        json!({"type": "string", "pattern": "[a-"}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].pattern: Invalid value: "[a-": must be a valid regular expression, but isn't: error parsing regexp: missing closing ]: `[a-`
    "#]],
    );
    check_property(
        json!({"type": "object", "properties": {"a": {"type": "string"}}, "oneOf": [{"properties": {"a": {"type": "string"}, "b": {}}}]}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].oneOf[0].properties[a].type: Forbidden: must be empty to be structural
        "#]],
    );
    check_property(
        json!({"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]}),
        expect![[""]],
    );
    check_property(
        json!({"type": "object", "x-kubernetes-embedded-resource": true}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields
    "#]],
    );
    check_property(
        json!({"type": "object", "properties": {"a": {"type": "string"}}, "additionalProperties": {"type": "string"}}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive
    "#]],
    );
    check_property(
        json!({"$ref": "#/x", "type": "object"}),
        expect![[r##"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].$ref: Forbidden: $ref is not supported
    "##]],
    );
    check_property(
        json!({"type": "array", "uniqueItems": true, "items": {"type": "text"}}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic
        spec.validation.openAPIV3Schema.properties[spec].properties[x].items.type: Unsupported value: "text": supported values: "array", "boolean", "integer", "number", "object", "string"
    "#]],
    );
    check(
        |crd| {
            let root = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            root["properties"]["metadata"] =
                json!({"type": "object", "properties": {"labels": {"type": "object"}}});
            root["nullable"] = true.into();
            root["oneOf"] = json!([{"properties": {"b": {}}}]);
        },
        expect![[r#"
            spec.validation.openAPIV3Schema.nullable: Forbidden: nullable cannot be true at the root
            spec.validation.openAPIV3Schema.properties[b]: Required value: because it is defined in spec.validation.openAPIV3Schema.oneOf[0].properties[b]
            spec.validation.openAPIV3Schema.properties[metadata]: Forbidden: must not specify anything other than name and generateName, but metadata is implicitly specified
        "#]],
    );
}

#[test]
fn lists() {
    let items = |items: Value, kind: &str, keys: Value| json!({"type": "array", "x-kubernetes-list-type": kind, "x-kubernetes-list-map-keys": keys, "items": items});
    check_property(
        items(json!({"type": "string"}), "bag", json!([])),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-list-type: Unsupported value: "bag": supported values: "atomic", "set", "map"
    "#]],
    );
    check_property(
        items(json!({"type": "object"}), "set", json!([])),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-map-type: Invalid value: null: must be atomic as item of a list with x-kubernetes-list-type=set
    "#]],
    );
    check_property(
        items(
            json!({"type": "object", "properties": {"k": {"type": "string", "nullable": true}}}),
            "map",
            json!(["k", "z"]),
        ),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-list-map-keys: Invalid value: ["k","z"]: entries must all be names of item properties
        spec.validation.openAPIV3Schema.properties[spec].properties[x].items.properties[k].default: Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property
        spec.validation.openAPIV3Schema.properties[spec].properties[x].items.properties[k].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it cannot be nullable
    "#]],
    );
}

#[test]
fn defaults_must_match_schema() {
    check_property(
        json!({"type": "integer", "default": "a"}),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].default: Invalid value: "string":  in body must be of type integer: "string"
    "#]],
    );
    check_property(
        json!({"type": "object", "default": {"a": "b", "c": 1}, "properties": {"a": {"type": "string", "maxLength": 0}}}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].default: Invalid value: {"a":"b","c":1}: must not have unknown fields
            spec.validation.openAPIV3Schema.properties[spec].properties[x].default.a: Too long: may not be more than 0 bytes
        "#]],
    );
    check(
        |crd| {
            crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["metadata"] = json!({"type": "object", "properties": {"name": {"type": "string", "default": "x"}}});
        },
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[metadata].properties[name].default: Forbidden: must not be set in top-level metadata
        "#]],
    );
}

#[test]
fn defaults_within_embedded_metadata() {
    let embedded = |metadata: Value| {
        json!({"type": "object", "x-kubernetes-embedded-resource": true, "properties": {
            "apiVersion": {"type": "string", "default": "v1"}, "metadata": metadata,
        }})
    };
    check_property(
        embedded(json!({"type": "object", "default": {"name": "x", "unknown": "y"}})),
        expect![[""]],
    );
    check_property(
        embedded(
            json!({"type": "object", "properties": {"name": {"type": "string", "default": "x"}, "labels": {"type": "object", "default": {"a": "no label!"}}}}),
        ),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].properties[metadata].properties[labels].default: Invalid value: {"a":"no label!"}: must result in valid metadata: metadata.labels: Invalid value: "no label!": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')
        "#]],
    );
    check_property(
        embedded(json!({"type": "object", "default": {"name": 1}})),
        expect![[r#"
        spec.validation.openAPIV3Schema.properties[spec].properties[x].properties[metadata].default: Invalid value: {"name":1}: must result in valid metadata: json: cannot unmarshal number into Go struct field ObjectMeta.name of type string
    "#]],
    );
}

#[test]
fn validates_cel_rules() {
    check_property(
        json!({"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}),
        expect![[""]],
    );
    check_property(
        json!({"type": "string", "x-kubernetes-validations": [{"rule": "self > 1 && self < ''"}, {"rule": "self"}]}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].rule: Invalid value: {"Rule":"self \u003e 1 \u0026\u0026 self \u003c ''","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: compilation failed: ERROR: <input>:1:6: found no matching overload for '_>_' applied to '(string, int)'
             | self > 1 && self < ''
             | .....^
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[1].rule: Invalid value: {"Rule":"self","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: cel expression must evaluate to a bool
        "#]],
    );
    check_property(
        json!({"type": "integer", "x-kubernetes-validations": [{"rule": "self == 1", "messageExpression": "1", "optionalOldSelf": false}]}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].messageExpression: Invalid value: {"Rule":"self == 1","Message":"","MessageExpression":"1","Reason":null,"FieldPath":"","OptionalOldSelf":false}: messageExpression must evaluate to a string
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].optionalOldSelf: Invalid value: false: may not be set if oldSelf is not used in rule
        "#]],
    );
    check_property(
        json!({"type": "object", "x-kubernetes-validations": [{"rule": " "}, {"rule": "a\nb"}, {"rule": "a", "reason": "x", "fieldPath": ".nope"}]}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].rule: Required value: rule is not specified
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[1].message: Required value: message must be specified if rule contains line breaks
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[2].reason: Unsupported value: "x": supported values: "FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[2].fieldPath: Invalid value: ".nope": must be a valid path
        "#]],
    );
}

/// The expected errors come from Kubernetes' own validation.
#[test]
fn rejects_expensive_rules() {
    check_property(
        json!({"type": "array", "x-kubernetes-validations": [{"rule": "self.all(x, self.all(y, x == y))"}], "items": {
            "type": "string", "x-kubernetes-validations": [{"rule": "self.matches('a+b')"}, {"rule": "self == oldSelf"}]}}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
            spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-validations[1].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
            spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-validations[1].rule: Invalid value: "self == oldSelf": oldSelf cannot be used on the uncorrelatable portion of the schema within spec.validation.openAPIV3Schema.properties[spec].properties[x]
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
            spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-validations[1].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
            spec.validation.openAPIV3Schema.properties[spec].properties[x].items.x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
            spec.validation.openAPIV3Schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
        "#]],
    );
    check_property(
        json!({"type": "array", "maxItems": 100, "x-kubernetes-validations": [{"rule": "self.all(x, self.all(y, x == y))"}], "items": {
            "type": "string", "maxLength": 10, "x-kubernetes-validations": [{"rule": "self.matches('a+b')"}]}}),
        expect![[""]],
    );
    check_property(
        json!({"x-kubernetes-preserve-unknown-fields": true, "x-kubernetes-validations": [{"rule": "true"}]}),
        expect![[r#"
            spec.validation.openAPIV3Schema.properties[spec].properties[x].x-kubernetes-validations: Internal error: internal error: failed to construct type information for x-kubernetes-validations rules: unable to convert structural schema to CEL declarations
        "#]],
    );
}

/// The per-rule cost limit does not apply to a schema that was already accepted.
#[test]
fn unchanged_schema_skips_rule_cost_limit() {
    let mut old = object(lamps());
    apply_defaults(&mut old);
    old.set_meta("resourceVersion", "1");
    let property = json!({"type": "string", "x-kubernetes-validations": [{"rule": "self.matches(self + 'a')"}]});
    old["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["x"] = property;
    let lines =
        |errors: Vec<FieldError>| -> String { errors.iter().map(|e| format!("{e}\n")).collect() };
    let mut new = old.clone();
    new["spec"]["names"]["shortNames"] = json!(["l"]);
    expect![[r#"
        spec.validation.openAPIV3Schema.properties[x].x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
        spec.validation.openAPIV3Schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
    "#]].assert_eq(&lines(validate_update(&new, &old, Subresource::Main)));
    new["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["y"] =
        json!({"type": "string"});
    expect![[r#"
        spec.validation.openAPIV3Schema.properties[x].x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
        spec.validation.openAPIV3Schema.properties[x].x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema
        spec.validation.openAPIV3Schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)
    "#]].assert_eq(&lines(validate_update(&new, &old, Subresource::Main)));
}

#[test]
fn rejects_huge_schema_quickly() {
    let start = std::time::Instant::now();
    let wide: Object = (0..100_000).map(|i| (format!("p{i}"), json!({"type": "string"}))).collect();
    let build_time = start.elapsed();
    let mut crd = lamps();
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = Value::Object(wide);
    expect![[r#"
        spec.validation.openAPIV3Schema: Invalid value: "": must not have more than 20000 subschemas
    "#]]
    .assert_eq(&errors(crd));
    // Rejecting the schema should not take much longer than building it.
    assert!(start.elapsed() < build_time * 20 + std::time::Duration::from_millis(100));
}

#[test]
fn conversion() {
    check(
        |crd| {
            crd["spec"]["conversion"] = json!({"strategy": "None", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": {}}});
        },
        expect![[r#"
            spec.conversion.webhookClientConfig: Forbidden: should not be set when strategy is not set to Webhook
            spec.conversion.conversionReviewVersions: Forbidden: should not be set when strategy is not set to Webhook
        "#]],
    );
    let mut crd = lamps();
    crd["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://a", "caBundle": "Cg=="}}});
    let decision = decide(&object(crd), &TakenNames::default());
    assert_eq!(
        (decision.established.status, &*decision.established.reason),
        (false, "InvalidCABundle")
    );
}

#[test]
fn updates() {
    let mut old = object(lamps());
    old.set_meta("resourceVersion", "1");
    apply_defaults(&mut old);
    let decision = decide(&old, &TakenNames::default());
    apply(&mut old, &decision, "2024-01-01T00:00:00Z");
    let mut new = old.clone();
    new["spec"]["scope"] = "Cluster".into();
    new["spec"]["names"]["kind"] = "Lump".into();
    new["spec"]["names"]["plural"] = "lumps".into();
    new["spec"]["versions"][0]["name"] = "v2".into();
    new.map_mut(&["status"]).insert("storedVersions".into(), json!(["v1", "v2"]));
    let errors: String =
        validate_update(&new, &old, Subresource::Main).iter().map(|e| format!("{e}\n")).collect();
    expect![[r#"
        spec.scope: Invalid value: "Cluster": field is immutable
        spec.names.kind: Invalid value: "Lump": field is immutable
        spec.names.plural: Invalid value: "lumps": field is immutable
        status.storedVersions[0]: Invalid value: "v1": missing from spec.versions; v1 was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in v1 and removes v1 from status.storedVersions
    "#]]
    .assert_eq(&errors);
}

#[test]
fn naming_conditions() {
    let mut first = object(lamps());
    apply_defaults(&mut first);
    let decision = decide(&first, &TakenNames::default());
    assert!(apply(&mut first, &decision, "2024-01-01T00:00:00Z"));
    expect![[r#"{"acceptedNames":{"kind":"Lamp","listKind":"LampList","plural":"lamps","singular":"lamp"},"conditions":[{"lastTransitionTime":"2024-01-01T00:00:00Z","message":"no conflicts found","reason":"NoConflicts","status":"True","type":"NamesAccepted"},{"lastTransitionTime":"2024-01-01T00:00:00Z","message":"the initial names have been accepted","reason":"InitialNamesAccepted","status":"True","type":"Established"}],"storedVersions":["v1"]}"#]]
        .assert_eq(&first["status"].to_string());
    let again = decide(&first, &TakenNames::in_group("home.example.dev", [&first]));
    assert!(
        !apply(&mut first, &again, "2025-01-01T00:00:00Z"),
        "applying the same decision again should change nothing"
    );

    let mut second = object(lamps());
    second["spec"]["names"] = json!({"plural": "lights", "kind": "Lamp", "singular": "light", "shortNames": ["lamp", "lt"]});
    apply_defaults(&mut second);
    let taken = TakenNames::in_group("home.example.dev", [&first]);
    expect![[r#"
        Some("\"LampList\" is already in use")
        {"plural":"lights","singular":"light"}
        NotAccepted"#]]
    .assert_eq(&format!(
        "{:?}\n{}\n{}",
        names::names_conflict(&second, &taken),
        Value::Object(decide(&second, &taken).accepted),
        decide(&second, &taken).established.reason,
    ));
    assert_eq!(
        names::names_conflict(&second, &TakenNames::in_group("other.example.dev", [&first])),
        None
    );
}

#[test]
fn warns_about_unrecognized_formats() {
    let mut crd = lamps();
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["x"] =
        json!({"type": "string", "format": "quantity"});
    let crd = object(crd);
    assert_eq!(warnings(&crd, None), ["unrecognized format \"quantity\""]);
    assert!(warnings(&crd, Some(&crd)).is_empty());
}
