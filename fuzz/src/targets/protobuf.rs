//! Protobuf of every built-in kind, both ways.

use fp_builtin::tables::{
    admissionregistration, apiextensions, apiextensions_v1beta1, authentication, authorization,
    autoscaling, certificates, coordination, core, events, meta, rbac,
};
use fp_object::Value;
use fp_object::proto::{self, Message};
use serde_json::json;

use super::input::{object, parts};
use crate::{Shape, Target, seeds};

/// The lists hold the kinds.
static MESSAGES: [&Message; 38] = [
    &core::CONFIG_MAP_LIST,
    &core::EVENT_LIST,
    &core::NAMESPACE_LIST,
    &core::RESOURCE_QUOTA_LIST,
    &core::SECRET_LIST,
    &core::SERVICE_ACCOUNT_LIST,
    &rbac::CLUSTER_ROLE_LIST,
    &rbac::CLUSTER_ROLE_BINDING_LIST,
    &rbac::ROLE_LIST,
    &rbac::ROLE_BINDING_LIST,
    &events::EVENT_LIST,
    &coordination::LEASE_LIST,
    &certificates::CERTIFICATE_SIGNING_REQUEST_LIST,
    &authentication::TOKEN_REVIEW,
    &authentication::SELF_SUBJECT_REVIEW,
    &authentication::TOKEN_REQUEST,
    &authorization::SUBJECT_ACCESS_REVIEW,
    &authorization::SELF_SUBJECT_ACCESS_REVIEW,
    &authorization::LOCAL_SUBJECT_ACCESS_REVIEW,
    &authorization::SELF_SUBJECT_RULES_REVIEW,
    &autoscaling::SCALE,
    &admissionregistration::VALIDATING_WEBHOOK_CONFIGURATION_LIST,
    &admissionregistration::MUTATING_WEBHOOK_CONFIGURATION_LIST,
    &admissionregistration::VALIDATING_ADMISSION_POLICY_LIST,
    &admissionregistration::VALIDATING_ADMISSION_POLICY_BINDING_LIST,
    &admissionregistration::MUTATING_ADMISSION_POLICY_LIST,
    &admissionregistration::MUTATING_ADMISSION_POLICY_BINDING_LIST,
    &apiextensions::CUSTOM_RESOURCE_DEFINITION_LIST,
    &apiextensions_v1beta1::CUSTOM_RESOURCE_DEFINITION_LIST,
    &meta::STATUS,
    &meta::PARTIAL_OBJECT_METADATA_LIST,
    &meta::DELETE_OPTIONS,
    &meta::CREATE_OPTIONS,
    &meta::UPDATE_OPTIONS,
    &meta::PATCH_OPTIONS,
    &meta::LIST_OPTIONS,
    &meta::API_GROUP_LIST,
    &meta::LIST,
];

fn place(name: &str) -> Option<usize> {
    MESSAGES.iter().position(|message| message.name == name)
}

/// The first byte is the message's place in the table, the rest its body.
pub const WIRE: Target = Target {
    name: "protobuf",
    shape: Shape::Bytes,
    words: &["\u{1}", "\n", "\u{12}", "\u{1a}", "k8s\0", "{}", "[]", "null"],
    seeds: || {
        let body = |name: &str, wire: Vec<u8>| {
            Some([vec![u8::try_from(place(name)?).ok()?], wire].concat())
        };
        let samples = seeds::samples().into_iter();
        let mut out: Vec<_> = samples.filter_map(|(name, wire, _)| body(&name, wire)).collect();
        // A schema in a schema in a schema, of which each length says that all the rest is its own.
        out.push([vec![27], vec![0x0a; 3_000]].concat());
        out.push([vec![0], proto::wrap("v1", "ConfigMap", b"\x0a\x03\x0a\x01a")].concat());
        out.push([vec![0], proto::watch_event("ADDED", b"k8s\0\x12\x00")].concat());
        out.extend(seeds::hostile_bytes());
        out
    },
    check: |input| {
        let Some((at, body)) = input.split_first() else { return };
        if let Ok(unknown) = proto::unwrap(body) {
            let _ = proto::wrap(unknown.api_version, unknown.kind, unknown.raw);
        }
        if let Ok(Some((event, _))) = proto::unframe(body) {
            let _ = proto::unwrap_watch_event(event);
        }
        let message = MESSAGES[usize::from(*at) % MESSAGES.len()];
        let lenient = proto::decode(message, body);
        let Ok(object) = proto::decode_body(message, body) else { return };
        assert_eq!(lenient.as_ref(), Ok(&object), "text that is UTF-8 is read in one way");
        let wire = proto::encode(message, &object).expect("what is read is written");
        let again = proto::decode_body(message, &wire).expect("what is written is read");
        assert!(again == object, "again {}\nafter {}", Value::from(again), Value::from(object));
    },
};

/// A body of JSON for a built-in kind.
pub const CONFORM: Target = Target {
    name: "conform",
    shape: Shape::Json,
    words: &[
        "message", "object", "items", "metadata", "name", "labels", "spec", "status", "data",
        "$ref", "raw",
    ],
    seeds: || {
        let seed = |(name, _, object): (String, _, _)| {
            Some(json!({"message": place(&name)?, "object": object}))
        };
        seeds::encoded(seeds::samples().into_iter().filter_map(seed))
    },
    check: |input| {
        let Some(parts) = parts(input) else { return };
        let at = parts.get("message").and_then(Value::as_u64).unwrap_or(0);
        let message = MESSAGES[usize::try_from(at).unwrap_or(0) % MESSAGES.len()];
        let Some(object) = object(&parts, "object") else { return };
        let mut unknown = Vec::new();
        let Ok(conformed) = proto::conform(message, &object, &mut unknown) else { return };
        unknown.clear();
        let again = proto::conform(message, &conformed, &mut unknown).expect("it conforms");
        assert!(
            again == conformed,
            "again {}\nafter {}",
            Value::from(again),
            Value::from(conformed)
        );
        let _ = proto::to_json(message, &conformed);
        let wire = proto::encode(message, &conformed).expect("what conforms is written");
        let _ = proto::decode_body(message, &wire).expect("what is written is read");
    },
};
