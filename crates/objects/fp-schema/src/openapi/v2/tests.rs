//! Tests the OpenAPI v2 document for a small CRD, in both JSON and gnostic protobuf.

use std::fmt::Write as _;

use expect_test::{Expect, expect};
use fp_base::Segment;
use fp_object::proto::wire::{Reader, WireValue};

use super::*;
use crate::openapi::tests::mask_descriptions;
use crate::{Origin, from_crd};

fn info(schema: Value) -> ResourceInfo {
    let crd = json!({"spec": {
        "group": "home.example.dev", "scope": "Cluster", "names": {"plural": "lamps", "kind": "Lamp", "listKind": "LampList"},
        "versions": [{
            "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
            "selectableFields": [{"jsonPath": ".spec.color"}],
            "schema": {"openAPIV3Schema": schema},
        }],
    }});
    let crd = crd.as_object().expect("an object");
    from_crd(crd, Segment::CustomResources, Origin::System { name: "x".into() })
        .expect("a valid CRD")
}

fn document_of(schema: Value) -> Value {
    let component = |name: &str| match name.rsplit('.').next()? {
        "ObjectMeta" => Some(json!({"type": "object", "properties": {
            "at": {"allOf": [{"$ref": format!("{PREFIX}x.Time")}], "default": {}},
        }})),
        "Time" => Some(json!({"type": "string", "format": "date-time", "default": ""})),
        "Quantity" => Some(json!({"oneOf": [{"type": "string"}, {"type": "number"}]})),
        _ => None,
    };
    document(&[&info(schema)], &[Listing::Version], &component)
}

const PREFIX: &str = super::super::PREFIX;

/// Checks the v2 definition generated for the given `spec` schema.
fn check(spec: Value, want: Expect) {
    let document = document_of(json!({"type": "object", "properties": {"spec": spec}}));
    let lamp = &document["definitions"]["dev.example.home.v1.Lamp"]["properties"]["spec"];
    want.assert_eq(&lamp.to_string());
}

#[test]
fn drops_constructs_unsupported_in_v2() {
    check(
        json!({"type": "string", "default": "a", "oneOf": [{"minLength": 1}], "description": "d"}),
        expect![[r#"{"description":"d","type":"string"}"#]],
    );
    check(
        json!({"x-kubernetes-int-or-string": true, "pattern": "x"}),
        expect![[r#"{"pattern":"x","x-kubernetes-int-or-string":true}"#]],
    );
    check(
        json!({"type": "object", "nullable": true, "properties": {"a": {"type": "string"}}}),
        expect!["{}"],
    );
    check(
        json!({"type": "object", "required": ["a", "b"], "properties": {"a": {"type": "string", "nullable": true}, "b": {"type": "array", "items": {"type": "integer", "default": 1}}}}),
        expect![[
            r#"{"properties":{"a":{},"b":{"items":{"type":"integer"},"type":"array"}},"required":["b"],"type":"object"}"#
        ]],
    );
    check(
        json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {"a": {"type": "string"}}}),
        expect![[r#"{"x-kubernetes-preserve-unknown-fields":true}"#]],
    );
    check(
        json!({"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true}),
        expect![[
            r#"{"x-kubernetes-embedded-resource":true,"x-kubernetes-preserve-unknown-fields":true}"#
        ]],
    );
    check(
        json!({"type": "object", "additionalProperties": {"type": "string", "x-kubernetes-preserve-unknown-fields": true}}),
        expect![[
            r#"{"additionalProperties":{"type":"string","x-kubernetes-preserve-unknown-fields":true},"type":"object"}"#
        ]],
    );
    let open = document_of(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    expect![[r#"{"type":"object","x-kubernetes-group-version-kind":[{"group":"home.example.dev","kind":"Lamp","version":"v1"}],"x-kubernetes-selectable-fields":[{"fieldPath":"spec.color"}]}"#]]
        .assert_eq(&open["definitions"]["dev.example.home.v1.Lamp"].to_string());
}

#[test]
fn definitions_and_operations() {
    let document = document_of(json!({"type": "object"}));
    let mut out = String::new();
    for (name, definition) in document["definitions"].as_object().expect("definitions") {
        let _ = writeln!(out, "{name} {}", mask_descriptions(definition));
    }
    for (path, item) in document["paths"].as_object().expect("paths") {
        let _ = writeln!(out, "{path}");
        for (method, operation) in item.as_object().expect("an item") {
            let list = operation.get("parameters").unwrap_or(operation).as_array();
            let names = list.into_iter().flatten().map(|p| match p["$ref"].as_str() {
                Some(target) => target.trim_start_matches("#/parameters/").to_owned(),
                None => format!("{}:{}", p["in"].as_str().unwrap_or(""), p["name"]),
            });
            let names: Vec<String> = names.collect();
            let _ = writeln!(out, "  {method} {}", names.join(" "));
        }
    }
    let put = &document["paths"]["/apis/home.example.dev/v1/lamps/{name}/status"]["put"];
    let _ = writeln!(out, "{}", mask_descriptions(put));
    let _ = writeln!(out, "{}", mask_descriptions(&document["parameters"]));
    expect![[r##"
        dev.example.home.v1.Lamp {"properties":{"apiVersion":{"description":"(masked)","type":"string"},"kind":{"description":"(masked)","type":"string"},"metadata":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta","description":"(masked)"}},"type":"object","x-kubernetes-group-version-kind":[{"group":"home.example.dev","kind":"Lamp","version":"v1"}],"x-kubernetes-selectable-fields":[{"fieldPath":"spec.color"}]}
        dev.example.home.v1.LampList {"properties":{"apiVersion":{"description":"(masked)","type":"string"},"items":{"items":{"$ref":"#/definitions/dev.example.home.v1.Lamp"},"type":"array"},"kind":{"description":"(masked)","type":"string"},"metadata":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta","description":"(masked)"}},"required":["items"],"type":"object","x-kubernetes-group-version-kind":[{"group":"home.example.dev","kind":"LampList","version":"v1"}],"x-kubernetes-selectable-fields":[{"fieldPath":"spec.color"}]}
        io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta {"properties":{"at":{"$ref":"#/definitions/x.Time"}},"type":"object"}
        x.Time {"format":"date-time","type":"string"}
        /apis/home.example.dev/v1/lamps
          delete allowWatchBookmarks-KiTIPP4k continue-xY2MfmbV fieldSelector-lri-0jTf labelSelector-dRob-duv limit-s70XR-RM resourceVersion-OApj2hwy resourceVersionMatch-mVNS-Y7c sendInitialEvents-zkKAKQhD shardSelector-NIh5abzS timeoutSeconds-WVa80a-U watch-mDBm9h7-
          get allowWatchBookmarks-KiTIPP4k continue-xY2MfmbV fieldSelector-lri-0jTf labelSelector-dRob-duv limit-s70XR-RM resourceVersion-OApj2hwy resourceVersionMatch-mVNS-Y7c sendInitialEvents-zkKAKQhD shardSelector-NIh5abzS timeoutSeconds-WVa80a-U watch-mDBm9h7-
          parameters pretty-mOot4Z_L
          post body:"body" query:"dryRun" fieldManager-2OEcUFdb query:"fieldValidation"
        /apis/home.example.dev/v1/lamps/{name}
          delete body-AX53fe3m query:"dryRun" gracePeriodSeconds-7gimRRih ignoreStoreReadErrorWithClusterBreakingPotential-6iTW40Ya orphanDependents-JGkuN_UE propagationPolicy-I59xfv1C
          get resourceVersion-OApj2hwy
          parameters path:"name" pretty-mOot4Z_L
          patch body--3mftY49 query:"dryRun" fieldManager-2OEcUFdb query:"fieldValidation" force-9s5KaTNo
          put body:"body" query:"dryRun" fieldManager-2OEcUFdb query:"fieldValidation"
        /apis/home.example.dev/v1/lamps/{name}/status
          get resourceVersion-OApj2hwy
          parameters path:"name" pretty-mOot4Z_L
          patch body--3mftY49 query:"dryRun" fieldManager-2OEcUFdb query:"fieldValidation" force-9s5KaTNo
          put body:"body" query:"dryRun" fieldManager-2OEcUFdb query:"fieldValidation"
        /version/
          get 
        {"consumes":["application/json","application/yaml"],"operationId":"replaceHomeExampleDevV1LampStatus","parameters":[{"in":"body","name":"body","required":true,"schema":{"$ref":"#/definitions/dev.example.home.v1.Lamp"}},{"description":"(masked)","in":"query","name":"dryRun","type":"string","uniqueItems":true},{"$ref":"#/parameters/fieldManager-2OEcUFdb"},{"in":"query","name":"fieldValidation","type":"string","uniqueItems":true}],"produces":["application/json","application/yaml"],"responses":{"200":{"description":"OK","schema":{"$ref":"#/definitions/dev.example.home.v1.Lamp"}},"201":{"description":"Created","schema":{"$ref":"#/definitions/dev.example.home.v1.Lamp"}},"401":{"description":"Unauthorized"}},"schemes":["https"],"tags":["homeExampleDev_v1"],"x-kubernetes-action":"put","x-kubernetes-group-version-kind":{"group":"home.example.dev","kind":"Lamp","version":"v1"}}
        {"allowWatchBookmarks-KiTIPP4k":{"in":"query","name":"allowWatchBookmarks","type":"boolean","uniqueItems":true},"body--3mftY49":{"in":"body","name":"body","required":true,"schema":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.Patch"}},"body-AX53fe3m":{"in":"body","name":"body","schema":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"}},"continue-xY2MfmbV":{"in":"query","name":"continue","type":"string","uniqueItems":true},"fieldManager-2OEcUFdb":{"in":"query","name":"fieldManager","type":"string","uniqueItems":true},"fieldSelector-lri-0jTf":{"in":"query","name":"fieldSelector","type":"string","uniqueItems":true},"force-9s5KaTNo":{"in":"query","name":"force","type":"boolean","uniqueItems":true},"gracePeriodSeconds-7gimRRih":{"description":"(masked)","in":"query","name":"gracePeriodSeconds","type":"integer","uniqueItems":true},"ignoreStoreReadErrorWithClusterBreakingPotential-6iTW40Ya":{"description":"(masked)","in":"query","name":"ignoreStoreReadErrorWithClusterBreakingPotential","type":"boolean","uniqueItems":true},"labelSelector-dRob-duv":{"in":"query","name":"labelSelector","type":"string","uniqueItems":true},"limit-s70XR-RM":{"in":"query","name":"limit","type":"integer","uniqueItems":true},"orphanDependents-JGkuN_UE":{"description":"(masked)","in":"query","name":"orphanDependents","type":"boolean","uniqueItems":true},"pretty-mOot4Z_L":{"in":"query","name":"pretty","type":"string","uniqueItems":true},"propagationPolicy-I59xfv1C":{"description":"(masked)","in":"query","name":"propagationPolicy","type":"string","uniqueItems":true},"resourceVersion-OApj2hwy":{"in":"query","name":"resourceVersion","type":"string","uniqueItems":true},"resourceVersionMatch-mVNS-Y7c":{"in":"query","name":"resourceVersionMatch","type":"string","uniqueItems":true},"sendInitialEvents-zkKAKQhD":{"in":"query","name":"sendInitialEvents","type":"boolean","uniqueItems":true},"shardSelector-NIh5abzS":{"in":"query","name":"shardSelector","type":"string","uniqueItems":true},"timeoutSeconds-WVa80a-U":{"in":"query","name":"timeoutSeconds","type":"integer","uniqueItems":true},"watch-mDBm9h7-":{"in":"query","name":"watch","type":"boolean","uniqueItems":true}}
    "##]].assert_eq(&out);
}

/// Decodes the protobuf by field number and spot-checks the nested messages.
#[test]
fn protobuf() {
    let document = document_of(json!({"type": "object", "properties": {"n": {
        "type": "integer", "minimum": 1.5, "maxLength": 300, "uniqueItems": true, "enum": [1, "a"],
        "additionalProperties": {"type": "string"},
    }}}));
    let bytes = gnostic::encode(&document);
    let fields = |bytes: &[u8]| -> Vec<(u32, Vec<u8>)> {
        let mut reader = Reader::new(bytes);
        let mut out = Vec::new();
        while let Some((tag, raw)) = reader.next_field().expect("well-formed") {
            let value = match raw {
                WireValue::Bytes(bytes) => bytes.to_vec(),
                WireValue::Varint(n) => n.to_string().into_bytes(),
                WireValue::Fixed64(bits) => f64::from_bits(bits).to_string().into_bytes(),
                WireValue::Fixed32 => Vec::new(),
            };
            out.push((tag, value));
        }
        out
    };
    let by_tag = |bytes: &[u8], tag: u32| -> Vec<Vec<u8>> {
        fields(bytes).into_iter().filter(|(t, _)| *t == tag).map(|(_, b)| b).collect()
    };
    let by_name = |list: Vec<Vec<u8>>, name: &str| -> Vec<u8> {
        let found = list.iter().find(|item| by_tag(item, 1)[0] == name.as_bytes());
        by_tag(found.expect("a member with this name"), 2).remove(0)
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let tags: Vec<u32> = fields(&bytes).iter().map(|(tag, _)| *tag).collect();
    assert_eq!(tags, [1, 2, 8, 9, 10, 12, 13], "top-level field numbers");

    let definitions = by_tag(&by_tag(&bytes, 9)[0], 1);
    assert_eq!(definitions.len(), document["definitions"].as_object().expect("some").len());
    let lamp = by_name(definitions, "dev.example.home.v1.Lamp");
    let n = by_name(by_tag(&by_tag(&lamp, 25)[0], 1), "n");
    let rendered: Vec<String> =
        fields(&n).iter().map(|(tag, value)| format!("{tag}={:?}", text(value))).collect();
    expect![[r#"9="1.5" 11="300" 16="1" 20="\u{12}\u{2}1\n" 20="\u{12}\u{2}a\n" 21="\n\u{b}�\u{1}\u{8}\n\u{6}string" 22="\n\u{7}integer""#]]
        .assert_eq(&rendered.join(" "));
    // kubectl finds a kind through this extension, which is encoded as YAML.
    let extensions = by_tag(&lamp, 31);
    let kinds = by_name(extensions, "x-kubernetes-group-version-kind");
    assert_eq!(
        text(&by_tag(&kinds, 2)[0]),
        "- group: home.example.dev\n  kind: Lamp\n  version: v1\n"
    );

    let item = by_name(by_tag(&by_tag(&bytes, 8)[0], 2), "/apis/home.example.dev/v1/lamps");
    let post = &by_tag(&item, 4)[0];
    let kinds: Vec<&str> = by_tag(post, 8)
        .iter()
        .map(|item| match fields(item)[0].0 {
            1 => "parameter",
            _ => "reference",
        })
        .collect();
    assert_eq!(kinds, ["parameter", "parameter", "reference", "parameter"]);
    let ok = by_name(by_tag(&by_tag(post, 9)[0], 1), "200");
    let response = &by_tag(&ok, 1)[0];
    assert_eq!(text(&by_tag(response, 1)[0]), "OK");
    let schema = &by_tag(&by_tag(response, 2)[0], 1)[0];
    assert_eq!(text(&by_tag(schema, 1)[0]), "#/definitions/dev.example.home.v1.Lamp");
}
